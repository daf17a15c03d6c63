"""Promises that hold for every request."""

from __future__ import annotations

from itertools import product
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import Exhausted
from tests.promises.members import serving, url_of
from tests.support.member import few

pytestmark = [pytest.mark.medium, pytest.mark.production]

BAD: tuple[tuple[str, str, Any, str], ...] = (
    ("PUT", "/v1/kv/a?lease=xyz", b"v", "lease"),
    ("PUT", "/v1/kv/a?cas=1", b"v", "cas"),
    ("PUT", "/v1/kv/a", b"v" * 2_000_000, ""),
    ("POST", "/v1/leases", {"ttl_ms": -5}, "ttl_ms"),
    ("POST", "/v1/leases", {"ttl_ms": "long"}, "ttl_ms"),
    ("POST", "/v1/sessions", {"ttl_ms": 1 << 70}, "ttl_ms"),
    ("POST", "/v1/locks/l/acquire", {"session": "5", "owner": "x" * 300}, "owner"),
    ("POST", "/v1/services/web/instances", {"session": "5", "port": 70_000}, "port"),
    ("PUT", "/v1/topics/a..b", {}, "topic"),
    *(
        ("POST", "/v1/services/web/instances", {"session": "5", "port": 80} | given, "address")
        for given in ({}, {"address": "db:80"}, {"address": "http://db"})
    ),
    *(
        ("GET", f"/v1/services/web/instances?version={version}", b"", "version")
        for version in ("%5E1.2", "~1.2", "1.x", "1.*")
    ),
    ("PUT", "/v1/retention-rules/orders.%23", {}, "pattern"),
    ("PUT", "/v1/consumers/billing", {"pattern": "orders/+/eu"}, "pattern"),
)


@pytest.mark.guarantee("input-validation")
async def test_bad_input_never_reaches_the_log(size: int, tmp_path: Path):
    """Whatever is wrong with a request, it is rejected with the name of the field, and the log is
    unchanged."""
    async with serving(size, tmp_path) as members:
        leader = members[-1]
        assert (await leader.request("PUT", "/v1/kv/good", b"v")).status == 200
        before = leader.node.replica.status.last_index
        for member, (method, target, body, field) in product(members, BAD):
            answer = await member.request(method, target, body)
            assert 400 <= answer.status < 500, (target, answer.body)
            assert field in str(answer.error["details"].get("field", "")), answer.body
            assert answer.error["message"]
        assert leader.node.replica.status.last_index == before


@pytest.mark.guarantee("explicit-limits")
async def test_an_exceeded_limit_is_named_in_the_error(size: int, tmp_path: Path):
    """A request over a limit is rejected with the limit's name, harms nothing that exists, and
    succeeds once there is room."""
    limits = few(streams_per_connection=3, leases=4, leases_reserve=0)
    async with (
        serving(size, tmp_path, limits=limits) as members,
        Client(url_of(members[0])) as client,
        Client(url_of(members[-1])) as other,
    ):
        watches = [await client.kv.watch("k").open() for _ in range(3)]
        with pytest.raises(Exhausted) as refused:
            await client.kv.watch("k").open()
        assert refused.value.details["limit"] == "streams_per_connection"
        leases = [await client.leases.grant(600) for _ in range(4)]
        assert len(await other.leases.list()) == 4
        with pytest.raises(Exhausted) as refused:
            await other.leases.grant(600)
        assert refused.value.details["limit"] == "leases"
        await other.kv.put("k", "v")
        assert [(await anext(watch)).value for watch in watches] == [b"v"] * 3
        await leases[0].revoke()
        await client.leases.grant(600)
