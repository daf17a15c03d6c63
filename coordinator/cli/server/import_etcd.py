"""The command ``coordinator import-etcd``: copy a live etcd into a backup.

The data is loaded into a temporary member that serves no clients, which then writes the backup. A
restored backup starts at the time in microseconds, so clients never see a revision go back.
"""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from coordinator.cli import prompt, terminal
from coordinator.cli.server.etcd_source import Contents, Source, SourceError
from coordinator.config import ConfigError, resolve
from coordinator_sdk.credentials import secret_of
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.kv import LeaseGrant, Put
from coordinator_sdk.protocol.urls import mask_url

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Iterator

    from coordinator.node.node import Node
    from coordinator.storage.backup import BackupStatus

BATCH_COMMANDS: Final = 256
"""The most writes in flight at a time."""
BATCH_BYTES: Final = 8 << 20
"""The most bytes of values in flight at a time."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of the command."""
    parser.add_argument("file", metavar="FILE", help="the backup file; must not exist")
    parser.add_argument("--from", dest="source", required=True, metavar="URL", help="client URL")
    parser.add_argument(
        "--remaining-ttl",
        action="store_true",
        help="grant leases with their remaining TTL instead of their full TTL",
    )
    parser.add_argument(
        "--user", default="", metavar="NAME[:PASSWORD]", help="etcd user, usually root"
    )
    parser.add_argument("--cacert", default="", metavar="FILE", help="CA certificates to trust")
    parser.add_argument("--cert", default="", metavar="FILE", help="client certificate")
    parser.add_argument(
        "--key", default="", metavar="FILE", help="private key for the client certificate"
    )


def run(arguments: argparse.Namespace) -> int:
    """Run the command.

    Returns:
        The exit status.
    """
    path = Path(arguments.file).absolute()
    if not _is_http_url(arguments.source):
        return _fail(f"--from {mask_url(arguments.source)}: must be an http or https URL")
    if path.exists():
        return _fail(f"{path}: already exists; a backup never overwrites a file")
    if not path.parent.is_dir():
        return _fail(f"{path}: no such directory")
    name, _, password = arguments.user.partition(":")
    try:
        if name and not password:
            password = secret_of(os.environ, "COORDCTL_PASSWORD")
            password = password or prompt.ask(f"Password of {name}: ", sys.stderr)
            if not password:
                return _fail(f"--user {name}: a password is required")
        source = Source(arguments.source, arguments.cacert, arguments.cert, arguments.key)
        source.log_in(name, password)
        contents = source.read()
        if arguments.remaining_ttl:
            # A lease with 0 s left still has its keys; they expire soon after the start.
            for lease in contents.leases:
                lease.ttl_ms = max(lease.remaining_ms, 1000)
        if contents.revision >= (first := time.time_ns() // 1000):
            return _fail(
                f"the source's revision {contents.revision} is too high: a restored cluster "
                f"starts at revision {first}, so clients would see revisions decrease"
            )
        backup = asyncio.run(_write_backup(contents, path))
    except (SourceError, CoordinatorError, ConfigError, OSError) as error:
        return _fail(str(error))
    _print_summary(contents, backup, path)
    return 0


def _is_http_url(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in ("http", "https") and parts.port != 0
    except ValueError:  # The error's message may quote a part of a password.
        return False


def _fail(text: str) -> int:
    terminal.print_error(f"coordinator import-etcd: {text}")
    return 1


def _print_summary(contents: Contents, backup: BackupStatus, path: Path) -> None:
    terminal.print_line(
        f"{len(contents.keys)} keys and {len(contents.leases)} leases of revision "
        f"{contents.revision}, {len(contents.users)} users and {len(contents.roles)} roles: "
        f"{path}, {backup.size_bytes} bytes"
    )
    for warning in contents.warnings:
        terminal.print_line(f"note: {warning}")
    if contents.users:
        terminal.print_line(
            "note: etcd does not export passwords, so the users have none and authentication is "
            "disabled; set them with `coordctl user passwd NAME`, then run `coordctl auth enable`"
        )
    terminal.print_line(
        f"next: coordctl snapshot restore {path} --data-dir DIR, then start a member there"
    )


# ---------------------------------------------------------------- writing


async def _write_backup(contents: Contents, path: Path) -> BackupStatus:
    """Load everything into a temporary member, and write a backup of it."""
    from coordinator.all_domains import DOMAINS
    from coordinator.engines.raft.engine import RaftEngine
    from coordinator.node.node import Node

    with tempfile.TemporaryDirectory(prefix=f".{path.name}.", dir=path.parent) as folder:
        flags = {
            "data-dir": f"{folder}/member",
            "listen-peer-urls": "http://127.0.0.1:0",
            "initial-advertise-peer-urls": "http://127.0.0.1:1",
            "auto-compaction-retention": "0",
            "quota-backend-bytes": str(64 << 30),
        }
        node = Node(resolve(flags, {}), DOMAINS, RaftEngine())
        await node.start()
        try:
            await _write(node, contents)
            backup = await node.save_backup(Path(folder) / "backup")
            os.rename(f"{folder}/backup", path)
        finally:
            await node.stop()
    return backup


async def _write(node: Node, contents: Contents) -> None:
    while not node.is_ready():  # noqa: ASYNC110 - the node has no event for this
        await asyncio.sleep(0.01)
    await _execute_all(node, [LeaseGrant(lease.ttl_ms, lease.lease) for lease in contents.leases])
    await _execute_all(node, [Put(key.key, key.value, key.lease) for key in contents.keys])
    bodies: list[Any] = []
    for role, permissions in contents.roles.items():
        bodies.append(auth.RoleAdd(role))
        bodies += [auth.RoleGrant(role, key=permission) for permission in permissions]
    for user, roles in contents.users.items():
        bodies.append(auth.UserAdd(user, no_password=True))
        bodies += [auth.UserGrantRole(user, role) for role in roles]
    await _execute_all(node, bodies)


async def _execute_all(node: Node, bodies: list[Any]) -> None:
    """Execute commands in order, many of them in flight."""
    for batch in batches(bodies):
        await asyncio.gather(*(node.execute(body) for body in batch))


def batches(bodies: Iterable[Any]) -> Iterator[list[Any]]:
    """Group commands into batches that may be in flight together."""
    batch: list[Any] = []
    size_bytes = 0
    for body in bodies:
        body_bytes = len(getattr(body, "value", b""))
        if batch and (len(batch) == BATCH_COMMANDS or size_bytes + body_bytes > BATCH_BYTES):
            yield batch
            batch, size_bytes = [], 0
        batch.append(body)
        size_bytes += body_bytes
    if batch:
        yield batch
