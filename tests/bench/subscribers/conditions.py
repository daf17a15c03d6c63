"""Decide which runs may be compared: those of one size, machine and Python build."""

from __future__ import annotations

import hashlib
import platform
import ssl
import sys
from pathlib import Path
from typing import Any

from tests.bench.key_exchange import group_within_python, name_of
from tests.bench.measure import machine_facts
from tests.bench.subscribers.scenarios import Result
from tests.support import production

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def this_machine(directory: Path) -> dict[str, Any]:
    """Return facts that also tell apart two machines of one model, and two builds of one Python."""
    # Virtual machines from one image share a name, and may start on another host each time.
    identity = BOOT_ID.read_text() if BOOT_ID.exists() else platform.node()
    return machine_facts(directory) | {
        "id": hashlib.sha256(identity.encode()).hexdigest()[:8],
        "python_build": sys.version,
        "openssl": ssl.OPENSSL_VERSION,
        "key_exchange": name_of(group_within_python(production.server_context())),
    }


def comparable(runs: list[Result], reference: Result) -> list[Result]:
    """Return the runs that had the same conditions as another one."""
    return [run for run in runs if _conditions(run) == _conditions(reference)]


def _conditions(run: Result) -> dict[str, Any]:
    return run["machine"] | {"size": run["size"], "load_before": None}
