"""A client that has closed properly leaves next to nothing behind in its member."""

from __future__ import annotations

import asyncio
import gc
import sys
import tracemalloc
from pathlib import Path

import pytest
import uvloop

from coordinator.api.login.caller import Caller
from coordinator.domains.locks.api import API as LOCKS
from coordinator.server.http.adapter import CLOSE_GRACE_SECONDS
from coordinator.wire import systemkey
from coordinator_sdk.protocol.kv import Compact
from tests.support.member import Running, running
from tests.support.waiting import until

CLIENTS = 100
BYTES_MAX = 1000
PROGRAM = """
import asyncio, sys
from coordinator_sdk import Client
from tests.compat.etcd_v3.client import connected
from tests.support.named import named_socket

async def sdk(port):
    async with Client(f"http://127.0.0.1:{port}") as client, client.locks.lock("mine"):
        await client.kv.put("key", "value")

async def named(port):
    async with named_socket(port) as socket:
        await socket.call("kv.put", {"key": "a2V5"})

async def grpc(port):
    async with connected(port) as connection:
        await connection.call("/etcdserverpb.KV/Put", key=b"key")

async def http(port):
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"GET /v1/locks HTTP/1.1\\r\\nhost: 127.0.0.1\\r\\nconnection: close\\r\\n\\r\\n")
    assert (await reader.read()).startswith(b"HTTP/1.1 200")
    writer.close()

async def main():
    for line in sys.stdin:
        for _ in range(int(line)):
            await globals()[sys.argv[1]](int(sys.argv[2]))
        print(flush=True)

asyncio.run(main())
"""
"""Runs as many clients as each line of its input says; their memory is not the member's."""


async def _run_clients(member: Running, program: asyncio.subprocess.Process, count: int) -> None:
    """Run clients, then compact the history of their changes, which has its own retention."""
    assert program.stdin is not None
    assert program.stdout is not None
    program.stdin.write(b"%d\n" % count)
    assert await program.stdout.readline()
    await until(lambda: not member.serving.connection_slots.connections)
    await asyncio.sleep(CLOSE_GRACE_SECONDS)  # Timers fire in order: the sockets' come first.
    await member.quiet_index()
    node = member.node
    if node.revision > max(node.keyspace.compact_revision, 1):
        await member.serving.dispatcher.call(Compact(node.revision, physical=True), Caller())
    await until(lambda: not node.keyspace.is_sweepable)
    await node._persistence.flush()
    node._persistence.tick()


def _snapshot() -> tracemalloc.Snapshot:
    """Return the traced memory without free lists and bounded caches; garbage stays."""
    systemkey._join.cache_clear()  # These are bounded, but their tables grow in large steps.
    systemkey._text.cache_clear()
    gc.freeze()
    gc.collect()
    gc.unfreeze()
    sys._clear_type_cache()
    return tracemalloc.take_snapshot()


async def _check(folder: Path, kind: str) -> None:
    async with running(folder, domains=[LOCKS]) as member:
        member.node.keyspace.log.bytes_max = 0  # As when this bounded cache of history is full.
        await _measure(member, kind)


async def _measure(member: Running, kind: str) -> None:
    pipe = asyncio.subprocess.PIPE
    arguments = ("-c", PROGRAM, kind, str(member.port))
    program = await asyncio.create_subprocess_exec(
        sys.executable, *arguments, stdin=pipe, stdout=pipe, cwd=Path(__file__).parents[2]
    )
    try:
        gc.disable()
        tracemalloc.start()
        await _run_clients(member, program, CLIENTS)  # Loads modules, and fills free lists.
        before = _snapshot()
        await _run_clients(member, program, CLIENTS)
        growth = _snapshot().compare_to(before, "lineno")
    finally:
        tracemalloc.stop()
        gc.enable()
        # `_snapshot` has also unfrozen the collected tests, which would slow down later passes.
        gc.collect()
        gc.freeze()
        program.kill()
        await program.wait()
    growth = [each for each in growth if each.traceback[0].filename != tracemalloc.__file__]
    left = sum(each.size_diff for each in growth)
    assert left / CLIENTS <= BYTES_MAX, "\n".join(map(str, growth[:12]))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["sdk", "named", "grpc", "http"])
def test_a_closed_client_leaves_at_most_a_kilobyte(tmp_path: Path, kind: str) -> None:
    """The garbage collector is off, as a member seldom collects objects that have lived long."""
    uvloop.run(_check(tmp_path, kind))  # The member's loop; asyncio's transports are cycles.
