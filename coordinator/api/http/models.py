"""Derive pydantic models from the structs of the protocol, so that no shape is declared twice.

FastAPI validates requests and writes the OpenAPI document with these models. They describe the JSON
that `coordinator.api.http.conversion` reads and writes.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, Iterable, Mapping
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import Annotated, Any, ForwardRef, Literal, Union

from msgspec import Struct, inspect
from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    WithJsonSchema,
    create_model,
    model_validator,
)

from coordinator.api.checks import INT64_MAX
from coordinator.api.field_rules import invalid
from coordinator.api.http.conversion import (
    ENUMS,
    RESETTABLE,
    FieldPlan,
    bytes_of,
    is_id,
    is_part,
    plan_of,
)
from coordinator_sdk.errors import InvalidRequest

_FEW_FIELDS = 16
_HEX_ID = re.compile(r"[0-9a-fA-F]{1,16}")


def parse_id(value: Any) -> Any:
    """Read an id from JSON or from a path: up to 16 hexadecimal digits."""
    if not isinstance(value, str):
        raise ValueError("must be a string of 16 hexadecimal digits")
    if not _HEX_ID.fullmatch(value) or (number := int(value, 16)) > INT64_MAX:
        raise ValueError("must be 16 hexadecimal digits, at most 7fffffffffffffff")
    return number


IdText = Annotated[
    int,
    BeforeValidator(parse_id),
    WithJsonSchema({"type": "string", "pattern": "^[0-9a-f]{16}$"}),
]
"""An id in a body, a path or a query."""
Int64 = Annotated[int, Field(strict=True, ge=-(1 << 63), le=INT64_MAX)]
Encoding = Literal["utf-8", "base64"]


class _Body(BaseModel):
    model_config = ConfigDict(extra="forbid")

    @model_validator(mode="before")
    @classmethod
    def _keep_one_unknown_field(cls, plain: Any) -> Any:
        """Spare pydantic an error for each of many unknown fields; only the first is reported."""
        if not isinstance(plain, dict) or len(plain) <= _FEW_FIELDS:
            return plain
        known = cls.model_fields
        unknown = islice((name for name in plain if name not in known), 1)
        return {name: plain[name] for name in (*known, *unknown) if name in plain}


class _Answer(BaseModel):
    model_config = ConfigDict(defer_build=True)


_MODELS: dict[str, type[BaseModel]] = {}
"""All models by name; also the namespace in which forward references are resolved."""
_UNFINISHED: list[str] = []
"""Names of the models under construction, the outermost first."""
_BUILDING = threading.RLock()
"""Guards both: the API's descriptions are built in a thread while requests need new models."""


def invalid_field(location: Iterable[int | str], message: str, whole: str) -> InvalidRequest:
    """Return the error for a problem that validation has found.

    Args:
        location: The path to the field, as pydantic reports it.
        message: The problem.
        whole: The name to use if the path is empty.
    """
    path = "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location)
    field = re.sub(r"[\ud800-\udfff]", "\N{REPLACEMENT CHARACTER}", path.removeprefix("."))
    return invalid(field[:200] or whole, message.removeprefix("Value error, "))


def body_model(
    kind: type[Struct],
    *,
    exclude: Iterable[str] = (),
    descriptions: Mapping[str, str] | None = None,
    example: Mapping[str, Any] | None = None,
) -> type[BaseModel]:
    """Make the model of a request body.

    Args:
        kind: The struct that the body becomes.
        exclude: Fields that come from the path or the query.
        descriptions: The descriptions of fields in the documentation.
        example: An example body for the documentation.
    """
    model: type[BaseModel] = _model(
        kind, f"{kind.__name__}Body", True, frozenset(exclude), descriptions or {}
    )
    if example is not None:  # The model may be cached, as part of another body.
        model.model_config["json_schema_extra"] = {"examples": [dict(example)]}
    return model


def with_timeout(model: type[BaseModel]) -> type[BaseModel]:
    """Extend the model of a request body by ``timeout_ms``, for a route that waits."""
    description = "How long to wait; 0 does not wait. Default: no limit."
    field = Field(None, strict=True, ge=0, le=INT64_MAX, description=description)
    return create_model(f"Waiting{model.__name__}", __base__=model, timeout_ms=(int | None, field))


def params_model(
    kind: type[Struct],
    exclude: frozenset[str],
    descriptions: Mapping[str, str],
    defaults: Mapping[str, Any],
) -> type[BaseModel]:
    """Make the model of a whole request; ``defaults`` replace those of the struct."""
    model: type[BaseModel] = _model(
        kind, f"{kind.__name__}Params", True, exclude, descriptions, defaults=defaults
    )
    return model


def item_model(kind: type[Struct]) -> type[BaseModel]:
    """Make the model that documents a stream item, with its tag as ``type`` if it has one."""
    tag = plan_of(kind).tag
    model: type[BaseModel] = _model(kind, kind.__name__ + ("Item" if tag else ""), False, tag=tag)
    return model


def answer_model(kind: type[Struct]) -> type[BaseModel]:
    """Make the model that documents an answer; the answer itself is made by `json_writer`."""
    model: type[BaseModel] = _model(kind, kind.__name__, False)
    return model


@dataclass(frozen=True, slots=True)
class Parameter:
    """A struct field as a path or query parameter.

    Attributes:
        annotation: Its type.
        read: Converts it to the struct's value; None if no conversion is needed.
        default: Makes its default; None if the field is required.
    """

    annotation: Any
    read: Callable[[Any], Any] | None
    default: Callable[[], Any] | None


