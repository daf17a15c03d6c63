"""Generate the TypeScript types of the subprotocol ``coordinator.v2.json``.

They follow the conversion plans by which the server reads requests and writes answers.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct, inspect

from coordinator.api.http.conversion import ENUMS, RESETTABLE, FieldPlan, is_id, is_part, plan_of
from coordinator.api.http.params import MEMBER_FIELDS, implied_defaults, stream_items
from coordinator_sdk.protocol import REQUESTS, auth, tickets
from coordinator_sdk.protocol.frames import Header
from coordinator_sdk.protocol.requests import PassingRequest, answer_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

TARGET: Final = Path(__file__).parent.parent / "sdk/typescript/src/generated/protocol.ts"
HEAD: Final = """\
// Generated from the operation table by tools/typescript_types.py. Do not edit; run `make fix`.

/** An id: 16 hexadecimal digits. */
export type Id = string;
/** How bytes are written as text; `utf-8` if absent. */
export type Encoding = "utf-8" | "base64";
"""
SCALARS: Final[dict[type[inspect.Type], str]] = {
    inspect.IntType: "number",
    inspect.FloatType: "number",
    inspect.StrType: "string",
    inspect.BytesType: "string",
    inspect.BoolType: "boolean",
    inspect.NoneType: "null",
}


def _inner(kind: inspect.Type) -> Iterable[inspect.Type]:
    if isinstance(kind, inspect.Metadata):
        return (kind.type,)
    if isinstance(kind, inspect.ListType):
        return (kind.item_type,)
    if isinstance(kind, inspect.DictType):
        return (kind.value_type,)
    if isinstance(kind, inspect.UnionType):
        return kind.types
    return ()


def reachable(roots: Iterable[type[Struct]]) -> set[type[Struct]]:
    """Return these structs, and all structs that are nested in them."""
    seen: set[type[Struct]] = set()

    def visit(kind: inspect.Type) -> None:
        if isinstance(kind, inspect.StructType) and kind.cls not in seen:
            seen.add(kind.cls)
            for part in kind.fields:
                visit(part.type)
        for inner in _inner(kind):
            visit(inner)

    for root in roots:
        visit(inspect.type_info(root))
    return seen


ITEMS: Final = {item for request in REQUESTS for item in stream_items(request)}
SENT: Final = reachable(REQUESTS)
RECEIVED: Final = reachable({Header, *ITEMS, *filter(None, map(answer_of, REQUESTS))})


def _name(kind: type[Struct], is_sent: bool) -> str:
    """Name an interface; a struct that travels both ways has a second one if it has defaults."""
    has_defaults = any(part.default is not None for part in plan_of(kind).fields)
    return kind.__name__ + ("Params" if is_sent and kind in RECEIVED and has_defaults else "")


def _type(kind: inspect.Type, is_sent: bool) -> str:
    if is_id(kind):
        return "Id"
    if isinstance(kind, inspect.Metadata):
        return _type(kind.type, is_sent)
    if isinstance(kind, inspect.StructType):
        name = _name(kind.cls, is_sent)
        if kind.cls in ITEMS and plan_of(kind.cls).tag:
            return f'Omit<{name}, "type">'
        return f'Omit<{name}, "namespace">' if is_part(kind) else name
    if isinstance(kind, inspect.ListType):
        inner = _type(kind.item_type, is_sent)
        return f"({inner})[]" if "|" in inner else f"{inner}[]"
    if isinstance(kind, inspect.DictType):
        return f"Record<string, {_type(kind.value_type, is_sent)}>"
    if isinstance(kind, inspect.UnionType):
        structs = [each.cls for each in kind.types if isinstance(each, inspect.StructType)]
        if len(structs) > 1:
            return " | ".join(
                f'({{ type: "{plan_of(each).tag}" }} & {_name(each, is_sent)})' for each in structs
            )
        return " | ".join(_type(choice, is_sent) for choice in kind.types)
    return SCALARS[type(kind)]


def _field(kind: type[Struct], part: FieldPlan, is_sent: bool) -> Iterator[str]:
    enum = ENUMS.get((kind.__name__, part.name))
    text = _union(member.name.lower() for member in enum) if enum else _type(part.type, is_sent)
    if is_sent and kind.__name__ in RESETTABLE and not text.endswith("null"):
        text += " | null"
    is_implied = kind in REQUESTS and part.name in implied_defaults(kind)
    mark = "?" if is_sent and (part.default is not None or is_implied) else ""
    yield f"  {part.name}{mark}: {text};"
    if part.encoding:
        mark = "" if part.encoding == "encoding" and not is_sent else "?"
        yield f"  {part.encoding}{mark}: Encoding;"


def _union(words: Iterable[str]) -> str:
    return " | ".join(map(json.dumps, words))


def _interfaces() -> Iterator[str]:
    named = {_name(kind, True): (kind, True) for kind in SENT}
    named |= {_name(kind, False): (kind, False) for kind in RECEIVED}
    for name, (kind, is_sent) in sorted(named.items()):
        plan = plan_of(kind)
        lines = [f'  type: "{plan.tag}";'] if kind in ITEMS and plan.tag else []
        for part in plan.fields:
            if not (is_sent and part.name in MEMBER_FIELDS):
                lines += _field(kind, part, is_sent)
        if lines:
            yield from (f"export interface {name} {{", *lines, "}", "")
        else:
            yield from (f"export type {name} = Record<string, never>;", "")


def _tag(kind: type[Any]) -> str:
    return str(kind.__struct_config__.tag)


def _operations() -> Iterator[str]:
    requests = sorted(REQUESTS, key=_tag)
    yield "/** The parameters, result and stream items of each operation. */"
    yield "export interface Operations {"
    for kind in requests:
        answer = answer_of(kind)
        result = answer.__name__ if answer else "null"
        item = " | ".join(item.__name__ for item in stream_items(kind)) or "never"
        yield f'  "{_tag(kind)}": {{ params: {kind.__name__}; result: {result}; item: {item} }};'
    yield from ("}", "")
    changes = [_tag(kind) for kind in requests if kind.is_change]
    yield "/** Operations that are applied at most once; resend them only under their old id. */"
    yield "export const CHANGES: ReadonlySet<string> = /* @__PURE__ */ new Set(["
    yield from (f'  "{tag}",' for tag in changes)
    yield from ("]);", "")
    once = json.dumps([_tag(kind) for kind in requests if issubclass(kind, PassingRequest)])
    yield "/** The operations that bypass the log; never resend them. */"
    yield f"export const SENT_ONCE: ReadonlySet<string> = /* @__PURE__ */ new Set({once});"
    yield ""
    yield "/** The actions of domain permissions. */"
    yield f"export const ACTIONS = {json.dumps(auth.ACTIONS)} as const;"
    yield "export type Action = (typeof ACTIONS)[number];"
    yield "/** The actions whose objects have no namespace, or no name. */"
    for name in ("WITHOUT_NAMESPACE", "WITHOUT_NAME"):
        actions = json.dumps(sorted(getattr(auth, name)))
        yield f"export const {name}: readonly string[] = {actions};"
    yield ""
    yield "/** The domains with grants, which therefore have a history of holders. */"
    yield f"export const GRANT_DOMAINS = {json.dumps(tickets.GRANT_DOMAINS)} as const;"
    yield "export type GrantDomain = (typeof GRANT_DOMAINS)[number];"
    yield ""
    yield "/** The operations that have each of the common parameters. */"
    yield "export const OPERATIONS_WITH = {"
    for name in ("namespace", "page", "revision", "serializable"):
        tags = [_tag(kind) for kind in requests if name in kind.__struct_fields__]
        yield f"  {name}: {json.dumps(tags)},"
    yield "};"


def render() -> str:
    """Return the TypeScript module."""
    return "\n".join((HEAD, *_interfaces(), *_operations())) + "\n"


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
