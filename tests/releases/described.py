"""What a server says of its own routes and metrics."""

from __future__ import annotations

import re
from typing import Any

from tests.releases.answers import ask

WORDS = {"description", "summary", "title", "tags", "example", "examples", "operationId"}
"""What is for people, in a description of routes."""
PARAMETER = re.compile(r"{(\w+)}")
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? ", re.MULTILINE)
LABEL = re.compile(r'(\w+)="')


def routes(url: str) -> dict[str, Any]:
    """Give each route with the types of what it takes and answers."""
    description = _described(url)
    schemas = description["components"]["schemas"]

    def plain(part: Any, within: tuple[str, ...] = ()) -> Any:
        if isinstance(part, list):  # by name: parameters may come in another order
            return {_name(one): plain(one, within) for one in part}
        if not isinstance(part, dict):
            return part
        schema = str(part.get("$ref", "")).rpartition("/")[2]
        if schema:
            return schema if schema in within else plain(schemas[schema], (*within, schema))
        return {key: plain(value, within) for key, value in _without_words(part).items()}

    return {path: plain(route) for path, route in description["paths"].items()}


def demands(url: str) -> dict[str, set[str]]:
    """Give what a request has to bring for each route."""
    description = _described(url)
    found = {}
    for path, route in description["paths"].items():
        for method, operation in route.items():
            names = {one["name"] for one in operation.get("parameters", ()) if one.get("required")}
            content = operation.get("requestBody", {}).get("content", {})
            schema = content.get("application/json", {}).get("schema", {}).get("$ref", "")
            if schema:
                body = description["components"]["schemas"][schema.rpartition("/")[2]]
                names |= set(body.get("required", ()))
            found[f"{method} {path}"] = names
    return found


def _described(url: str) -> Any:
    status, description = ask(url, "GET", "/openapi.json")
    assert status == 200
    paths: dict[str, Any] = {}
    for path, route in description["paths"].items():
        # A request does not contain the names of its path parameters, so only their places count.
        names = PARAMETER.findall(path)
        paths.setdefault(PARAMETER.sub("{}", path), {}).update(route)
        for operation in route.values():
            for parameter in operation.get("parameters", ()):
                if parameter["in"] == "path":
                    parameter["name"] = f"path {names.index(parameter['name'])}"
    return description | {"paths": paths}


def _without_words(part: dict[str, Any]) -> dict[str, Any]:
    return {
        key: _without_words(value) if key == "items" and isinstance(value, dict) else value
        for key, value in part.items()
        if key not in WORDS
    }


def _name(part: Any) -> str:
    if not isinstance(part, dict):
        return str(part)
    return str(part.get("name", _without_words(part)))


def metrics(url: str) -> dict[str, Any]:
    """Give each metric with its type and the names of its labels."""
    text = str(ask(url, "GET", "/metrics")[1])
    found: dict[str, Any] = {
        name: {"type": kind}
        for name, kind in re.findall(r"^# TYPE (\w+) (\w+)$", text, re.MULTILINE)
    }
    for name, labels in SAMPLE.findall(text):
        found.setdefault(name, {}).update(dict.fromkeys(LABEL.findall(labels), True))
    return found
