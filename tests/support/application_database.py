"""A PostgreSQL server for an application's own tables."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from glob import glob
from pathlib import Path

import pytest

from coordinator_sdk.testing import free_port


@contextmanager
def postgresql_url() -> Iterator[str]:
    """Run a new server, and yield its URL for SQLAlchemy; skip the test if none is installed."""
    found = shutil.which("initdb") or max(glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    if found is None:
        pytest.skip("PostgreSQL is not installed: make system-deps")
    user = "postgres" if os.geteuid() == 0 else None  # It refuses to run as root.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:

        def run(program: str, *arguments: str) -> None:
            command = [str(Path(found).with_name(program)), "-D", "data", *arguments]
            subprocess.run(command, user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL)

        if user is not None:
            shutil.chown(folder, user)
        port = free_port()
        run("initdb", "-U", "shop", "--auth=trust", "--no-sync")
        run("pg_ctl", "-w", "-l", "log", "-o", f"-h 127.0.0.1 -p {port} -k {folder} -F", "start")
        try:
            yield f"postgresql+pg8000://shop@127.0.0.1:{port}/postgres"
        finally:
            run("pg_ctl", "-w", "-m", "immediate", "stop")
