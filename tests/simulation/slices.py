"""Has members apply entries in slices that change two keys, instead of a thousand."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from coordinator.node import loop, node
from coordinator.node.loop import TurnLoop
from coordinator.state.keyspace import keyspace, leases, ranges, removal, transaction, watch
from coordinator.state.machine import commands

SLICE_SECONDS = 0.02
"""What a slice takes, so that ticks come in between."""


@contextmanager
def small_slices() -> Iterator[None]:
    """Let other things happen after each key of such an entry: saves, snapshots, reads, crashes."""

    def schedule(turns: TurnLoop) -> None:
        if turns._replica._steps is None:
            schedule_before(turns)
        elif not (turns._is_scheduled or turns._is_stopped):
            turns._is_scheduled = True
            turns._loop.call_later(SLICE_SECONDS, turns._run)

    schedule_before = TurnLoop.schedule
    with ExitStack() as patches:
        for owner, name, value in (
            (commands, "LARGE", 2),
            (node, "LARGE", 2),
            (leases, "_SORT_CHUNK", 2),
            (removal, "BULK_KEYS_MIN", 1),
            (keyspace, "CHUNK_KEYS", 1),
            (ranges, "CHUNK_KEYS", 1),
            (transaction, "CHUNK_KEYS", 1),
            (watch, "CHUNK_KEYS", 1),
            (loop, "SLICE_NS", 0),
            (TurnLoop, "schedule", schedule),
        ):
            patches.enter_context(patch.object(owner, name, value))
        yield
