"""Samples memory, descriptors and disk, and tells steady growth from steps and noise."""

from __future__ import annotations

import contextlib
import time
from collections import defaultdict
from itertools import pairwise
from pathlib import Path

import psutil

PARTS = 4
MEMORY = " memory KiB"
ALLOCATED = " allocated KiB"


class Growth:
    """A resource grows steadily if its minimum rises from each quarter of the samples to the next.

    Args:
        step_kib: A smaller rise of memory or disk does not count.
    """

    def __init__(self, step_kib: int) -> None:
        self._step_kib = step_kib
        self.samples: dict[str, list[int]] = defaultdict(list)
        self.moments: list[float] = []

    def sample(self, processes: dict[str, psutil.Process], folders: dict[str, Path]) -> None:
        """Measure processes and folders.

        Memory excludes the pages of mapped files, which the kernel drops and reloads at will.
        """
        self.moments.append(time.monotonic())
        for name, process in processes.items():
            memory = process.memory_info()
            self.samples[name + MEMORY].append((memory.rss - memory.shared) >> 10)
            self.samples[f"{name} descriptors"].append(process.num_fds())
        for name, folder in folders.items():
            size = 0
            for path in folder.rglob("*"):
                with contextlib.suppress(FileNotFoundError):
                    size += path.stat().st_size
            self.samples[f"{name} disk KiB"].append(size >> 10)

    def minima(self) -> dict[str, list[int]]:
        """Return each resource's minimum in each quarter."""
        return {
            name: [min(values[part * size : (part + 1) * size]) for part in range(PARTS)]
            for name, values in self.samples.items()
            if (size := len(values) // PARTS)
        }

    def megabytes_per_hour(self) -> dict[str, float]:
        """Return how fast each process's minimum of memory rose between the outer quarters."""
        last_quarter = len(self.moments) // PARTS * (PARTS - 1)
        hours = (self.moments[last_quarter] - self.moments[0]) / 3600
        return {
            name.removesuffix(MEMORY): round((minima[-1] - minima[0]) * 1024 / 1e6 / hours, 1)
            for name, minima in self.minima().items()
            if name.endswith(MEMORY)
        }

    def problems(self, descriptors: int = 1) -> list[str]:
        """Describe what grows steadily; a rise by fewer than ``descriptors`` does not count."""
        return [
            f"{name} grows steadily: {minima}"
            for name, minima in self.minima().items()
            if min(later - earlier for earlier, later in pairwise(minima))
            >= (self._step_kib if name.endswith("KiB") else descriptors)
        ]
