"""Latches as clients use them: over HTTP, with the SDK, by `coordctl`."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk.errors import AcquireTimeout, InvalidRequest, LimitDiffers
from coordinator_sdk.protocol.latches import LatchArrive, LatchFollow, LatchState
from coordinator_sdk.testing import CoordinatorProcess
from tests.domains.small_node import Small
from tests.support.ctl import Ctl


async def test_latches_work_over_http(small: Small) -> None:
    """Arrivals are recorded, shown and listed, now and at a past revision, and reset."""
    async with small.http() as http:
        first = {"party": "db", "count": 2, "parties": ["db", "web"]}
        arrived = (await http.post("/v1/latches/a/b/arrive", json=first)).json()
        assert (arrived["arrived"], arrived["count"]) == (1, 2)
        await http.post("/v1/latches/a/b/arrive", json=first | {"party": "web"})
        latch = (await http.get("/v1/latches/a/b")).json()
        assert ([each["party"] for each in latch["arrivals"]], latch["missing"]) == (
            ["db", "web"],
            [],
        )
        past = f"?revision={arrived['revision']}"
        assert (await http.get(f"/v1/latches/a/b{past}")).json()["missing"] == ["web"]
        (listed,) = (await http.get(f"/v1/latches{past}")).json()["latches"]
        assert (listed["arrived"], listed["opened"], listed["arrivals"]) == (1, 0, [])
        refused = await http.post("/v1/latches/a/b/arrive", json={"party": "db", "count": 3})
        assert (refused.status_code, refused.json()["error"]["code"]) == (409, "limit_differs")
        assert (await http.delete("/v1/latches/a/b")).json()["changed"]
        assert (await http.get("/v1/latches")).json()["latches"] == []


async def test_a_waiter_is_not_notified_of_each_arrival(small: Small) -> None:
    """However many parties arrive, a waiter gets three items at most."""
    client = small.connect()
    stream = client.send_request(LatchFollow("default", "warm", 50))
    for number in range(50):
        client.ask(LatchArrive("default", "warm", f"{number}", 50))
    states = client.items(stream, LatchState)
    assert [state.is_open for state in states] == [False, True]
    assert states[-1].opened == small.node.revision


@pytest.mark.parametrize(
    ("request_", "field"),
    [
        (LatchArrive("default", "warm", "a", 0), "count"),
        (LatchArrive("default", "warm", "a", 1001), "count"),
        (LatchArrive("default", "warm", "", 1), "party"),
        (LatchArrive("default", "warm", "c", 2, ["a", "b"]), "party"),
        (LatchArrive("default", "warm", "a", 2, ["a", "a"]), "parties"),
        (LatchArrive("default", "warm", "a", 2, ["a", "a", "b"]), "parties"),
        (LatchArrive("default", "warm", "a", 2, ["a", ""]), "parties"),
        (LatchFollow("default", "warm", 0, ["a"]), "count"),
    ],
)
async def test_an_invalid_request_is_rejected_before_the_log(
    small: Small, request_: LatchArrive, field: str
) -> None:
    """An invalid request is rejected, naming its field."""
    client = small.connect()
    revision = small.node.revision
    with pytest.raises(InvalidRequest, match=f"^{field}"):
        client.ask(request_)
    assert small.node.revision == revision


@pytest.mark.medium
@pytest.mark.process
async def test_waiters_are_released_by_the_last_arrival(client: Client) -> None:
    """A wait returns with the last arrival, and at once afterwards; each party counts once."""
    latch = client.groups.latch("warm", 3)
    waiting = [asyncio.create_task(latch.wait()) for _ in range(3)]
    with pytest.raises(InvalidRequest):  # A restarted process would count twice.
        await latch.arrive()
    assert (await latch.arrive("a")).arrived == 1
    assert (await latch.arrive("a")).arrived == 1
    await latch.arrive("b")
    with pytest.raises(AcquireTimeout, match="not all 3 parties arrived within 0.01 s"):
        await latch.wait(timeout=0.01)
    with pytest.raises(LimitDiffers):
        await client.groups.latch("warm", 4).wait()
    assert not any(task.done() for task in waiting)
    await latch.arrive("c")
    await asyncio.gather(*waiting, latch.wait())


@pytest.mark.medium
@pytest.mark.process
async def test_a_reset_does_not_hide_the_opening_from_waiters(client: Client) -> None:
    """A waiter is released even if the latch was reset right after it opened."""
    latch = client.groups.latch("again", 1)
    waiting = asyncio.create_task(latch.wait())
    await asyncio.sleep(0)
    await client.kv.get("behind the request of the stream")
    await asyncio.gather(latch.arrive("a"), client.latches.reset("again"))
    await waiting


@pytest.mark.medium
@pytest.mark.process
def test_coordctl_and_the_sync_client_support_latches(server: CoordinatorProcess) -> None:
    """`coordctl` arrives, waits, shows and resets; the sync client sees the same."""
    ctl = Ctl(f"127.0.0.1:{server.port}")
    try:
        with sync.Client(server.url) as client:
            latch = client.groups.latch("ready", ["db", "web"])
            assert latch.arrive("db").arrived == 1
            assert "1 of 2 have arrived, closed" in ctl.ok("latch", "show", "ready")
            assert "missing: web" in ctl.ok("latch", "show", "ready")
            late = ctl.run("latch", "wait", "ready", "db,web", "--timeout", "10ms")
            assert "`coordctl latch show ready` lists the arrivals" in late.stderr
            for _ in range(2):  # The party is the host.
                assert "1 of 2" in ctl.ok("latch", "arrive", "unnamed", "2")
            output = ctl.ok("latch", "arrive", "ready", "db,web", "web")
            assert output == "ready: 2 of 2 have arrived\n"
            latch.wait()
            ctl.ok("latch", "wait", "ready", "db,web")
            assert ctl.ok("latch", "ls", "ready").split()[-4:] == ["ready", "2", "2", "open"]
            assert ctl.ok("latch", "reset", "ready") == "ready: closed again\n"
            assert ctl.ok("latch", "reset", "ready") == "ready: no party had arrived\n"
            assert client.latches.list("ready") == []
    finally:
        ctl.end()
