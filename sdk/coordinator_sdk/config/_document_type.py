"""Convert between configuration documents and the program's own types.

Pure. Error messages name fields and what is wrong with them, but never their values, which may be
secrets and would end up in logs.
"""

from __future__ import annotations

import json
from functools import partial
from importlib import import_module
from pathlib import PurePath
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

import msgspec

from ..errors import InvalidRequest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

T = TypeVar("T")

LISTED_MAX: Final = 5
"""How many validation errors a message lists."""
_OTHER_TYPE: Final = "Expected `"
_WITHOUT_VALUES: Final = (
    _OTHER_TYPE,
    "Object missing required field `",
    "Object contains unknown field `",
)
"""Prefixes of the msgspec messages that contain no value."""


class DocumentType(Generic[T]):
    """Turns documents into a type of the program, and back.

    Args:
        model: A dataclass, a pydantic model, a `msgspec.Struct`, or any other type that msgspec
            decodes from a JSON object.
        field: The name of the caller's argument, for error messages.

    Attributes:
        name: The name of the model.

    Raises:
        InvalidRequest: ``model`` is none of these.
    """

    def __init__(self, model: type[T], field: str) -> None:
        self.name: str = getattr(model, "__name__", str(model))
        self._field = field
        self._decode: Callable[[bytes], T]
        self._encode: Callable[[T], bytes] = msgspec.json.Encoder(enc_hook=_to_text).encode
        if hasattr(model, "__pydantic_validator__"):
            adapter = import_module("pydantic").TypeAdapter(model)
            self._decode = adapter.validate_json
            self._encode = partial(
                adapter.dump_json, by_alias=True, round_trip=True, warnings=False
            )
            return
        try:
            self._decode = msgspec.json.Decoder(model, dec_hook=_from_text).decode
        except (TypeError, NameError) as error:
            raise InvalidRequest(
                f"{field}: {self.name} cannot be decoded from JSON: {error}", field=field
            ) from None
        if not _reads_objects(self._decode):
            raise InvalidRequest(
                f"{field}: expected a dataclass, a pydantic model, a msgspec.Struct or a dict, "
                f"got {self.name}",
                field=field,
            )

    def read(self, document: dict[str, Any]) -> T:
        """Convert a document to an instance of the model.

        Raises:
            ValueError: The document does not match; the message contains no values.
        """
        try:
            return self._decode(msgspec.json.encode(document))
        except Exception as error:
            problems = "; ".join(_describe_errors(error))
        raise ValueError(problems)  # Outside `except`, so that the original error is not chained.

    def default(self) -> T | None:
        """Return an instance with all defaults; None if some field has none."""
        try:
            return self.read({})
        except ValueError:
            return None

    def write(self, value: T) -> dict[str, Any]:
        """Convert a value to a document, and check that it reads back the same.

        Raises:
            InvalidRequest: A field has the wrong type, or can't be written as JSON.
        """
        try:
            if isinstance(value, dict):  # msgspec would silently write NaN as null
                json.dumps(value, allow_nan=False, default=lambda _: None)
            document = msgspec.json.decode(self._encode(value))
        except Exception as error:
            problems = f"cannot be encoded as JSON ({type(error).__name__})"
        else:
            problems = self._difference(value, document)
            if not problems:
                return document  # type: ignore[no-any-return]
        raise InvalidRequest(f"{self._field}: {problems}", field=self._field)

    def differing_fields(self, before: object, after: object) -> list[str]:
        """Return the names of the fields in which two values differ, defaults included."""
        return [
            name
            for name in _fields_of(type(after))
            if _differ(getattr(before, name, None), getattr(after, name, None))
        ]

    def _difference(self, value: T, document: Any) -> str:
        """Return why a document does not read back as ``value``; empty if it does."""
        if not isinstance(document, dict):
            return f"{self.name} has no fields"
        try:
            read_back = self.read(document)
        except ValueError as error:
            return str(error)
        lost = self.differing_fields(read_back, value)
        if not lost:
            return ""
        return (
            f"{', '.join(lost)}: cannot be read back after encoding; check for secret or excluded "
            "fields and incorrect types"
        )


def _is_text(kind: Any) -> bool:
    """Whether this is a path or IP address type: a string in JSON, but unknown to msgspec."""
    is_address = getattr(kind, "__module__", "") == "ipaddress"
    return is_address or (isinstance(kind, type) and issubclass(kind, PurePath))


def _from_text(kind: Any, value: object) -> object:
    return kind(value) if _is_text(kind) and isinstance(value, str) else value


def _to_text(value: object) -> str:
    if not _is_text(type(value)):
        raise TypeError(f"{type(value).__name__} is not supported")
    return str(value)


def _differ(before: object, after: object) -> bool:
    try:
        return bool(before != after)
    except Exception:  # from the values' own code: arrays compare element by element
        return repr(before) != repr(after)


def _reads_objects(decode: Callable[[bytes], Any]) -> bool:
    """Whether a type is decoded from JSON objects, judging by its reaction to an empty one."""
    try:
        decode(b"{}")
    except msgspec.ValidationError as error:
        return not str(error).startswith(_OTHER_TYPE) or " - at " in str(error)
    except Exception:  # from the type's own validation, which rejects an empty object
        return True
    return True


def _fields_of(model: type[Any]) -> Iterable[str]:
    for attribute in ("model_fields", "__struct_fields__", "__dataclass_fields__"):
        if fields := getattr(model, attribute, None):
            return list(fields)
    return []


def _describe_errors(error: Exception) -> list[str]:
    """Describe which fields are wrong, and how, without their values."""
    errors = getattr(error, "errors", None)
    if callable(errors):  # a pydantic error
        return [
            f"{'.'.join(map(str, each['loc'])) or 'the document'}: {each['type'].replace('_', ' ')}"
            for each in errors()[:LISTED_MAX]
        ]
    what, _, path = str(error).partition(" - at `$")
    if not isinstance(error, msgspec.ValidationError):
        what = f"failed validation with {type(error).__name__}"
    elif not what.startswith(_WITHOUT_VALUES):
        what = "has an invalid value"
    return [f"{path.strip('.`') or 'the document'}: {what[0].lower()}{what[1:]}"]
