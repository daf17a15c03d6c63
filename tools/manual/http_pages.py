"""The reference of the operations over HTTP, from the OpenAPI document of a member."""

from __future__ import annotations

import json
import re
import urllib.request
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from coordinator_sdk.testing import embedded

FOLDER: Final = Path("docs/reference/operations")
INTRODUCTION: Final = """\
This page is generated from `/openapi.json`. You can try the operations on any member's `/docs`
page. [HTTP API](../http.md) describes the conventions that they share.
"""

Schema = Mapping[str, Any]


def fetch_documents(*paths: str) -> list[Schema]:
    """Ask a member for descriptions of its APIs."""
    documents = []
    with embedded() as member:
        for path in paths:
            with urllib.request.urlopen(member.url + path) as answer:
                documents.append(json.load(answer))
    return documents


def write_operations(folder: Path, document: Schema) -> list[Path]:
    """Write a page for each group of operations; returns them, relative to the folder."""
    groups: dict[str, list[str]] = defaultdict(list)
    types: dict[str, dict[str, None]] = defaultdict(dict)
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            tag = operation["tags"][0]
            place = f"{method.upper()} {path}"
            groups[tag].append(_operation(place, operation, document, types[tag]))
    (folder / FOLDER).mkdir(parents=True)
    pages = []
    for tag in (tag["name"] for tag in document["tags"]):
        parts = [f"# {tag} over HTTP\n", INTRODUCTION, *groups[tag], *_types(types[tag], document)]
        page = FOLDER / f"{tag.lower()}.md"
        (folder / page).write_text("\n".join(parts), encoding="utf-8")
        pages.append(page)
    return pages


def _operation(place: str, operation: Schema, document: Schema, types: dict[str, None]) -> str:
    """Render one operation; add the named types that it uses to ``types``."""
    lines = [f"## {operation['summary']}\n", f"`{place}`\n"]
    if text := operation.get("description"):
        lines.append(f"{prose(text)}\n")
    rows = [
        _row(each["name"], each["schema"], each["in"], each.get("description"), types)
        for each in operation.get("parameters", ())
    ]
    for content in operation.get("requestBody", {}).get("content", {}).values():
        body = _resolved(content["schema"], document)
        for name, schema in body.get("properties", {}).items():
            rows.append(_row(name, schema, "body", schema.get("description"), types))
        examples = body.get("examples", ())[:1]
        lines += [f"```json\n{json.dumps(example, indent=2)}\n```\n" for example in examples]
    if rows:
        lines += ["| Field | Location | Type | Description |", "|---|---|---|---|", *rows, ""]
    lines += _answers(operation["responses"], types)
    return "\n".join(lines)


def _answers(responses: Schema, types: dict[str, None]) -> Iterator[str]:
    """Render the response types and the error codes."""
    codes = []
    for status, response in responses.items():
        if int(status) < 300:
            contents = response.get("content", {}).items()
            kinds = {
                kind: type_in_words(content.get("schema", {}), types) for kind, content in contents
            }
            answers = [f"{text} as `{kind}`" for kind, text in kinds.items() if text]
            yield f"Response {status}{': ' if answers else ''}{'; '.join(answers)}.\n"
        else:
            codes += re.findall(r"`([a-z_]+)`:", response.get("description", ""))
    if codes:
        yield f"[Errors](../errors.md): {', '.join(f'`{code}`' for code in codes)}.\n"


def _types(wanted: Mapping[str, None], document: Schema) -> Iterator[str]:
    """Render the types that a page uses, transitively."""
    waiting, seen = list(wanted), dict(wanted)
    if waiting:
        yield "## Types\n"
    while waiting:
        name = waiting.pop(0)
        schema = document["components"]["schemas"][name]
        named: dict[str, None] = {}
        rows = [
            f"| `{field}` | {type_in_words(kind, named)} | {cell(kind.get('description'))} |"
            for field, kind in schema.get("properties", {}).items()
        ]
        waiting += [other for other in named if other not in seen]
        seen |= named
        yield f"### {name}\n"
        if text := schema.get("description"):
            yield f"{prose(text)}\n"
        if rows:
            yield "\n".join(("| Field | Type | Description |", "|---|---|---|", *rows, ""))


def _row(name: str, schema: Schema, place: str, text: str | None, types: dict[str, None]) -> str:
    return f"| `{name}` | {place} | {type_in_words(schema, types)} | {cell(text)} |"


def type_in_words(schema: Schema, types: dict[str, None]) -> str:
    """Render a type in words; add named types to ``types``."""
    if reference := schema.get("$ref"):
        name = reference.rpartition("/")[2]
        types[name] = None
        return f"[{name}](#{name.lower()})"
    if choices := schema.get("anyOf") or schema.get("oneOf"):
        return " or ".join(dict.fromkeys(type_in_words(choice, types) for choice in choices))
    if schema.get("type") == "array":
        return f"list of {type_in_words(schema.get('items', {}), types)}"
    if "enum" in schema:
        return " or ".join(f"`{value}`" for value in schema["enum"])
    if "const" in schema:
        return f"`{schema['const']}`"
    return str(schema.get("type", "any"))


def _resolved(schema: Schema, document: Schema) -> Schema:
    name = schema.get("$ref", "").rpartition("/")[2]
    resolved: Schema = document["components"]["schemas"][name] if name else schema
    return resolved


def prose(text: str) -> str:
    """Return a docstring without its Args or Attributes section."""
    return re.split(r"\n\s*(?:Attributes|Args):\n", text.strip())[0].strip()


def summary(docstring: str | None) -> str:
    """Return the first paragraph of a docstring as one line of Markdown."""
    return " ".join((docstring or "").partition("\n\n")[0].split()).replace("``", "`")


def cell(text: str | None) -> str:
    """Fit a text into a cell of a table."""
    return " ".join((text or "").split()).replace("|", "\\|")
