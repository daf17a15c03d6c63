"""A new cluster's revisions begin at the time of day, so that no fencing token is issued twice."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import Compacted
from tests.promises.members import serving


@pytest.mark.medium
@pytest.mark.guarantee("fencing")
@pytest.mark.parametrize("size", [1, 3])
async def test_an_emptied_cluster_reuses_no_token(tmp_path: Path, size: int) -> None:
    """Tokens keep rising, and fit a JavaScript number, while topics count from 1 again."""
    tokens: list[int] = []
    for folder in ("before", "after"):
        (tmp_path / folder).mkdir()
        async with serving(size, tmp_path / folder) as members, Client(members[0].url) as client:
            for _ in range(3):
                async with client.locks.lock("report") as lock:
                    tokens.append(lock.token)
            assert (await client.topics.publish("orders", b"first")).sequence == 1
    assert tokens == sorted(set(tokens))
    assert tokens[-1] < 1 << 53


@pytest.mark.medium
async def test_history_is_read_from_revision_one(tmp_path: Path) -> None:
    """Revision 1 means the beginning, also once the history has to come from the database."""
    async with serving(1, tmp_path) as [member], Client(member.url) as client:
        first = await client.kv.put("k", "1")
        await client.topics.publish("orders", b"first")
        await check_beginning(client, first.revision)
    async with serving(1, tmp_path) as [member], Client(member.url) as client:
        await check_beginning(client, first.revision)


async def check_beginning(client: Client, first: int) -> None:
    """Check what the revisions before the cluster's ``first`` write give."""
    for start in (1, 2, first - 1):
        async with client.kv.watch("k", start_revision=start) as watch:
            assert (await anext(watch)).revision == first
    async with client.topics.subscribe("orders", start="revision", position=1) as messages:
        assert (await anext(messages)).sequence == 1
    assert await client.kv.get("k", revision=1) is None
    assert await client.kv.get("k", revision=first - 1) is None
    assert (await client.cluster.status()).origin == first - 1
    # A revision of an earlier cluster, or one with a missing digit, is not an empty state.
    for foreign in (39, first // 10, first - 2):
        with pytest.raises(Compacted):
            await client.kv.get("k", revision=foreign)
        with pytest.raises(Compacted):
            async with client.kv.watch("k", start_revision=foreign) as watch:
                await anext(watch)
