"""Block a thread in a way that another thread can interrupt.

Task queues such as Dramatiq enforce time limits with ``PyThreadState_SetAsyncExc``. Unlike a
signal, that exception does not end a blocking call: it is raised when Python code runs again.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import threading
    from collections.abc import Callable

SLICE_SECONDS = 0.5
"""The longest that a thread blocks in one call."""


def wait_in_slices(wait: Callable[[float], bool], within: float = math.inf) -> bool:
    """Call ``wait`` with short timeouts until it returns True; False after ``within`` seconds."""
    while within > SLICE_SECONDS:
        if wait(SLICE_SECONDS):
            return True
        within -= SLICE_SECONDS
    return wait(max(0.0, within))


def join_in_slices(thread: threading.Thread, within: float = math.inf) -> None:
    """Wait at most ``within`` seconds for a thread to end."""

    def has_ended(seconds: float) -> bool:
        thread.join(seconds)
        return not thread.is_alive()

    wait_in_slices(has_ended, within)
