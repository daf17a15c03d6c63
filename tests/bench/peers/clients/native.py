"""Server against server: h2load sends the same load to every system."""

from __future__ import annotations

import base64
import json
import struct
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from functools import partial
from time import monotonic

from tests.bench.load import VALUE
from tests.bench.measure import WARM_SECONDS, Figures
from tests.bench.meter import METER
from tests.bench.peers.clients.plain_http import ask, status
from tests.bench.peers.clients.running import run
from tests.bench.peers.h2load import Load, h2load

INSTANCES = 20
CHANGES_PER_SECOND = 20
LONGER = 3
"""Opening hundreds of connections is part of the load, and must not dominate it."""
GET = b"\x0a\x03key"
PUT = GET + b"\x12\x80\x02" + VALUE


def lasting(seconds: float, *arguments: str) -> Load:
    """Run a load for some time."""
    return h2load("-D", f"{round(1000 * seconds)}ms", *arguments)


def metered(seconds: float, *arguments: str) -> Load:
    """Run the load that counts."""
    METER.start()
    load = lasting(seconds, *arguments)
    METER.stop(load.answers)
    return load


def revision(port: int) -> int:
    """Return the revision of the keyspace."""
    return int(status(port)["header"]["revision"])


async def grpc(call: str, connections: int, streams: int, port: int, seconds: float) -> Figures:
    """Put or get one key over etcd's API."""
    method, message = ("Put", PUT) if call == "put" else ("Range", GET)
    stored = {"key": base64.b64encode(b"key").decode(), "value": base64.b64encode(VALUE).decode()}
    ask(port, "POST", "/v3/kv/put", stored)
    with tempfile.NamedTemporaryFile() as body:
        body.write(struct.pack("!BL", 0, len(message)) + message)
        body.flush()
        arguments = (
            *("-c", str(connections), "-m", str(streams), "-d", body.name),
            *("-H", "content-type: application/grpc", "-H", "te: trailers"),
            f"http://127.0.0.1:{port}/etcdserverpb.KV/{method}",
        )
        lasting(WARM_SECONDS, *arguments)
        # The log is ordered, so this put waits for those that the warm-up left in flight.
        ask(port, "POST", "/v3/kv/put", stored)
        before = revision(port)
        load = metered(seconds * (LONGER if connections > 100 else 1), *arguments)
    if call == "put":
        load.require_applied(revision(port) - before)
    else:
        load.require_size(len(PUT))
    return {"requests_per_s": load.rate}


Register = Callable[[int, int], object]
"""Registers the instance of a number with a port."""


def our_service(port: int) -> tuple[str, Register]:
    """Return the path that lists the healthy instances, and how to register one."""
    path = "/v1/services/orders/instances"
    session = json.loads(ask(port, "POST", "/v1/sessions", {"ttl_ms": 600_000}))["session"]

    def register(number: int, at: int) -> object:
        instance = {"session": session, "instance": f"i{number}", "address": "10.0.0.5", "port": at}
        return ask(port, "POST", path, instance)

    return path, register


def consul_service(port: int) -> tuple[str, Register]:
    """Return the same for Consul."""

    def register(number: int, at: int) -> object:
        instance = {"Name": "orders", "ID": f"i{number}", "Address": "10.0.0.5", "Port": at}
        return ask(port, "PUT", "/v1/agent/service/register", instance)

    return "/v1/health/service/orders?passing", register


@contextmanager
def changing(register: Register, listing: Callable[[], bytes]) -> Iterator[None]:
    """Move one instance after another to a new port, and check that the last move is listed."""
    ended = threading.Event()

    def change() -> int:
        began, changes = monotonic(), 0
        while not ended.wait(began + changes / CHANGES_PER_SECOND - monotonic()):
            changes += 1
            register(changes % INSTANCES, 20_000 + changes)
        return changes

    with ThreadPoolExecutor(1) as thread:
        changed = thread.submit(change)
        try:
            yield
        finally:
            ended.set()
    assert b"%d" % (20_000 + changed.result()) in listing(), "the last change is not listed"


async def discovery(
    system: str, connections: int, changes: bool, port: int, seconds: float
) -> Figures:
    """List the healthy instances of a service, without `If-None-Match`."""
    path, register = (our_service if system == "ours" else consul_service)(port)
    for number in range(INSTANCES):
        register(number, 10_000 + number)
    listing = partial(ask, port, "GET", path)
    full = listing()
    assert all(b'"i%d"' % number in full for number in range(INSTANCES)), full
    arguments = ("--h1", "-c", str(connections), f"http://127.0.0.1:{port}{path}")
    lasting(WARM_SECONDS, *arguments)
    with changing(register, listing) if changes else nullcontext():
        load = metered(seconds, *arguments)
    load.require_size(len(full))
    return {"requests_per_s": load.rate}


MEASURED = {
    f"grpc_{call}_{connections}x{streams}/{system}": partial(grpc, call, connections, streams)
    for system in ("ours", "etcd")
    for call in ("put", "get")
    for connections, streams in ((1, 1), (10, 10), (200, 1))
} | {
    f"discovery{suffix}_c{connections}/{system}": partial(
        discovery, system, connections, bool(suffix)
    )
    for system in ("ours", "consul")
    for suffix in ("", "_changing")
    for connections in (1, 50)
}

if __name__ == "__main__":
    run(MEASURED, sys.argv[1:])
