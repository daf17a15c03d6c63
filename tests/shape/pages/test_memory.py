"""The buffer sizes in the description of the capacity benchmark match the code."""

from __future__ import annotations

import re
from pathlib import Path

from coordinator.net.peers.limits import TransportLimits
from coordinator.node import persistence
from coordinator.raft import leader
from coordinator.state.keyspace import history
from coordinator.state.machine import requests
from coordinator.storage import engine, state, write_behind

PAGE = Path(__file__).parents[3] / "tests" / "bench" / "README.md"
ROW = re.compile(r"^\| (.+?) \| (\d+) MiB \|$", re.MULTILINE)


def test_the_page_lists_the_real_buffer_limits():
    """The table shows the limit of each buffer, in the order of `bounds`."""
    section = PAGE.read_text(encoding="utf-8").partition("## Memory")[2].partition("##")[0]
    shown = {name: int(size) << 20 for name, size in ROW.findall(section)}
    limits = TransportLimits()
    bounds = [
        persistence.LOG_BYTES_MAX,
        persistence.PINNED_BYTES_MAX,
        write_behind.PENDING_BYTES,
        leader.BACKLOG_BYTES_MAX,
        requests.TABLE_BYTES_MAX,
        history.TAIL_BYTES_MAX,
        state.REVISIONS_BYTES,
        limits.unsent_bytes_max,
        limits.snapshot_bytes_in_flight_max,
        engine.CACHE_BYTES,
    ]
    assert list(shown.values()) == bounds
    assert any(str(state.READERS_MAX) in re.findall(r"\d+", name) for name in shown)
