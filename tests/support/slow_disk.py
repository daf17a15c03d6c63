"""Slow and hung disks for member processes.

A member syncs on its event loop if syncs are very fast, as they are on many test machines, and in a
thread otherwise. A delay of `NORMAL_SECONDS` selects the path that runs in production.
"""

from __future__ import annotations

import math
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, BinaryIO

from coordinator_sdk.testing import CoordinatorProcess
from tests.support.slow_site.sitecustomize import DATABASE, LOG, NORMAL_SECONDS, VARIABLE

__all__ = [
    "DATABASE",
    "LOG",
    "NORMAL_SECONDS",
    "SITE",
    "Disk",
    "SlowDisk",
    "use_everywhere",
    "verify",
    "with_site",
]

SITE = str(Path(__file__).with_name("slow_site"))
_SYNCS = "etcd_disk_wal_fsync_duration_seconds"


class Disk:
    """The disk of a process with ``environment``; at first, a sync takes `NORMAL_SECONDS`.

    The methods take the parts to change, by default both: `DATABASE` is the state database, and
    `LOG` is the log and every other file. A change also affects the syncs that are in progress.
    """

    def __init__(self, data_dir: Path, environment: Mapping[str, str]) -> None:
        self._folder = data_dir.with_name(f"{data_dir.name}.disk")
        self._folder.mkdir(parents=True, exist_ok=True)
        self.environment = with_site(environment) | {VARIABLE: str(self._folder)}

    def delay(self, seconds: float, *parts: str) -> None:
        """Make each sync take so much longer than the real disk needs."""
        for part in parts or (LOG, DATABASE):
            link = self._folder / "next"
            link.symlink_to(str(seconds))
            link.replace(self._folder / part)

    def hang(self, *parts: str) -> None:
        """Let no sync return."""
        self.delay(math.inf, *parts)

    def recover(self) -> None:
        """Return to the normal delay."""
        self.delay(NORMAL_SECONDS)


class SlowDisk(Disk):
    """The disk of a `CoordinatorProcess`, from its next start on."""

    def __init__(self, member: CoordinatorProcess) -> None:
        super().__init__(member.data_dir, member.environment)
        member.environment = self.environment


def with_site(environment: Mapping[str, str]) -> dict[str, str]:
    """Return an environment in which the syncs of a Python process have the normal delay."""
    paths = environment.get("PYTHONPATH", os.environ.get("PYTHONPATH", "")).split(os.pathsep)
    others = [path for path in paths if path not in ("", SITE)]
    return {**environment, "PYTHONPATH": os.pathsep.join([*others, SITE])}


def use_everywhere() -> None:
    """Give the normal delay to every server process that this process starts from now on."""
    launch = CoordinatorProcess._launch

    def launch_with_site(member: CoordinatorProcess, command: Sequence[str], log: BinaryIO) -> Any:
        member.environment = with_site(member.environment)
        return launch(member, command, log)

    setattr(CoordinatorProcess, "_launch", launch_with_site)  # noqa: B010 - a method, for mypy


def verify(metrics: str) -> None:
    """Fail unless the text of a member's metrics shows that the syncs of its log are delayed."""
    samples = dict(line.split() for line in metrics.splitlines() if line.startswith(_SYNCS))
    quick = float(samples[f'{_SYNCS}_bucket{{le="0.001"}}'])
    assert not quick, f"{quick:g} syncs took less than a millisecond, so they were not delayed"
