"""Describe the named subprotocol as AsyncAPI 3, for ``/asyncapi.json``.

The schemas are those of the models that validate requests and document the HTTP API.
"""

from __future__ import annotations

import asyncio
from inspect import cleandoc
from typing import TYPE_CHECKING, Any, Final

import msgspec
from pydantic.json_schema import GenerateJsonSchema, models_json_schema

from coordinator import __version__
from coordinator.api.http.conversion import format_id
from coordinator.api.http.errors import JSON_TYPE, ErrorFacts
from coordinator.api.http.json_writer import SAFE_INTEGER_MAX
from coordinator.api.http.models import answer_model, item_model
from coordinator.api.http.params import stream_items
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED, WEBSOCKET_PATH, Header
from coordinator_sdk.protocol.kv import Credit
from coordinator_sdk.protocol.requests import answer_of

if TYPE_CHECKING:
    from pydantic import BaseModel

    from coordinator.api.http.params import ParamsReader
    from coordinator.node.clients.turns import Turns

Schema = dict[str, Any]

INTRODUCTION: Final = f"""\
Connect with the WebSocket subprotocol `{SUBPROTOCOL_NAMED}`. A client's message is one request, or
an array of requests. Each request is answered by a `result` or an `error` with its id; a stream
then sends `item` messages with that id. Ids of sessions and members are 16 hexadecimal digits.
Bytes are text, with `encoding` beside them. An integer beyond 2^53 - 1 is sent as a decimal string.
Operations with `x-change` are applied at most once for each request id.
"""
_CHANNEL: Final = "#/channels/socket"
_ID: Final[Schema] = {"type": "integer", "minimum": 1, "maximum": SAFE_INTEGER_MAX}
_COUNT: Final[Schema] = _ID | {"minimum": 0}


class _Schemas(GenerateJsonSchema):
    """Writes pydantic's schemas in the dialect of AsyncAPI, with the defaults of all fields."""

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def int_schema(self, schema: Any) -> Schema:
        return {"type": "integer", "format": "int64"}

    def tagged_union_schema(self, schema: Any) -> Schema:
        written = super().tagged_union_schema(schema)
        written.pop("discriminator", None)  # OpenAPI's form; each choice has a constant `type`.
        return written

    def default_schema(self, schema: Any) -> Schema:
        written = super().default_schema(schema)
        if "default_factory" in schema:
            value = schema["default_factory"]()
            written["default"] = format_id(value) if "pattern" in written else value
        return written


async def write_asyncapi(params: ParamsReader, turns: Turns) -> bytes:
    """Build the AsyncAPI document, without blocking other requests."""
    models: list[type[BaseModel]] = [ErrorFacts, answer_model(Header)]
    for kind in params.kinds.values():
        await turns.next()
        models += [params.model(kind), *map(item_model, stream_items(kind))]
        if answer := answer_of(kind):
            models.append(answer_model(answer))
    return await asyncio.to_thread(_describe, params, models)


def _reference(model: type[BaseModel]) -> Schema:
    return {"$ref": f"#/components/schemas/{model.__name__}"}


def _message(fields: Schema, optional: tuple[str, ...] = (), **more: Any) -> Schema:
    required = [name for name in fields if name not in optional]
    return {"payload": {"type": "object", "properties": fields, "required": required, **more}}


def _sent(type: str, **fields: Schema) -> Schema:
    """Describe a message of the server."""
    return _message({"type": {"const": type}, **fields, "header": _reference(answer_model(Header))})


def _messages_of(name: str, kind: type[Any], params: type[BaseModel]) -> dict[str, Schema]:
    """Describe an operation's request, result and stream items, by the names of the messages."""
    fields = {"id": _ID, "op": {"const": name}, "params": _reference(params)}
    needs_params = any(field.is_required() for field in params.model_fields.values())
    optional = ("floor", "sent_ms", *(() if needs_params else ("params",)))
    fields |= {"floor": _COUNT, "sent_ms": _COUNT}
    messages = {name: _message(fields, optional, additionalProperties=False)}
    if kind is not Credit:  # A credit is answered only if it fails.
        answer = answer_of(kind)
        result = _reference(answer_model(answer)) if answer else {"type": "null"}
        messages[f"{name}.result"] = _sent("result", id=_ID, revision=_COUNT, result=result)
    if items := [_reference(item_model(item)) for item in stream_items(kind)]:
        messages[f"{name}.item"] = _sent("item", id=_ID, item={"oneOf": items})
    return messages


def _listed(*names: str) -> list[Schema]:
    return [{"$ref": f"{_CHANNEL}/messages/{name}"} for name in names]


def _describe(params: ParamsReader, models: list[type[BaseModel]]) -> bytes:
    error = _reference(ErrorFacts)
    channel = {"$ref": _CHANNEL}
    urls = {"type": "array", "items": {"type": "string"}}
    messages = {
        "error": _sent("error", id={"anyOf": [_ID, {"type": "null"}]}, error=error),
        "closing": _sent("closing", error=error, endpoints=urls),
        "header": _sent("header"),
    }
    operations: dict[str, Schema] = {}
    for name, kind in sorted(params.kinds.items()):
        own = _messages_of(name, kind, params.model(kind))
        messages |= own
        operations[name] = {
            "action": "receive",
            "channel": channel,
            "description": cleandoc(kind.__doc__ or ""),
            "messages": _listed(name),
            "reply": {"channel": channel, "messages": _listed(*list(own)[1:], "error")},
            "x-change": kind.is_change,
        }
    operations["notices"] = {
        "action": "send",
        "channel": channel,
        "description": "The member is about to close the connection, or its status has changed.",
        "messages": _listed("closing", "header"),
    }
    _, schemas = models_json_schema(
        [(model, "validation") for model in dict.fromkeys(models)],
        ref_template="#/components/schemas/{model}",
        schema_generator=_Schemas,
    )
    socket = {"address": WEBSOCKET_PATH, "bindings": {"ws": {"method": "GET"}}}
    document = {
        "asyncapi": "3.0.0",
        "info": {"title": "Coordinator", "version": __version__, "description": INTRODUCTION},
        "defaultContentType": JSON_TYPE,
        "channels": {"socket": socket | {"messages": messages}},
        "operations": operations,
        "components": {"schemas": schemas["$defs"]},
    }
    return msgspec.json.encode(document)