def parameter(kind: type[Struct], name: str) -> Parameter:
    """Describe a struct field as a path or query parameter, whose value is always text."""
    (part,) = [part for part in plan_of(kind).fields if part.name == name]
    info = part.type
    default = None if part.default is None else _shown_default(part)
    if part.encoding:
        return Parameter(str, lambda text: bytes_of(text, name=name), default)
    if (kind.__name__, name) in ENUMS:
        return Parameter(_annotation(kind, part, is_body=True), part.from_json, default)
    if isinstance(info, inspect.UnionType):
        (info,) = [option for option in info.types if not isinstance(option, inspect.NoneType)]
    if is_id(info):
        return Parameter(IdText, None, default)
    if isinstance(info, inspect.IntType):
        return Parameter(Annotated[int, Field(ge=-INT64_MAX - 1, le=INT64_MAX)], None, default)
    if isinstance(info, inspect.BoolType):
        return Parameter(bool, None, default)
    if isinstance(info, inspect.ListType):
        return Parameter(list[str], None, list)
    if isinstance(info, inspect.DictType):
        return Parameter(list[str], lambda pairs: _pairs(pairs, name), list)
    assert isinstance(info, inspect.StrType), (kind, name)
    return Parameter(str, None, default)


def _pairs(pairs: list[str], name: str) -> dict[str, str]:
    if not all("=" in pair for pair in pairs):
        raise invalid(name, "must have the form key=value; repeat the parameter for each pair")
    return dict(pair.split("=", 1) for pair in pairs)


def _model(
    kind: type[Struct],
    name: str,
    is_body: bool,
    exclude: frozenset[str] = frozenset(),
    descriptions: Mapping[str, str] | None = None,
    tag: str | None = None,
    defaults: Mapping[str, Any] | None = None,
) -> Any:
    with _BUILDING:
        if name in _UNFINISHED:
            return ForwardRef(name)
        if name in _MODELS:
            return _MODELS[name]
        _UNFINISHED.append(name)
        fields: dict[str, Any] = {}
        if tag is not None:
            fields["type"] = (Literal[tag], ...)
        for part in plan_of(kind).fields:
            if part.name not in exclude:
                shown = part
                if defaults and part.name in defaults:
                    shown = replace(part, default=partial(copy, defaults[part.name]))
                _add_field(fields, kind, shown, is_body, (descriptions or {}).get(part.name))
        new_model: type[BaseModel] = create_model(
            name, __base__=_Body if is_body else _Answer, __doc__=kind.__doc__, **fields
        )
        _MODELS[name] = new_model
        _UNFINISHED.remove(name)
        if not _UNFINISHED:
            for model in _MODELS.values():
                if not model.__pydantic_complete__:
                    model.model_rebuild(_types_namespace=_MODELS)
        return new_model


def _add_field(
    fields: dict[str, Any],
    kind: type[Struct],
    part: FieldPlan,
    is_body: bool,
    description: str | None,
) -> None:
    annotation = _annotation(kind, part, is_body)
    if part.default is None or not is_body:
        fields[part.name] = (annotation, Field(description=description))
    else:
        default = _shown_default(part)
        if kind.__name__ in RESETTABLE:
            annotation |= None
        fields[part.name] = (annotation, Field(default_factory=default, description=description))
    if part.encoding:
        note = f"Encoding of `{part.name}`."
        fields[part.encoding] = (Encoding, Field("utf-8", description=note))


def _shown_default(part: FieldPlan) -> Callable[[], Any]:
    assert part.default is not None
    value = part.default()
    if isinstance(value, bytes):
        shown = value.decode()
        return lambda: shown
    if part.word_of is not None:
        shown = part.word_of(value)
        return lambda: shown
    return part.default


def _annotation(kind: type[Struct], part: FieldPlan, is_body: bool) -> Any:
    enum = ENUMS.get((kind.__name__, part.name))
    if enum is not None:
        return Literal[tuple(member.name.lower() for member in enum)]
    if part.encoding:
        return list[str] if isinstance(part.type, inspect.ListType) else str
    return _type(part.type, is_body)


def _type(info: inspect.Type, is_body: bool) -> Any:
    if is_id(info):
        return IdText
    if isinstance(info, inspect.IntType):
        return Int64
    if isinstance(info, inspect.BoolType):
        return Annotated[bool, Field(strict=True)]
    if isinstance(info, inspect.StrType):
        return str
    if isinstance(info, inspect.ListType):
        items = list[_type(info.item_type, is_body)]  # type: ignore[misc,valid-type]
        return Annotated[items, Field(fail_fast=True)] if is_body else items
    if isinstance(info, inspect.DictType):
        return dict[str, _type(info.value_type, is_body)]  # type: ignore[misc]
    if isinstance(info, inspect.StructType):
        if is_body and is_part(info):
            # As a request of its own it has another model, with some fields in the path.
            return _model(info.cls, f"{info.cls.__name__}Part", True, frozenset({"namespace"}))
        suffix = "Body" if is_body else ""
        return _model(info.cls, info.cls.__name__ + suffix, is_body)
    if isinstance(info, inspect.UnionType):
        return _union(info, is_body)
    return Any


def _union(info: inspect.UnionType, is_body: bool) -> Any:
    options = [part for part in info.types if not isinstance(part, inspect.NoneType)]
    if len(options) == 1:
        return Union[_type(options[0], is_body), None]  # noqa: UP007 - built at run time
    kinds = [part.cls for part in options if isinstance(part, inspect.StructType)]
    suffix = "Operation" if is_body else "Item"
    parts = tuple(
        _model(kind, kind.__name__ + suffix, is_body, tag=plan_of(kind).tag) for kind in kinds
    )
    return Annotated[Union[parts], Field(discriminator="type")]  # noqa: UP007 - a tuple
