"""Plays the script against one server, and names the differences between two servers' answers."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator
from typing import Any

import httpx

from tests.compat.consul.script import SCRIPT, Step

HEADERS = ("Content-Type", "X-Consul-Index", "X-Consul-KnownLeader", "X-Consul-LastContact")
INDEXES = ("CreateIndex", "ModifyIndex")
ABSENT = "(absent)"
KINDS = {
    "CheckID": "Check",
    "ServiceID": "Catalog",
    "Key": "Key",
    "Port": "Service",
    "Datacenter": "Node",
}
"""The first of these fields that an object has tells what kind of object it is."""

Difference = tuple[str, Any, Any]
"""The name under which the manual lists it, what Consul answered, and what the agent answered."""


class Player:
    """Sends steps to one server, and remembers its last index."""

    def __init__(self, client: httpx.AsyncClient) -> None:
        self._client = client
        self._index = "0"

    async def play(self, step: Step) -> httpx.Response:
        """Send a step, and return the answer."""
        if step.during is None:
            return await self._send(step)
        index = int(self._index)
        blocked = asyncio.ensure_future(self._send(step))
        # The same query with a short wait ends only by that wait, so the first one is blocked too.
        await self._send(Step(re.sub(r"&wait=\w+", "", step.request) + "&wait=100ms"))
        assert not blocked.done(), f"{step.request} did not block"
        (await self._send(step.during)).raise_for_status()
        answer = await blocked
        assert int(answer.headers["X-Consul-Index"]) > index, f"{step.request} kept its index"
        return answer

    async def _send(self, step: Step) -> httpx.Response:
        method, target = step.request.replace("{index}", self._index).split(" ")
        body = step.body
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(body).replace("{port}", str(self._client.base_url.port))
        answer = await self._client.request(method, target, content=body, headers=step.headers)
        self._index = answer.headers.get("X-Consul-Index", self._index)
        return answer


async def answers_of(address: str) -> list[httpx.Response]:
    """Play the whole script against a server."""
    url = f"http://{address}/v1/"
    async with httpx.AsyncClient(base_url=url, trust_env=False, timeout=30) as client:
        player = Player(client)
        return [await player.play(step) for step in SCRIPT]


def differences(step: Step, consul: httpx.Response, agent: httpx.Response) -> Iterator[Difference]:
    """Compare the status, headers and body of two answers; the wording of errors may differ."""
    name = step.label or step.request
    if consul.status_code != agent.status_code:
        yield name, (consul.status_code, consul.text), (agent.status_code, agent.text)
        return
    if consul.is_error and "X-Consul-Index" not in consul.headers:
        return
    for header in HEADERS:
        theirs, ours = (_header(each, header) for each in (consul, agent))
        if theirs != ours and (header != "Content-Type" or consul.content):
            yield f"{header} with raw" if "?raw" in step.request else header, theirs, ours
    if all("json" in each.headers.get("Content-Type", "") for each in (consul, agent)):
        if step.request == "GET agent/self":
            yield from _compare_self(name, consul.json(), agent.json())
        else:
            yield from _compare(name, consul.json(), agent.json())
    elif consul.content != agent.content:
        yield name, consul.content, agent.content


def _header(answer: httpx.Response, name: str) -> str:
    value: str = answer.headers.get(name, ABSENT)
    if value.isdigit() and (name != "X-Consul-Index" or int(value) > 0):
        return "a number"
    return value


def _compare_self(name: str, theirs: Any, ours: Any) -> Iterator[Difference]:
    """Compare what clients read; the rest is hundreds of Consul's own settings."""
    for field in ("Datacenter", "NodeName"):
        yield from _compare(f"Config.{field}", theirs["Config"][field], ours["Config"].get(field))
    if theirs.keys() != ours.keys():
        yield name, sorted(theirs), sorted(ours)


def _compare(name: str, theirs: Any, ours: Any) -> Iterator[Difference]:
    if isinstance(theirs, dict) and isinstance(ours, dict):
        kind = _kind_of(theirs)
        for key in sorted(theirs.keys() | ours.keys()):
            left, right = theirs.get(key, ABSENT), ours.get(key, ABSENT)
            if key in INDEXES and isinstance(left, int) and isinstance(right, int):
                left, right = left > 0, right > 0
            if key == "consul" and right == ABSENT:
                yield "the service consul", left, right
            elif kind is None:
                is_field = re.fullmatch(r"\w+\.\w+", name)
                yield from _compare(f"{name}.{key}" if is_field else name, left, right)
            # These two cases have names of their own, so that listing them hides no wrong value.
            elif right == ABSENT:
                yield f"no {kind}.{key}", left, right
            elif left != right and left in ("", None):
                yield f"unset {kind}.{key}", left, right
            else:
                yield from _compare(f"{kind}.{key}", left, right)
    elif isinstance(theirs, list) and isinstance(ours, list):
        if all(isinstance(each, dict) for each in theirs + ours):
            yield from _compare(name, _by_identity(theirs), _by_identity(ours))
        elif name.startswith("GET catalog/services"):  # Its tags have no fixed order.
            yield from _compare(name, str(sorted(theirs)), str(sorted(ours)))
        elif theirs != ours:
            yield name, theirs, ours
    elif theirs != ours:
        yield name, theirs, ours


def _kind_of(value: dict[str, Any]) -> str | None:
    if value.get("CheckID") == "serfHealth":
        return "serfHealth"
    return next((kind for field, kind in KINDS.items() if field in value), None)


def _by_identity(entries: list[dict[str, Any]]) -> dict[str, Any]:
    """Key instances and checks by ID, since their order is undefined, and the rest by position."""
    keyed = {}
    for position, entry in enumerate(entries):
        identity = entry.get("CheckID") or entry.get("ServiceID") or str(position)
        if "Service" in entry:
            identity = entry["Service"]["ID"]
        assert identity not in keyed, f"{identity} is listed twice"
        keyed[identity] = entry
    return keyed
