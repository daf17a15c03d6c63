"""Promises about local copies."""

from __future__ import annotations

import asyncio
import random
from pathlib import Path

import pytest

from coordinator_sdk import Client, Stale, cache
from coordinator_sdk._connection.clock import now
from tests.promises.members import serving, url_of

pytestmark = pytest.mark.production


@pytest.mark.medium
@pytest.mark.guarantee("consistent-local-copies")
async def test_a_local_copy_shows_one_revision(
    size: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two ranges of keys and a service change in turn, and no read of the copy sees them out of
    step, even when its connection breaks. Without the cluster the copy stays, and ages."""
    chance = random.Random(1)

    def look(near: cache.Cache) -> tuple[int, int]:
        left, right = near.get("a/n"), near.get("b/n")
        [instance] = near.instances("web", statuses=["*"])
        assert left is not None
        assert right is not None
        counts = int(left.value), int(right.value), int(instance.status_reason or 0)
        assert counts[0] >= counts[1] >= counts[2] >= counts[0] - 1, counts
        return near.revision, sum(counts)

    async with serving(size, tmp_path) as members:
        async with Client(url_of(members[-1])) as writer, Client(*map(url_of, members)) as client:
            for key in ("a/n", "b/n"):
                await writer.kv.put(key, "0")
            await writer.services.register("web", instance="one", ttl=60)
            near = await client.cache("a/", "b/", services=["web"]).open()

            async def write() -> None:
                for number in map(str, range(1, 30)):
                    await writer.kv.put("a/n", number)
                    await writer.kv.put("b/n", number)
                    updated = await writer.services.set_status("web", "one", "warning", number)
                    if chance.random() < 0.2:
                        await near.reached(updated.revision)
                    if chance.random() < 0.1 and client._connection._socket is not None:
                        client._connection._socket.abort(ConnectionError("cut"))

            writing, last = asyncio.create_task(write()), look(near)
            while not writing.done():
                await asyncio.sleep(0)
                seen = look(near)
                assert seen[0] >= last[0]
                last = seen
            await writing
            await near.reached(writer.revision)
            last = look(near)
            assert last[1] == 3 * 29
    assert look(near) == last
    monkeypatch.setattr(cache, "now", lambda: now() + 100)
    with pytest.raises(Stale):
        near.get("a/n", max_age=60)
