"""Garbage among old objects stays bounded, and neither data nor elections cause collections."""

from __future__ import annotations

import contextlib
import gc
import json
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.api.login.caller import Caller
from coordinator.cli import serve
from coordinator.node import collector, old_objects
from coordinator.node.old_objects import (
    BLOCKS_PER_RECORD_MAX,
    CHECK_MS,
    SPARE_BLOCKS_MIN,
    OldObjects,
)
from coordinator_sdk.protocol.kv import LeaseGrant, Put
from tests.deploy import pythons
from tests.support.member import running

BATCH = SPARE_BLOCKS_MIN // 10
PROGRAM = """
import gc, json, runpy, sys
rule = runpy.run_path(sys.argv[1])
batch, thresholds = json.loads(sys.argv[2])
gc.freeze()
gc.set_threshold(*thresholds)
start, peak = sys.getallocatedblocks(), 0
old = rule["OldObjects"](lambda: 0)
for check in range(40):
    cycles = [[] for _ in range(batch // 2)]  # With its items, a list takes two blocks.
    for cycle in cycles:
        cycle.append(cycle)
    gc.collect(1)  # They become old before they become garbage.
    del cycles, cycle
    peak = max(peak, sys.getallocatedblocks() - start)
    old.collect_if_grown(check * rule["CHECK_MS"])
print(peak)
"""


@pytest.mark.medium
@pytest.mark.parametrize("version", pythons.versions())
def test_old_garbage_stays_bounded(version: str, monkeypatch: pytest.MonkeyPatch) -> None:
    python = pythons.find(version)
    if python is None:
        pytest.skip(f"there is no Python {version} here: `make pythons` gets it")
    thresholds: list[int] = []
    monkeypatch.setattr(gc, "freeze", lambda: None)
    monkeypatch.setattr(gc, "set_threshold", lambda *values: thresholds.extend(values))
    serve._tune_collector()
    arguments = ("-I", "-c", PROGRAM, old_objects.__file__, json.dumps([BATCH, thresholds]))
    peak = int(subprocess.check_output([python, *arguments], timeout=60))
    assert BATCH / 2 < peak < SPARE_BLOCKS_MIN + 3 * BATCH


class Heap:
    """The rule on a heap whose size the test sets."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.blocks, self.records, self.collections = SPARE_BLOCKS_MIN, 0, 0
        self._now_ms = 0
        monkeypatch.setattr(sys, "getallocatedblocks", lambda: self.blocks)
        monkeypatch.setattr(gc, "collect", self._collect)
        self._rule = OldObjects(lambda: self.records)

    def _collect(self) -> int:
        self.collections += 1
        return 0

    def grow(self, blocks: int, records: int = 0) -> None:
        """Change the size, and let the rule check it."""
        self.blocks += blocks
        self.records += records
        self._now_ms += CHECK_MS
        self._rule.collect_if_grown(self._now_ms)


def test_new_records_cause_no_collection(monkeypatch: pytest.MonkeyPatch) -> None:
    heap = Heap(monkeypatch)
    for _ in range(100):
        heap.grow(SPARE_BLOCKS_MIN, SPARE_BLOCKS_MIN // BLOCKS_PER_RECORD_MAX)
    assert heap.collections == 0


def test_a_short_peak_causes_no_collection(monkeypatch: pytest.MonkeyPatch) -> None:
    heap = Heap(monkeypatch)
    for sign in (1, -1, 1, -1):
        heap.grow(sign * 10 * SPARE_BLOCKS_MIN)
    assert heap.collections == 0


def test_lasting_growth_is_collected_once(monkeypatch: pytest.MonkeyPatch) -> None:
    heap = Heap(monkeypatch)
    for blocks in (10 * SPARE_BLOCKS_MIN, 0, 0, 0, 0):
        heap.grow(blocks)
    assert heap.collections == 1


def test_deadlines_that_come_and_go_cause_no_collection(monkeypatch: pytest.MonkeyPatch) -> None:
    heap = Heap(monkeypatch)
    for sign in (1, 0, 0, -1, 0, 0) * 3:
        heap.grow(sign * 3_000_000, sign * 1_000_000)
    assert heap.collections == 0


def test_records_that_come_and_go_excuse_no_garbage(monkeypatch: pytest.MonkeyPatch) -> None:
    heap = Heap(monkeypatch)
    for sign in (1, -1) * 8:
        heap.grow(BATCH, sign * 1_000_000)
    assert heap.collections == 1


@pytest.mark.medium
async def test_keys_old_versions_leases_and_deadlines_count_as_records(tmp_path: Path) -> None:
    async with running(tmp_path) as member:
        before = collector.count_records(member.node)
        for request in (Put(b"key", b"old"), Put(b"key", b"new"), LeaseGrant(60_000)):
            await member.serving.dispatcher.call(request, Caller())
        assert collector.count_records(member.node) == before + 4
        member.node.replica.clock.stop_leading()
        assert collector.count_records(member.node) == before + 3


@pytest.mark.medium
async def test_connections_account_for_the_memory_that_they_take(tmp_path: Path) -> None:
    """The clients' side is included here, which stands in for TLS and a stream."""
    async with running(tmp_path) as member, contextlib.AsyncExitStack() as sockets:

        def unexplained_blocks() -> int:
            records = collector.count_records(member.node, member.serving.websockets)
            return sys.getallocatedblocks() - records * BLOCKS_PER_RECORD_MAX

        await sockets.enter_async_context(member.web_socket())
        before = unexplained_blocks()
        for _ in range(30):
            await sockets.enter_async_context(member.web_socket())
        assert unexplained_blocks() <= before
