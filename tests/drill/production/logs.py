"""Finds errors and lost locks in the logs of members and applications."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

PROBLEM = re.compile(
    r"\b(ERROR|CRITICAL|Traceback)\b|^\w*Error\b"
    r"|lost the leadership|was revoked|lock_lost|session_lost|guard_failed|session .*\blost\b"
)


class Logs:
    """Reads each line of the logs in a folder once."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lines_read: Counter[Path] = Counter()

    def problems(self, explained: str = "") -> list[str]:
        """Return the new problems as ``LOG: LINE``, except those that match a pattern."""
        found = []
        for log in sorted(self._folder.iterdir()):
            lines = log.read_text().split("\n")[self._lines_read[log] : -1]
            self._lines_read[log] += len(lines)
            found += [f"{log.stem}: {line}" for line in lines if PROBLEM.search(line)]
        return [line for line in found if not (explained and re.search(explained, line))]
