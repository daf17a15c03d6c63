"""Subjects that etcd has as well: both programs are asked in the same way."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from tests.bench.growth.calls import AT_ONCE, Call, Sizes, do_all
from tests.compat.etcd_v3.client import Grpc, Stream, connected

PUTS_PER_TXN = 128
KV, LEASE, WATCH = "/etcdserverpb.KV/", "/etcdserverpb.Lease/", "/etcdserverpb.Watch/"
DESCEND = 2


async def keys(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Keys, of 100 bytes each."""
    async with connected(port) as grpc:

        def load(first: int, end: int) -> Awaitable[object]:
            puts = [
                {"request_put": {"key": b"k%07d" % number, "value": b"v" * 100}}
                for number in range(first, end)
            ]
            return grpc.call(f"{KV}Txn", success=puts)

        made = 0
        for size in sizes:
            steps = range(made, size, PUTS_PER_TXN)
            await do_all(load(at, min(at + PUTS_PER_TXN, size)) for at in steps)
            made = size
            middle = b"k%07d" % (size // 2)

            def put(number: int) -> Awaitable[object]:
                return grpc.call(f"{KV}Put", key=b"k%07d" % (number % 1000), value=b"v" * 100)

            def page(number: int, middle: bytes = middle) -> Awaitable[object]:
                return grpc.call(f"{KV}Range", key=middle, range_end=b"l", limit=100)

            def last(number: int) -> Awaitable[object]:
                order = {"sort_order": DESCEND, "limit": 1}
                return grpc.call(f"{KV}Range", key=b"k", range_end=b"l", **order)

            def everything(number: int) -> Awaitable[object]:
                return _unread(grpc, f"{KV}Range", key=b"k", range_end=b"l")

            def save(number: int) -> Awaitable[object]:
                return _unread(grpc, "/etcdserverpb.Maintenance/Snapshot")

            yield [
                Call("put, by number of keys", put),
                Call("read 100 keys", page),
                Call("read the last key", last, 20),
                Call("read all keys, per key", everything, 1, size),
                Call("back up all keys, per key", save, 1, size),
            ]


async def _unread(grpc: Grpc, path: str, **fields: Any) -> None:
    """Make a call whose answer may have 100 MB, and only wait for its end."""
    stream = grpc.open(path)
    grpc.write(stream, METHODS[path].request(**fields), last=True)
    while True:
        frame = await grpc.frame(stream)
        assert frame is not None, "the connection broke"
        assert frame.kind != frames.RST_STREAM, "the answer broke off"
        if frame.kind == frames.HEADERS and frame.flags & frames.END_STREAM:
            assert grpc.heads[stream][-1]["grpc-status"] == "0", grpc.heads[stream]
            return


async def watches(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Watches of other keys."""
    async with connected(port) as grpc:
        stream = grpc.stream(f"{WATCH}Watch")
        made = 0
        for size in sizes:
            for number in range(made, size):
                stream.send(create_request={"key": b"w%07d" % number})
                if number % AT_ONCE == 0:
                    await stream.receive()
            for number in range(made, size):
                if number % AT_ONCE:
                    await stream.receive()
            made = size
            yield [Call("put, by number of watches", _putter(grpc))]


async def listeners(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Watches of one key, each a call of its own, a thousand on each connection."""
    async with contextlib.AsyncExitStack() as stack:
        writer = await stack.enter_async_context(connected(port))
        streams: list[Stream] = []
        for size in sizes:
            while len(streams) < size:
                if len(streams) % 1000 == 0:
                    grpc = await stack.enter_async_context(connected(port))
                stream = grpc.stream(f"{WATCH}Watch")
                stream.send(create_request={"key": b"told"})
                assert (await stream.receive()).created
                streams.append(stream)

            async def notify_all(number: int) -> None:
                await writer.call(f"{KV}Put", key=b"told", value=b"v" * 100)
                for stream in streams:
                    assert (await stream.receive()).events

            yield [Call("notify watchers, per watcher", notify_all, 3, size)]


def _putter(grpc: Grpc) -> Callable[[int], Awaitable[object]]:
    def put(number: int) -> Awaitable[object]:
        return grpc.call(f"{KV}Put", key=b"k%03d" % (number % 1000), value=b"v" * 100)

    return put


async def leases(port: int, sizes: tuple[int, ...]) -> Sizes:
    """Leases that live."""
    async with connected(port) as grpc:
        made = 0
        for size in sizes:
            await do_all(grpc.call(f"{LEASE}LeaseGrant", TTL=3600) for _ in range(made, size))
            made = size

            async def once(number: int) -> None:
                lease = await grpc.call(f"{LEASE}LeaseGrant", TTL=3600)
                await grpc.call(f"{LEASE}LeaseRevoke", ID=lease.ID)

            def every(number: int) -> Awaitable[object]:
                return grpc.call(f"{LEASE}LeaseLeases")

            yield [
                Call("grant and revoke a lease", once),
                Call("list leases, per lease", every, 3, size),
            ]
