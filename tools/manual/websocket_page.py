"""The reference of the WebSocket operations, from the AsyncAPI document of a member."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from tools.manual.http_pages import FOLDER, Schema, cell, prose, type_in_words

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

PAGE: Final = FOLDER / "websocket.md"
INTRODUCTION: Final = """\
# WebSocket operations

This page is generated from `/asyncapi.json`. [WebSocket protocol](../protocol.md) describes the
messages that carry these parameters, results and stream items.
"""


def write_websocket(folder: Path, document: Schema) -> list[Path]:
    """Write the page; return it, relative to the folder."""
    schemas = document["components"]["schemas"]
    used: dict[str, None] = {"Header": None}
    parts = [INTRODUCTION]
    for name, operation in document["operations"].items():
        if operation["action"] == "receive":
            parts += _operation(name, document, used)
    tables: dict[str, str] = {}
    while waiting := used.keys() - tables.keys():
        tables |= {name: _table(schemas[name], used) for name in waiting}
    parts.append("## Types\n")
    for name, table in sorted(tables.items()):
        parts += (f"### {name}\n", f"{prose(schemas[name].get('description', ''))}\n", table)
    (folder / FOLDER).mkdir(parents=True, exist_ok=True)
    (folder / PAGE).write_text("\n".join(parts), encoding="utf-8")
    return [PAGE]


def _operation(name: str, document: Schema, used: dict[str, None]) -> Iterator[str]:
    operation, messages = document["operations"][name], document["channels"]["socket"]["messages"]
    params = messages[name]["payload"]["properties"]["params"]["$ref"].rpartition("/")[2]
    yield f"## `{name}`\n"
    yield f"{prose(operation['description'])}\n"
    yield _table(document["components"]["schemas"][params], used)
    facts = ["This is a [write](../protocol.md#safe-retries)."] if operation["x-change"] else []
    for field, label in (("result", "Result"), ("item", "Stream items")):
        if message := messages.get(f"{name}.{field}"):
            schema = message["payload"]["properties"][field]
            facts.append(f"{label}: {type_in_words(schema, used)}.")
    yield f"{' '.join(facts)}\n"


def _table(schema: Schema, used: dict[str, None]) -> str:
    """Render the fields of a type; those of a type that clients send also have their defaults."""
    is_sent = schema.get("additionalProperties") is False
    rows = []
    for name, field in schema.get("properties", {}).items():
        cells = [f"`{name}`", type_in_words(field, used)]
        if is_sent:
            default = f"`{json.dumps(field['default'])}`" if "default" in field else "required"
            cells += (default, cell(field.get("description")))
        rows.append(f"| {' | '.join(cells)} |\n")
    head = ["Field", "Type", *(("Default", "Description") if is_sent else ())]
    return f"| {' | '.join(head)} |\n{'|---' * len(head)}|\n{''.join(rows)}" if rows else ""
