"""Seeded random v2 requests get the same responses and events here and from a real etcd."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from random import Random
from typing import Any

import httpx
import pytest

from tests.compat.etcd import EtcdServer, etcd_program, running_etcd
from tests.compat.etcd_v2.client import Keys
from tests.compat.etcd_v3.starting import alone
from tests.compat.random_runs import REQUESTS, SEEDS
from tests.support.waiting import poll

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(600)]
WHOLE = "COMPAT_WHOLE" in os.environ
NAMES = ("a", "a", "b", "a-b", "_h", "é x")
VALUES = ("1", "2", "", 'é "<&\\x41%+;\n')
SWITCHES = {
    "dir": 0.2,
    "recursive": 0.3,
    "sorted": 0.5,
    "quorum": 0.1,
    "prevExist": 0.3,
    "refresh": 0.1,
    "noValueOnSuccess": 0.05,
}


def random_request(random: Random, seen: list[tuple[str, int]]) -> tuple[str, str, dict[str, Any]]:
    """Return a method, a path and fields, often for a node that was recently changed."""
    method = random.choices(("GET", "PUT", "POST", "DELETE", "HEAD"), (25, 45, 5, 24, 1))[0]
    path, index = random.choice(seen[-6:])
    if random.random() < 0.6:
        path = "/" + "/".join(random.choices(NAMES, k=random.choice((0, 1, 1, 2, 2, 2, 3, 3))))
    fields: dict[str, Any] = {
        name: random.choice(("true", "true", "1", "false"))
        for name, chance in SWITCHES.items()
        if random.random() < chance
    }
    for name, chance, choices in (
        ("value", 0.1 if "refresh" in fields else 0.7, VALUES),
        ("ttl", 0.9 if "refresh" in fields else 0.3, ("", 10_000, 20_000, 30_000)),
        ("prevValue", 0.12, VALUES),
        ("prevIndex", 0.12, (index, index, 0, 1)),
        (
            random.choice((*SWITCHES, "ttl", "prevIndex", "waitIndex", "wait")),
            0.04,
            ("x", "-1", ""),
        ),
    ):
        if random.random() < chance:
            fields[name] = random.choice(choices)
    return method, path, fields


def comparable(content: Any, *, keeps_order: bool = True) -> Any:
    """Remove what depends on the time, and the order of lists unless it was requested."""
    if isinstance(content, list):
        nodes = [comparable(each, keeps_order=keeps_order) for each in content]
        return nodes if keeps_order else sorted(nodes, key=lambda node: node["key"])
    if not isinstance(content, dict):
        return content
    fields = {name: comparable(each, keeps_order=keeps_order) for name, each in content.items()}
    if "expiration" in fields:
        fields |= {"expiration": True, "ttl": round(fields["ttl"], -4)}
    return fields


def facts(response: httpx.Response, *, keeps_order: bool) -> tuple[Any, ...]:
    """Return the parts of a response that must be equal."""
    headers = response.headers
    names = sorted(name for name in headers if name.startswith(("x-etcd", "x-raft")))
    body = comparable(response.json(), keeps_order=keeps_order) if response.content else {}
    return body, response.status_code, headers["content-type"], headers["x-etcd-index"], names


async def same(both: tuple[Keys, Keys], method: str, path: str, fields: dict[str, Any]) -> Any:
    """Send a request to both servers, and return the body on which they agree."""
    where: dict[str, Any] = {"data" if method in ("PUT", "POST") else "params": fields}
    responses = await asyncio.gather(*(keys.request(method, path, **where) for keys in both))
    ours, theirs = (facts(each, keeps_order=fields.get("sorted") == "true") for each in responses)
    assert ours == theirs, (method, path, fields)
    return ours[0]


async def index_of(keys: Keys) -> int:
    """Return a server's current index."""
    return int((await keys.get("/?quorum=true")).headers["x-etcd-index"])


@pytest.mark.parametrize("seed", SEEDS if WHOLE else SEEDS[:1])
async def test_responses_are_the_same(seed: int, tmp_path: Path, repository: Path) -> None:
    """Even the indexes are equal, once both servers start from the same one."""
    random, seen = Random(seed), [("/a", 1)]
    async with (
        running_etcd(EtcdServer(etcd_program(repository), tmp_path, "--enable-v2")) as etcd,
        alone(tmp_path, "--enable-v2") as port,
        Keys(f"http://127.0.0.1:{port}") as ours,
        Keys(etcd.url) as theirs,
    ):

        async def has_version() -> bool:
            return "not_decided" not in (await theirs.get(f"{etcd.url}/version")).text

        await poll(has_version)  # Storing its version advances etcd's index.
        while await index_of(ours) < await index_of(theirs):
            await ours.put(f"http://127.0.0.1:{port}/v1/kv/padding")
        async with (
            ours.events("/", recursive=True) as our_events,
            theirs.events("/", recursive=True) as their_events,
        ):
            for _ in range(REQUESTS if WHOLE else REQUESTS // 2):
                method, path, fields = random_request(random, seen)
                body = await same((ours, theirs), method, path, fields)
                if method != "GET" and "node" in body and "refresh" not in fields:
                    key, index = body["node"]["key"], body["node"]["modifiedIndex"]
                    seen.append((key, index))
                    past = {"wait": True, "recursive": True, "waitIndex": index}
                    await same((ours, theirs), "GET", random.choice((key, "/")), past)
            await same((ours, theirs), "PUT", "/end", {})
            async for event in their_events:
                assert comparable(await anext(our_events)) == comparable(event)
                if event["node"]["key"] == "/end":
                    return
    pytest.fail("etcd has ended its stream early")
