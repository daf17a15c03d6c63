"""Runs h2load, and accepts only a load in which every answer was a success."""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass

SUMMARY = re.compile(
    r"finished in .*?, (?P<rate>[\d.]+) req/s.*"
    r"(?P<done>\b\d+) done, (?P<succeeded>\d+) succeeded, "
    r"(?P<failed>\d+) failed, (?P<errored>\d+) errored, (?P<timeout>\d+) timeout.*"
    r"2xx, (?P<redirected>\d+) 3xx, (?P<refused>\d+) 4xx, (?P<broken>\d+) 5xx.*"
    r"\((?P<data>\d+)\) data",
    re.DOTALL,
)
FAULTS = ("failed", "errored", "timeout", "redirected", "refused", "broken")
SIZE_SHARE_MIN = 0.98
"""Answers differ by the digits of a revision; one instance of 20 is a larger share."""


class LoadFailed(Exception):
    """Some requests of a load were not served."""


@dataclass(frozen=True)
class Load:
    """What h2load reports: requests per second, answers, and the bytes of their bodies."""

    rate: float
    answers: int
    data_bytes: int

    def require_size(self, size: int) -> None:
        """Fail if the bodies were shorter than a full answer; a gRPC error has status 200."""
        if self.data_bytes < SIZE_SHARE_MIN * size * self.answers:
            raise LoadFailed(f"{self.answers} answers had {self.data_bytes} bytes, not {size} each")

    def require_applied(self, revisions: int) -> None:
        """Fail unless each answered put made a revision."""
        if revisions < self.answers:
            raise LoadFailed(f"{self.answers} puts were answered, but {revisions} applied")


def parse(output: str) -> Load:
    """Read h2load's summary.

    Raises:
        LoadFailed: Nothing was answered, or something had another status than 2xx.
    """
    summary = SUMMARY.search(output)
    if not summary or not int(summary["succeeded"]) or any(int(summary[key]) for key in FAULTS):
        raise LoadFailed(output[-1000:])
    return Load(float(summary["rate"]), int(summary["succeeded"]), int(summary["data"]))


def h2load(*arguments: str) -> Load:
    """Run a load."""
    return parse(subprocess.check_output(["h2load", *arguments], text=True, timeout=60))
