"""Prints the dashboard's view of the protocol, which its build writes to ``src/lib/protocol.ts``.

The structs that server and SDK share yield the TypeScript types of all operations, and the order
of their fields, which the client needs to encode requests as arrays and decode answers to objects.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import Struct, inspect

from coordinator_sdk.protocol import REQUESTS, auth, kv, tickets
from coordinator_sdk.protocol.requests import answer_of, items_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

HEAD: Final = """\
// Written by tools/dashboard_types.py from the server's structs whenever the dashboard is built.

/** Bytes, as base64. */
export type Bytes = string;
/** An id: 16 hexadecimal digits. */
export type Id = string;
"""

NO_ID: Final = "0000000000000000"


def structs() -> list[type[Any]]:
    """List the structs of all operations, nested ones included, sorted by name."""
    seen: dict[type[Any], None] = {}

    def visit(kind: inspect.Type) -> None:
        if isinstance(kind, inspect.StructType):
            if kind.cls not in seen:
                seen[kind.cls] = None
                for part in kind.fields:
                    visit(part.type)
        for inner in _inner(kind):
            visit(inner)

    for request in REQUESTS:
        for kind in (request, answer_of(request), *items_of(request)):
            visit(inspect.type_info(kind))
    return sorted(seen, key=lambda kind: kind.__name__)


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


def _is_id(kind: inspect.Type) -> bool:
    return isinstance(kind, inspect.Metadata) and bool((kind.extra or {}).get("id"))


def typescript(kind: inspect.Type) -> str:
    """Return the TypeScript type of a field."""
    if _is_id(kind):
        return "Id"
    if isinstance(kind, inspect.Metadata):
        return typescript(kind.type)
    if isinstance(kind, inspect.StructType):
        return kind.cls.__name__
    if isinstance(kind, inspect.ListType):
        inner = typescript(kind.item_type)
        return f"({inner})[]" if "|" in inner else f"{inner}[]"
    if isinstance(kind, inspect.DictType):
        return f"Record<string, {typescript(kind.value_type)}>"
    if isinstance(kind, inspect.UnionType):
        return " | ".join(typescript(choice) for choice in kind.types)
    names: dict[type[inspect.Type], str] = {
        inspect.IntType: "number",
        inspect.FloatType: "number",
        inspect.StrType: "string",
        inspect.BytesType: "Bytes",
        inspect.BoolType: "boolean",
        inspect.NoneType: "null",
    }
    return names[type(kind)]


def nested(kind: inspect.Type) -> str:
    """Return the structs that a field may hold, such as ``KeyValue`` or ``Put|Range``."""
    if isinstance(kind, inspect.StructType):
        return kind.cls.__name__
    return "|".join(dict.fromkeys(name for inner in _inner(kind) if (name := nested(inner))))


def default_of(part: inspect.Field) -> str | None:
    """Return the default of a field as JSON; None if it is required."""
    if part.required:
        return None
    value = part.default
    if value is msgspec.NODEFAULT:
        value = part.default_factory()
    if _is_id(part.type):
        return json.dumps(NO_ID)
    if isinstance(value, bytes):
        return json.dumps("")
    return json.dumps(value, separators=(",", ":"))


def fields(kind: type[Struct]) -> tuple[inspect.Field, ...]:
    """Return the fields of a struct, in the order of its array."""
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    return info.fields


def render() -> str:
    """Return the module."""
    return HEAD + "\n".join(("", *_interfaces(), *_calls(), *_tables())) + "\n"


def _interfaces() -> Iterator[str]:
    in_requests = {*REQUESTS, kv.Guard, kv.Compare, auth.KeyPermission, auth.DomainPermission}
    for kind in structs():
        yield f"export interface {kind.__name__} {{"
        tag = kind.__struct_config__.tag
        if tag is not None:
            yield f"  tag{'?' if kind in in_requests else ''}: {json.dumps(tag)};"
        for part in fields(kind):
            mark = "?" if kind in in_requests and not part.required else ""
            yield f"  {part.name}{mark}: {typescript(part.type)};"
        yield "}"
        yield ""


def _calls() -> Iterator[str]:
    yield "/** The request and answer types of each operation. */"
    yield "export interface Calls {"
    for kind in REQUESTS:
        if not items_of(kind):
            answer = answer_of(kind)
            name = answer.__name__ if answer else "null"
            yield f'  "{kind.__struct_config__.tag}": [{kind.__name__}, {name}];'
    yield "}"
    yield ""
    yield "/** The request and item types of each stream. */"
    yield "export interface Streams {"
    for kind in REQUESTS:
        if names := " | ".join(item.__name__ for item in items_of(kind)):
            yield f'  "{kind.__struct_config__.tag}": [{kind.__name__}, {names}];'
    yield "}"
    yield ""


def _tables() -> Iterator[str]:
    yield "/** The actions of domain permissions. */"
    yield f"export const ACTIONS = {json.dumps(auth.ACTIONS)} as const;"
    yield "export type Action = (typeof ACTIONS)[number];"
    yield ""
    yield "/** The domains with grants, which therefore have a history of holders. */"
    yield f"export const GRANT_DOMAINS = {json.dumps(tickets.GRANT_DOMAINS)} as const;"
    yield "export type GrantDomain = (typeof GRANT_DOMAINS)[number];"
    yield ""
    yield "/** For each operation its request, and the struct of its answer or of its items. */"
    yield "export const OPERATIONS: Record<string, [string, string]> = {"
    for kind in REQUESTS:
        answer = answer_of(kind)
        names = [struct.__name__ for struct in items_of(kind) or (answer,) if struct is not None]
        yield f'  "{kind.__struct_config__.tag}": ["{kind.__name__}", "{"|".join(names)}"],'
    yield "};"
    yield ""
    yield "/**"
    yield " * The fields of each struct in the order of its array: `#tag`, `name`, `name:Struct`"
    yield " * for a field of structs, `=` and the default as JSON."
    yield " */"
    yield "export const FIELDS: Record<string, string> = {"
    for kind in structs():
        tag = kind.__struct_config__.tag
        words = [] if tag is None else [f"#{tag}"]
        for part in fields(kind):
            inner, default = nested(part.type), default_of(part)
            assert " " not in (default or ""), (kind, part.name)
            held = f":{inner}" if inner else ""
            words.append(part.name + held + ("" if default is None else f"={default}"))
        yield f"  {kind.__name__}: {json.dumps(' '.join(words))},"
    yield "};"


if __name__ == "__main__":
    print(render(), end="")
