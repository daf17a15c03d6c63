"""How the structs of the protocol look as JSON, and how validated request bodies become structs.

In the positional WebSocket subprotocols these structs are arrays. Over HTTP and in the named
subprotocol they are objects, by these conventions:

* ids are 16 hexadecimal digits;
* bytes are text with a field ``encoding`` beside them, ``utf-8`` or ``base64``;
* a member of a union carries its name as ``type``;
* the small enumerations of the keyspace are words.

`json_writer` writes answers by the same plans.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, TypeVar

import msgspec
from msgspec import Struct, inspect
from pydantic import BaseModel

from coordinator.api.field_rules import invalid
from coordinator_sdk.protocol import auth, kv
from coordinator_sdk.protocol.requests import BaseRequest

StructT = TypeVar("StructT", bound=Struct)

ENUMS: dict[tuple[str, str], type[Any]] = {
    ("Range", "sort_order"): kv.SortOrder,
    ("Range", "sort_target"): kv.SortTarget,
    ("Compare", "result"): kv.CompareResult,
    ("Compare", "target"): kv.CompareTarget,
    ("Event", "type"): kv.EventType,
    ("KeyPermission", "access"): auth.Access,
}
"""Integer fields that are words in JSON, by struct and field name."""

RESETTABLE = frozenset({"Retention"})
"""Structs in whose request bodies null stands for a field's default."""

SELECTIONS = frozenset(
    {
        ("DeadLetterReplay", "ids"),
        ("DeadLetterDrop", "ids"),
        ("LockForceRelease", "ticket"),
        ("LockHandOver", "to"),
        ("ElectionHandOver", "to"),
        ("ApiKeyCreate", "role"),
        ("AlarmDisarm", "alarm"),
    }
)
"""Fields that narrow a change. A struct has an omitted one as empty, so JSON must not."""

_MAIN_BYTES = ("value", "payload")
"""Bytes fields whose encoding is in ``encoding``; the others use ``<field>_encoding``."""


# ---------------------------------------------------------------- conversion plans


@dataclass(slots=True)
class _Plan:
    """How one struct type is converted to JSON and back."""

    kind: type[Struct]
    tag: str | None
    fields: list[FieldPlan] = field(default_factory=list)
    parts: list[str] = field(default_factory=list)
    """Fields that hold lists of nested requests, which inherit this request's namespace."""


@dataclass(slots=True)
class FieldPlan:
    """How one field of a struct is converted to JSON and back."""

    name: str
    type: inspect.Type
    encoding: str = ""
    """For bytes, the name of the field that holds the encoding."""
    word_of: Callable[[int], str] | None = None
    """For an enumeration, returns the word of a number."""
    from_json: Callable[[Any], Any] | None = None
    default: Callable[[], Any] | None = None
    """None if the field is required."""
    is_selection: bool = False


_PLANS: dict[type[Struct], _Plan] = {}


def plan_of(kind: type[Struct]) -> _Plan:
    """Return the conversion plan of a struct type; it is built once."""
    plan = _PLANS.get(kind)
    if plan is not None:
        return plan
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType), kind
    tag = info.tag.rsplit(".", 1)[-1] if isinstance(info.tag, str) else None
    plan = _PLANS[kind] = _Plan(kind, tag)
    for part in info.fields:
        plan.fields.append(_field_plan(kind, part))
        if isinstance(part.type, inspect.ListType) and is_part(part.type.item_type):
            plan.parts.append(part.name)
    return plan


def is_part(info: inspect.Type) -> bool:
    """Return whether a nested type is itself a request with a namespace."""
    return (
        isinstance(info, inspect.StructType)
        and issubclass(info.cls, BaseRequest)
        and "namespace" in info.cls.__struct_fields__
    )


