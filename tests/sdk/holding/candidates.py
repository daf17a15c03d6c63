"""A program that reports its events on a pipe."""

from __future__ import annotations

import subprocess


class Candidate(subprocess.Popen[str]):
    """A running `leader.py` or `stepping.py`."""

    def wait_for(self, event: str) -> float:
        """Skip to the next report of an event, and return its time."""
        assert self.stdout is not None
        for line in self.stdout:
            if line.split()[0] == event:
                return float(line.split()[1])
        raise AssertionError(f"the program has ended before {event!r}")

    def remaining_events(self) -> dict[str, float]:
        """Wait for its end, and return the last time of each event that has not been read."""
        assert self.stdout is not None
        events = {event: float(moment) for event, moment in map(str.split, self.stdout)}
        self.wait()
        return events
