"""``python -m tests.deploy.faulty serve ...``: a member that has faults when a test wants them.

The folder that the variable FAULTS names says which: ``slow_disk`` holds how many seconds each sync
takes longer, ``wrong_memory`` a key whose value is altered once, in memory alone. While
``slow_rebuild`` is not empty, a member that has diverged stays so.
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

from coordinator.cli.serve import main
from coordinator.engines.raft.rebuild import Rebuild
from coordinator.node.faults.comparison import Comparison
from coordinator.state.keyspace.records import USER

if TYPE_CHECKING:
    from _typeshed import FileDescriptorLike

SLOW_DISK, SLOW_REBUILD, WRONG_MEMORY = "slow_disk", "slow_rebuild", "wrong_memory"


def path_of(fault: str) -> Path:
    """Return the file by which a test asks for a fault."""
    return Path(os.environ["FAULTS"], fault)


def wanted(fault: str) -> str:
    """Read what a test has written about a fault; empty if it wants none."""
    try:
        return path_of(fault).read_text()
    except FileNotFoundError:
        return ""


def add_faults() -> None:
    """Have syncs and memory do what the folder says."""
    sync, tick, request_state = os.fdatasync, Comparison.tick, Rebuild._request_state

    def slow_sync(fd: FileDescriptorLike) -> None:
        sync(fd)
        begun = time.monotonic()
        while (left := begun + float(wanted(SLOW_DISK) or 0) - time.monotonic()) > 0:
            time.sleep(min(left, 0.05))  # Ending the fault also ends a sync that hangs.

    def tick_after_fault(self: Comparison) -> None:
        store = self._machine.keyspace.stores[USER]
        key = wanted(WRONG_MEMORY).encode()
        if key in store.live:
            store.live[key].value = b"altered"
            store.digests.clear()
            path_of(WRONG_MEMORY).unlink()
        tick(self)

    def request_state_late(self: Rebuild, now_ms: int) -> None:
        if not wanted(SLOW_REBUILD):
            request_state(self, now_ms)

    os.fdatasync = slow_sync
    Rebuild._request_state = request_state_late  # type: ignore[method-assign]
    Comparison.tick = tick_after_fault  # type: ignore[method-assign]


if __name__ == "__main__":
    add_faults()
    sys.exit(main())