def _field_plan(kind: type[Struct], part: inspect.Field) -> FieldPlan:
    plan = FieldPlan(part.name, part.type, default=_default_of(part))
    plan.is_selection = (kind.__name__, part.name) in SELECTIONS
    if isinstance(part.type, inspect.BytesType) or (
        isinstance(part.type, inspect.ListType)
        and isinstance(part.type.item_type, inspect.BytesType)
    ):
        plan.encoding = "encoding" if part.name in _MAIN_BYTES else f"{part.name}_encoding"
        return plan
    enum = ENUMS.get((kind.__name__, part.name))
    if enum is not None:
        words = {int(member): str(member.name).lower() for member in enum.__members__.values()}
        numbers = {word: number for number, word in words.items()}
        plan.word_of, plan.from_json = words.__getitem__, numbers.__getitem__
        return plan
    plan.from_json = _from_json_of(part.type)
    return plan


def _default_of(part: inspect.Field) -> Callable[[], Any] | None:
    if part.default_factory is not msgspec.NODEFAULT:
        factory: Callable[[], Any] = part.default_factory
        return factory
    if part.default is not msgspec.NODEFAULT:
        return lambda: part.default
    return None


def is_id(info: inspect.Type) -> bool:
    """Return whether a type is annotated as an id."""
    return isinstance(info, inspect.Metadata) and bool((info.extra or {}).get("id"))


def _each(inner: Callable[[Any], Any] | None) -> Callable[[Any], Any] | None:
    return None if inner is None else lambda value: [inner(item) for item in value]


def _from_json_of(info: inspect.Type) -> Callable[[Any], Any] | None:
    if isinstance(info, inspect.StructType):
        plan, rest = plan_of(info.cls), {"namespace": ""} if is_part(info) else None
        return lambda value: _struct(plan, value, rest)
    if isinstance(info, inspect.ListType):
        return _each(_from_json_of(info.item_type))
    if isinstance(info, inspect.UnionType):
        structs = [part.cls for part in info.types if isinstance(part, inspect.StructType)]
        if not structs:
            return None
        plans = {plan.tag: plan for plan in map(plan_of, structs)}
        if len(plans) == 1:
            (only,) = plans.values()
            return lambda value: None if value is None else _struct(only, value)
        return lambda value: None if value is None else _struct(plans[value.type], value)
    return None


# ---------------------------------------------------------------- values


format_id = lru_cache(1024)("{:016x}".format)
"""Writes an id as 16 hexadecimal digits; most ids in a list or a header repeat."""


def text_of(raw: bytes) -> tuple[str, str]:
    """Encode bytes as text; return the text and its encoding."""
    try:
        return raw.decode(), "utf-8"
    except UnicodeDecodeError:
        return base64.b64encode(raw).decode(), "base64"


def bytes_of(text: str, encoding: str = "utf-8", name: str = "value") -> bytes:
    """Decode the text of `text_of` to bytes.

    Raises:
        InvalidRequest: The text is not in that encoding; the error names the field ``name``.
    """
    try:
        if encoding == "base64":
            return base64.b64decode(text, validate=True)
        return text.encode()
    except ValueError as error:
        raise invalid(name, f"is not valid {encoding}: {error}") from None


def struct_of(kind: type[StructT], body: BaseModel | None = None, **rest: Any) -> StructT:
    """Build a struct from a validated body and from path and query parameters.

    Args:
        kind: The struct type.
        body: An instance of its `models.body_model`.
        rest: Fields that the body does not carry.

    Raises:
        InvalidRequest: A text is not in its declared encoding.
    """
    plan = plan_of(kind)
    result: StructT = _struct(plan, body, rest)
    for name in plan.parts:
        for part in getattr(result, name):
            part.namespace = result.namespace  # type: ignore[attr-defined]
    return result


def _struct(plan: _Plan, body: Any, rest: dict[str, Any] | None = None) -> Any:
    values: dict[str, Any] = dict(rest or {})
    carried = vars(body) if body is not None else {}
    for part in plan.fields:
        if part.name not in carried:
            continue
        value = carried[part.name]
        if value is None and plan.kind.__name__ in RESETTABLE:
            continue
        if part.is_selection and not value and part.name in body.model_fields_set:
            raise invalid(part.name, "must not be empty; omit it if that is meant")
        if part.encoding:
            encoding = getattr(body, part.encoding)
            if isinstance(value, list):
                value = [bytes_of(item, encoding, part.name) for item in value]
            else:
                value = bytes_of(value, encoding, part.name)
        elif part.from_json is not None:
            value = part.from_json(value)
        values[part.name] = value
    return plan.kind(**values)
