"""Runs PgBouncer in transaction mode."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from coordinator_sdk.testing import free_port
from tests.deploy.programs import program
from tools.postgres import LocalPostgres

SETTINGS = """
[databases]
coordinator = host=127.0.0.1 port={server}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = plain
auth_file = {folder}/users
pool_mode = transaction
default_pool_size = {sessions}
"""


@contextmanager
def pooler(postgres: LocalPostgres, repository: Path, sessions: int) -> Iterator[str]:
    """Run a pooler with a number of sessions in front of a server, and yield its URL."""
    command = program(repository, "pgbouncer/usr/sbin/pgbouncer")
    libraries = ":".join(map(str, command.parents[1].glob("lib/*-linux-gnu")))
    folder, port = postgres.folder, free_port()
    password = postgres.url.split(":")[2].partition("@")[0]
    (folder / "users").write_text(f'"coordinator" "{password}"\n')
    settings = folder / "pgbouncer.ini"
    settings.write_text(
        SETTINGS.format(server=postgres.port, port=port, folder=folder, sessions=sessions)
    )
    user = "nobody" if os.geteuid() == 0 else None
    with (folder / "pgbouncer.log").open("wb") as log:
        process = subprocess.Popen(
            [command, settings],
            user=user,
            env={"LD_LIBRARY_PATH": libraries},
            stdout=log,
            stderr=log,
        )
    try:
        while b"process up" not in (folder / "pgbouncer.log").read_bytes():
            assert process.poll() is None, (folder / "pgbouncer.log").read_text()
            time.sleep(0.01)
        yield postgres.url.replace(f":{postgres.port}/", f":{port}/")
    finally:
        process.terminate()
        process.wait()
