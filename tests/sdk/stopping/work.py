"""Work that records when it runs. As a program, it is a child that is slow to stop.

A cell's folder has these files:

- ``first``: the process ID and the time of each moment of the holder's work, and then ``ended``.
- ``second``: the same for its successor.
- ``return``, ``exception`` or ``close``: created by the test to ask for that ending.
"""

from __future__ import annotations

import math
import os
import signal
import sys
import time
from pathlib import Path

MOMENT_SECONDS = 0.02
STEP_MOMENTS = 15
"""The length of a step in a pool's thread, which nothing can interrupt."""
STOP_SECONDS = 4.0


def record(file: Path, event: object = None) -> None:
    """Record an event; by default the time of the monotonic clock, which all processes share."""
    with file.open("a") as output:
        print(os.getpid(), event or time.monotonic(), file=output)


def main(folder: Path) -> None:
    stop_at = math.inf

    def stop(*_: object) -> None:
        nonlocal stop_at
        stop_at = min(stop_at, time.monotonic() + STOP_SECONDS)

    if (folder / "first").exists():  # A worker has run its command again.
        record(folder / "second")
        return
    signal.signal(signal.SIGTERM, stop)
    signal.signal(signal.SIGINT, stop)
    while time.monotonic() < stop_at:
        record(folder / "first")
        time.sleep(MOMENT_SECONDS)
        if os.environ.get("IS_COMMAND") and {"return", "exception"} & set(os.listdir(folder)):
            stop()
    record(folder / "first", "ended")
    sys.exit((folder / "exception").exists())


if __name__ == "__main__":
    main(Path(sys.argv[1]))
