"""Complete the examples of the OpenAPI document, so that a reader can send them from ``/docs``.

A name gets an example. No example can supply an ID that the cluster assigns, so the document says
which earlier response has it.
"""

from __future__ import annotations

from typing import Any, Final

from coordinator.api.http.errors import JSON_TYPE

_TAGS: Final = {"Sessions", "Services", "Locks", "Elections", "Topics"}
"""The features whose examples are completed. Others give some of these fields another meaning."""
_NAMES: Final = {
    "service": "example",
    "instance": "orders-1",
    "name": "example",
    "topic": "example",
    "pattern": "example",
}
"""Path parameters. The examples can delete things, so they avoid the names of real objects."""
_SOURCES: Final = {
    "session": "the `session` from `POST /v1/sessions`",
    "token": "the `token` from your last `acquire`, `share`, `campaign` or `take` request",
    "ticket": "the `ticket` from your `acquire` or `campaign` request",
    "question": "the `question` from `GET /v1/topics/{topic}/requests`",
    "id": "an `id` from `GET /v1/messages/planned`",
    "ids": "IDs from `GET /v1/consumers/{name}/dead`",
}
_PREREQUISITES: Final = {
    "topics_request": "First, keep `GET /v1/topics/{topic}/requests` open in another tab.",
    "consumers_take": "First, create the group with `PUT /v1/consumers/{name}`.",
}
"""Earlier steps that supply no ID."""


def complete_example(operation: dict[str, Any], schemas: dict[str, Any]) -> None:
    """Prefill the names that an operation requires, and ask for the IDs."""
    if _TAGS.isdisjoint(operation["tags"]):
        return
    for parameter in operation.get("parameters", ()):
        if parameter.get("required"):
            _complete_parameter(parameter)
        elif parameter["name"] == "leader":
            parameter["example"] = _NAMES["name"]
            parameter["description"] += " Its leader must have called `serve()`."
    if body := operation.get("requestBody"):
        _complete_body(body, schemas)
        if step := _PREREQUISITES.get(operation["operationId"]):
            body["description"] = f"{step}\n\n{body.get('description', '')}".rstrip()


def _complete_parameter(parameter: dict[str, Any]) -> None:
    name = parameter["name"]
    if name in _NAMES:
        parameter["example"] = _NAMES[name]
    elif name in _SOURCES:
        description = parameter.get("description", "")
        parameter["description"] = f"{description} **Enter {_SOURCES[name]}.**".lstrip()


def _complete_body(body: dict[str, Any], schemas: dict[str, Any]) -> None:
    model = body["content"][JSON_TYPE]["schema"]["$ref"].rpartition("/")[2]
    example = schemas[model].get("examples", [{}])[0]
    steps = [
        f"**Replace `{name}` with {source}.**"
        for name, source in _SOURCES.items()
        if name in example
    ]
    if steps:
        body["description"] = "\n\n".join(steps)
