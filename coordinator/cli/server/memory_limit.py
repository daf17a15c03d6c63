"""Warns if the memory limit of the process cannot hold a full storage quota."""

from __future__ import annotations

import logging
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

# `python -m tests.bench.capacity` measures this formula, and a test compares the two.
BASE_BYTES: Final = 256 << 20
BYTES_PER_QUOTA_BYTE: Final = 5.5

logger = logging.getLogger("coordinator")


def warn_if_too_low(quota_bytes: int, process: Path = Path("/proc/self")) -> None:
    """Log a warning if a control group allows a process less memory than the quota may need."""
    limits = [int(text) for text in _limits(process) if text.strip().isdecimal()]
    needed = int(BASE_BYTES + BYTES_PER_QUOTA_BYTE * quota_bytes)
    if limits and min(limits) < needed:
        logger.warning(
            "the memory limit is %d MiB, but a full storage quota of %d MiB may need %d MiB; "
            "raise the limit or lower --quota-backend-bytes (see docs/operating/sizing.md)",
            min(limits) >> 20,
            quota_bytes >> 20,
            needed >> 20,
        )


def _limits(process: Path) -> Iterator[str]:
    """Yield the limits of the process's control groups and their parents, as text."""
    for line in _read(process / "cgroup").splitlines():
        controllers, _, group = line.partition(":")[2].partition(":")
        if not controllers:
            for folder in _folders(process, "cgroup2", Path(group)):
                yield _read(folder / "memory.max")
        elif "memory" in controllers.split(","):
            for folder in _folders(process, "cgroup", Path(group)):
                yield _read(folder / "memory.limit_in_bytes")
                # This figure also covers the parents that a container cannot see.
                statistics = _read(folder / "memory.stat")
                yield from re.findall(r"hierarchical_memory_limit (\d+)", statistics)


def _folders(process: Path, file_system: str, group: Path) -> Iterator[Path]:
    """Yield the folders of a group and its parents, in every mount of a file system type."""
    for line in _read(process / "mountinfo").splitlines():
        if f" - {file_system} " not in line:
            continue
        root, mount_point = map(_unescape, line.split(" ")[3:5])
        for ancestor in (group, *group.parents):
            if ancestor.is_relative_to(root):
                yield mount_point / ancestor.relative_to(root)


def _unescape(field: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), field)


def _read(file: Path) -> str:
    try:
        return os.fsdecode(file.read_bytes())
    except OSError:
        return ""
