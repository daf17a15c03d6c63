"""What programs ask about the past and the state of a cluster."""

from __future__ import annotations

import asyncio

from coordinator_sdk import Client, ops
from coordinator_sdk.protocol.monitoring import BAD, ClusterEvent
from tests.releases.reporting import emit, refusal


async def use_history(client: Client) -> None:
    """End a session, write with a lock in one message, and ask who had it, and what happened."""
    stock = client.locks.lock("stock/7", timeout=5)
    for _ in range(2):
        done = await stock.txn(
            [ops.version("stock/7") == 0], [ops.put("stock/7", "4")], [ops.get("stock/7")]
        )
        emit("with a lock", done.succeeded, [type(one).__name__ for one in done.responses])
    session = await client.sessions.open(30)
    held = await client.locks.lock("stuck", session=session, owner="sleeper").acquire()
    emit("ended", (await client.sessions.end(session.id)).revision > 0)
    await held.lost.wait()
    emit("lost", held.held, (await client.locks.get("stuck")).holder)
    held = await client.locks.lock("stuck", owner="next").acquire()
    past = (await client.cluster.grants("locks", "stuck")).grants
    emit("grants", [(one.owner, one.ending, one.until_ms > 0) for one in past])
    await client.locks.force_release("stuck", "it hangs")
    await held.lost.wait()
    (forced,) = (await client.cluster.grants("locks", "stuck", limit=1)).grants
    emit("forced", forced.owner, forced.ending, forced.reason)
    emit("no grants", *await refusal(client.cluster.grants("topics", "stuck")))
    lines = (await client.cluster.blame(domain="locks", name="stuck")).lines
    emit("blame", [(one.kind, one.what.partition("/")[0], one.operation) for one in lines])
    found = await client.cluster.search("STUCK")
    emit("search", [(one.kind, one.name, one.about) for one in found.names], found.is_whole)
    emit("waits", (await client.cluster.waits()).awaited)
    emit("findings", [one.kind for one in await client.cluster.findings() if one.level == BAD])
    events: list[ClusterEvent] = []
    while not events:
        await asyncio.sleep(0.01)
        events = [one for one in (await client.cluster.events()).events if one.name == "stuck"]
    emit("event", events[0].kind, events[0].level, events[0].domain, events[0].count)
    emit("metrics", [*(await client.cluster.metrics(["coordinator_connections"])).metrics])
    emit("no metric", (await refusal(client.cluster.metrics(["nonsense"])))[0])
