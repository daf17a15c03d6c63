"""The buffer sizes on the storage page match the code."""

from __future__ import annotations

import re
from pathlib import Path

from coordinator.engines.raft import boot
from coordinator.net.peers.limits import TransportLimits
from coordinator.node import persistence
from coordinator.state.keyspace import history
from coordinator.state.machine import requests
from coordinator.storage import engine, state, write_behind

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "storage.md"
ROW = re.compile(r"^\| (.+?) \| (\d+) MiB \|$", re.MULTILINE)


def test_the_page_lists_the_real_buffer_limits():
    """Each buffer is shown with its limit in bytes."""
    section = PAGE.read_text(encoding="utf-8").partition("## Memory")[2].partition("##")[0]
    shown = {name: int(size) << 20 for name, size in ROW.findall(section)}
    limits = TransportLimits()
    bounds = {
        "entries of the log": persistence.LOG_BYTES_MAX,
        "the same while a member": persistence.PINNED_BYTES_MAX,
        "changes on their way to the state": write_behind.PENDING_BYTES,
        "changes that a leader has proposed": boot.UNCOMMITTED_BYTES_MAX,
        "outcomes of changes": requests.TABLE_BYTES_MAX,
        "recent history": history.TAIL_BYTES_MAX,
        "older history": state.REVISIONS_BYTES,
        "frames that another member": limits.unsent_bytes_max,
        "a snapshot on its way": limits.snapshot_bytes_in_flight_max,
        "the cache of a connection": engine.CACHE_BYTES,
    }
    assert len(shown) == len(bounds)
    for begin, size in bounds.items():
        assert [found for name, found in shown.items() if name.startswith(begin)] == [size], begin
    assert f"reads share {state.READERS_MAX}" in section
