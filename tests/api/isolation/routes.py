"""Probes the HTTP routes that have a handler of their own, as the OpenAPI document lists them."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote, urlencode

from tests.api.isolation.clusters import Cluster, Pair
from tests.api.isolation.probes import Aim

_PARAMETER = re.compile(r"{(\w+)(?::path)?}")
_OPEN_TOTALS = "/metrics"
"""Has no caller: it reports on the member as a whole, and may only name nothing of a team."""


async def probe_routes(pair: Pair) -> set[str]:
    """Compare the answers of all routes that do more than translate; return their paths."""
    rich, bare = pair.clusters
    operations = rich.auth_server.member.serving.dispatcher.operations.values()
    translated = {
        _PARAMETER.sub("{}", each.route.place.replace(" ", " /v1"))
        for each in operations
        if each.route is not None and each.route.serve is None
    }
    paths = set()
    for path, methods in (
        (await rich.auth_server.request("GET", "/openapi.json")).json["paths"].items()
    ):
        for method, described in methods.items():
            if f"{method.upper()} {_PARAMETER.sub('{}', path)}" in translated:
                continue
            paths.add(path)
            tokens = [
                await each.auth_server.token(each.a.user, each.a.password) for each in (rich, bare)
            ]
            for targets in targets_for_both(pair, path, described):
                asked = zip((rich, bare), targets, tokens, strict=True)
                answers = await asyncio.gather(*(_ask(method, *each) for each in asked))
                pair.compare(f"{method} {targets[0]}", *answers)
    return paths


def targets_for_both(pair: Pair, path: str, described: dict[str, Any]) -> Iterator[tuple[str, ...]]:
    """Yield each distinct URL of a route, in its form for each cluster."""
    seen = set()
    for _, both in pair.aims():
        for targets in zip(*(_targets(path, described, aim) for aim in both), strict=True):
            if targets[0] not in seen:
                seen.add(targets[0])
                yield targets


def _targets(path: str, described: dict[str, Any], aim: Aim) -> Iterator[str]:
    """Yield the URLs for an aim: with the fields of all requests, and with each option in turn."""
    fields = aim.fields("", "") | {"check": "running"}
    key = fields["key"].decode("latin-1").strip("\0")
    fields |= {"key": key, "prefix": key}
    target = _PARAMETER.sub(lambda found: quote(str(fields.get(found[1]) or "x")), path)
    parameters = [each for each in described.get("parameters", ()) if each["in"] == "query"]
    flags = [each["name"] for each in parameters if each["schema"].get("type") == "boolean"]
    names = [each["name"] for each in parameters if each["name"] not in (*flags, "key")]
    query = {name: fields[name] for name in names if fields.get(name) or name == "prefix"}
    options = aim.options() | {"lease": [f"{aim.lease:016x}"], "start": [], "prefix": []}
    variants = [{name: value} for name in names for value in options.get(name, ())]
    for variant in ({}, *variants, *({flag: "true"} for flag in flags)):
        yield f"{target}?{urlencode(query | variant)}"


async def _ask(method: str, cluster: Cluster, target: str, token: str) -> list[Any]:
    """Return the status and body; of a stream only the status: see `watches` for its items."""
    body = {} if method == "post" else b""
    answer = await cluster.auth_server.request(method.upper(), target, body, token=token)
    if target.startswith(_OPEN_TOTALS):
        return [answer.status, re.findall(rf'.*"{cluster.b.user}\b.*', answer.body.decode())]
    is_json = answer.body and "json" in answer.headers.get("content-type", "")
    return [answer.status, answer.json if is_json else answer.body.decode()]
