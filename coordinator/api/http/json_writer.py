"""Write the structs of the protocol as JSON, by the conventions of `conversion`.

Each struct type has a *mirror*: a struct with named fields, which msgspec encodes as an object. A
list is converted field by field, not item by item, so its loops run inside `map` and msgspec. A
*column* is the list of the values that one field has in all items.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from itertools import chain, islice, repeat
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import UNSET, Raw, Struct, inspect

from coordinator.api.http.conversion import FieldPlan, format_id, is_id, plan_of, text_of
from coordinator.api.long_answers import encoded_in_turns

if TYPE_CHECKING:
    from coordinator.node.node import Node

SAFE_INTEGER_MAX: Final = (1 << 53) - 1
"""The largest integer that JavaScript represents exactly."""

Convert = Callable[[Sequence[Any]], Iterable[Any]]
"""Converts a column that is not empty."""

_encode = msgspec.json.Encoder(enc_hook=str).encode


class JsonWriter:
    """Encodes answers and stream items.

    Args:
        quotes_large_integers: Whether an integer that JavaScript would round is sent as a string.
    """

    def __init__(self, *, quotes_large_integers: bool) -> None:
        self._quotes_large_integers = quotes_large_integers
        self._converter_of = cache(self._make_converter)

    def encode(self, value: Struct, *, named: bool = False) -> bytes:
        """Encode a struct; ``named`` adds its tag as ``type``, as in a union."""
        (mirror,) = self._converter_of(type(value), named)((value,))
        return _encode(mirror)

    async def encode_in_turns(self, node: Node, value: Struct, *, named: bool = False) -> bytes:
        """Encode a struct like `encode`; a long list takes turns with other requests."""
        return self.encode(await encoded_in_turns(node, self, value), named=named)

    def encode_items(self, value: Struct, field: str, items: Sequence[Struct]) -> list[bytes]:
        """See `ListEncoder.encode_items`."""
        (info,) = [part.type for part in plan_of(type(value)).fields if part.name == field]
        assert isinstance(info, inspect.ListType)
        convert = self._column_converter(info.item_type) or list
        return [_encode(list(convert(items)))[1:-1]] if items else []

    def join_items(self, parts: Sequence[bytes]) -> bytes:
        """See `ListEncoder.join_items`."""
        return _encode(list(map(Raw, parts)))

    def _make_converter(self, kind: type[Struct], named: bool) -> Convert:
        """Make the function that converts structs of one type to their mirrors."""
        plan = plan_of(kind)
        names: list[str] = []
        steps: list[tuple[FieldPlan, Callable[[Any], Any], Convert | None]] = []
        for part in plan.fields:
            names += [part.name, part.encoding] if part.encoding else [part.name]
            words = part.word_of and partial(map, part.word_of)
            steps.append((part, attrgetter(part.name), words or self._column_converter(part.type)))
        mirror = msgspec.defstruct(kind.__name__, names, tag=plan.tag if named else None, gc=False)

        def convert(items: Sequence[Any]) -> Iterable[Any]:
            columns: list[Iterable[Any]] = []
            for part, read, convert_column in steps:
                if part.encoding:
                    columns += _texts_and_encodings(part, list(map(read, items)))
                elif convert_column is None:
                    columns.append(map(read, items))
                else:
                    columns.append(convert_column(list(map(read, items))))
            return map(mirror, *columns) if columns else repeat(mirror(), len(items))

        return convert

    def _column_converter(self, info: inspect.Type) -> Convert | None:
        """Return what converts the values of a type; None if msgspec writes them as they are."""
        if is_id(info):
            return partial(map, format_id)
        if isinstance(info, inspect.IntType):
            return _quote_integers if self._quotes_large_integers else None
        if isinstance(info, inspect.StructType):
            return lambda column: self._converter_of(info.cls, False)(column)
        if isinstance(info, inspect.ListType):
            return _around(_lists, self._column_converter(info.item_type))
        if isinstance(info, inspect.DictType):
            return _around(_dicts, self._column_converter(info.value_type))
        if isinstance(info, inspect.UnionType):
            first, *others = [part for part in info.types if not isinstance(part, inspect.NoneType)]
            return _around(_optional, self._tagged if others else self._column_converter(first))
        return None

    def _tagged(self, column: Sequence[Struct]) -> Iterable[Any]:
        return chain.from_iterable(self._converter_of(type(one), True)((one,)) for one in column)


HTTP_JSON: Final = JsonWriter(quotes_large_integers=False)
SOCKET_JSON: Final = JsonWriter(quotes_large_integers=True)


def quote_large_integers(plain: Any) -> Any:
    """Replace each integer that JavaScript would round with a string, at any depth."""
    if isinstance(plain, dict):
        return {name: quote_large_integers(value) for name, value in plain.items()}
    if isinstance(plain, list | tuple):
        return [quote_large_integers(value) for value in plain]
    return str(plain) if isinstance(plain, int) and abs(plain) > SAFE_INTEGER_MAX else plain


def _quote_integers(column: Sequence[int]) -> Iterable[Any]:
    is_safe = max(map(abs, column)) <= SAFE_INTEGER_MAX
    return column if is_safe else map(quote_large_integers, column)


def _around(outer: Callable[..., Iterable[Any]], inner: Convert | None) -> Convert | None:
    return None if inner is None else partial(outer, inner)


def _lists(convert: Convert, column: Sequence[Any]) -> Iterable[Any]:
    """Convert the items of all lists as one column; an encoded list stays as it is."""
    if isinstance(column[0], Raw) or not any(column):
        return column
    converted = iter(convert(list(chain.from_iterable(column))))
    return map(list, map(islice, repeat(converted), map(len, column)))


def _dicts(convert: Convert, column: Sequence[dict[str, Any]]) -> Iterable[Any]:
    return map(dict, map(zip, column, _lists(convert, list(map(dict.values, column)))))


def _optional(convert: Convert, column: Sequence[Any]) -> Iterable[Any]:
    present = [value for value in column if value is not None]
    if not present:
        return column
    converted = iter(convert(present))
    return [None if value is None else next(converted) for value in column]


def _texts_and_encodings(part: FieldPlan, column: list[Any]) -> Iterable[Iterable[Any]]:
    """Convert a column of bytes, or of lists of bytes, to one of texts and one of encodings."""
    names = {"base64": "base64", "utf-8": "utf-8" if part.encoding == "encoding" else UNSET}
    is_list = isinstance(part.type, inspect.ListType)
    if not is_list:
        try:
            return list(map(bytes.decode, column)), repeat(names["utf-8"])
        except UnicodeDecodeError:
            pass
    texts, encodings = zip(*map(_texts_of if is_list else text_of, column), strict=True)
    return texts, map(names.__getitem__, encodings)


def _texts_of(raws: list[bytes]) -> tuple[list[str], str]:
    """Encode a list like `text_of`, with one encoding for all of it."""
    try:
        return list(map(bytes.decode, raws)), "utf-8"
    except UnicodeDecodeError:
        return [base64.b64encode(raw).decode() for raw in raws], "base64"
