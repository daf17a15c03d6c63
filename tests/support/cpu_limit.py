"""Limit the CPU time of processes with a control group, as a container's CPU limit does."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

PERIOD_US = 100_000
"""The period of the quota, as in Kubernetes and Docker."""
_V1, _V2 = Path("/sys/fs/cgroup/cpu"), Path("/sys/fs/cgroup")


@contextlib.contextmanager
def cpu_limit(pid: int, cores: float) -> Iterator[None]:
    """Limit a process to a share of one core. This needs root, and Linux's CPU controller."""
    is_v1 = (_V1 / "cpu.cfs_quota_us").exists()
    root = _V1 if is_v1 else _V2
    former = root / _group_of(pid, "cpu" if is_v1 else "")
    group = root / f"coordinator-{os.getpid()}-{pid}"
    quota_us = round(cores * PERIOD_US)
    group.mkdir()
    try:
        if is_v1:
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(quota_us))
        else:
            (group / "cpu.max").write_text(f"{quota_us} {PERIOD_US}")
        (group / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            (former / "cgroup.procs").write_text(str(pid))
        group.rmdir()


def _group_of(pid: int, controller: str) -> str:
    """Return the relative path of a process's group; the controller of version 2 has no name."""
    lines = (line.split(":", 2) for line in Path(f"/proc/{pid}/cgroup").read_text().splitlines())
    return next(path for _, names, path in lines if controller in names.split(",")).lstrip("/")
