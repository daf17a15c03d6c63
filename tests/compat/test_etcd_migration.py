"""Migrating from a real etcd and back with etcdctl's mirror, as documented."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shlex
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.compat.etcd import etcd
from tests.compat.etcd_v3.client import Grpc, connected
from tests.compat.etcd_v3.starting import settled
from tests.support.member import running

ETCDCTL = shutil.which("etcdctl") or ""
ETCD, MEMBER = "http://etcd1:2379", "http://coordinator1:2379"
"""What the page calls the two."""

pytestmark = [
    *(pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(180)),
    pytest.mark.skipif(not ETCDCTL, reason="etcdctl is not installed: make system-deps"),
]


def printed_command(page: Path, source: str) -> str:
    """Give the page's command that mirrors a cluster."""
    pattern = rf"^etcdctl --endpoints {re.escape(source)} make-mirror .+$"
    (command,) = re.findall(pattern, page.read_text(encoding="utf-8"), re.MULTILINE)
    return str(command)


@contextlib.asynccontextmanager
async def mirroring(command: str) -> AsyncIterator[None]:
    """Run a command that goes on until it is ended."""
    process = await asyncio.create_subprocess_exec(
        *(ETCDCTL, *shlex.split(command)[1:]),
        stdout=asyncio.subprocess.DEVNULL,
        env=os.environ | {"ETCDCTL_API": "3"},
    )
    try:
        yield
        assert process.returncode is None
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


async def contents(grpc: Grpc) -> dict[bytes, tuple[bytes, int]]:
    """Give the value and the lease of each key."""
    found = await grpc.call("/etcdserverpb.KV/Range", key=b"\0", range_end=b"\0")
    return {record.key: (record.value, record.lease) for record in found.kvs}


async def copied(grpc: Grpc, key: bytes) -> None:
    """Wait until a key has come."""
    watch = grpc.stream("/etcdserverpb.Watch/Watch")
    watch.send(create_request={"key": key, "start_revision": 1})
    while not (await watch.receive()).events:
        pass


@pytest.mark.parametrize("source", [ETCD, MEMBER])
async def test_a_mirror_moves_every_key(tmp_path: Path, repository: Path, source: str) -> None:
    """Existing keys and changes are copied in both directions; leases are not, but keys that expire
    with them are deleted there too, and the destination keeps its earlier keys."""
    command = printed_command(repository / "docs/extras/etcd-migration.md", source)
    put = "/etcdserverpb.KV/Put"
    async with etcd(tmp_path, repository) as port, running(tmp_path / "member") as member:
        await settled(member.port, 1)
        command = command.replace(ETCD, f"http://127.0.0.1:{port}")
        command = command.replace(MEMBER, f"http://127.0.0.1:{member.port}")
        ports = (port, member.port) if source == ETCD else (member.port, port)
        async with connected(ports[0]) as here, connected(ports[1]) as there:
            lease = (await here.call("/etcdserverpb.Lease/LeaseGrant", TTL=500)).ID
            await there.call(put, key=b"had", value=b"1")
            for key in (b"a", b"b", b"\xff"):
                await here.call(put, key=key, value=b"old")
            await here.call(put, key=b"leased", lease=lease)
            await here.call(put, key=b"z", value=b"last")
            async with mirroring(command):
                await copied(there, b"\xff")
                assert (await contents(there))[b"leased"] == (b"", 0)
                await here.call(put, key=b"a", value=b"new")
                await here.call("/etcdserverpb.KV/DeleteRange", key=b"b")
                await here.call("/etcdserverpb.Lease/LeaseRevoke", ID=lease)
                await here.call(put, key=b"end")
                await copied(there, b"end")
                wanted = await contents(here)
                assert sorted(wanted) == [b"a", b"end", b"z", b"\xff"]
                assert await contents(there) == wanted | {b"had": (b"1", 0)}
