"""A member's memory use depends on the data it keeps, not on how much was written."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.ops import put
from tests.support.processes import resident_bytes, running

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(600)]

VALUE_BYTES = 1_000_000
PUTS = 700
RESIDENT_BYTES_MAX = 400 << 20
"""The log (64 MiB), what is on its way to the database (64), recent history (32), ten values, and
the program with what it needs for one request: generously."""
KEYS = 128_000
KEYS_PER_TXN = 128


async def test_overwriting_large_values_uses_bounded_memory(tmp_path: Path):
    """After 700 MB were written to ten keys, a member holds no more than its buffers allow."""
    async with running(tmp_path, 1) as cluster, Client(cluster.url) as client:
        for number in range(PUTS):
            await client.kv.put(f"key/{number % 10}", os.urandom(VALUE_BYTES))
        assert resident_bytes(cluster.url) < RESIDENT_BYTES_MAX


async def test_memory_is_released_after_large_deletions(tmp_path: Path):
    """The memory used to delete very many keys is released once they are compacted."""
    async with running(tmp_path, 1) as cluster, Client(cluster.url) as client:
        for start in range(0, KEYS, KEYS_PER_TXN):
            numbers = range(start, start + KEYS_PER_TXN)
            await client.kv.txn(success=[put(f"key/{number}", b"v" * 100) for number in numbers])
        full = resident_bytes(cluster.url)
        assert (await client.kv.delete(prefix="key/")).deleted == KEYS
        deleted = resident_bytes(cluster.url)
        later = await client.kv.put("after", b"")  # What was deleted is remembered until then.
        await client.kv.compact(later.revision, physical=True)
        enough = (full + deleted) / 2
        while resident_bytes(cluster.url) > enough:  # noqa: ASYNC110 - nobody tells
            await asyncio.sleep(0.1)
