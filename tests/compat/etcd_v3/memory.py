"""A connection without a network, over a node that only records."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import hpack

from coordinator.api.admission.connection_slots import ConnectionSlots
from coordinator.api.admission.large_changes import LargeChangeBudget
from coordinator.api.admission.partial_requests import PartialRequests
from coordinator.api.admission.quotas import Quotas
from coordinator.api.admission.settings import Limits
from coordinator.api.dispatch import Dispatcher
from coordinator.api.login.caller import Caller
from coordinator.compat.etcd_v3.call_metrics import ClientBytes
from coordinator.compat.etcd_v3.http2.connection import Http2Connection
from coordinator.compat.etcd_v3.server import http2, services
from coordinator.net.grpc import frames
from coordinator.node.traffic import Traffic
from coordinator.operations import auth, cluster, keyspace
from coordinator.server.reauthorizer import Reauthorizer
from coordinator.state.machine.requests import Outcome
from coordinator_sdk.protocol.kv import PutResult


class MemoryNode:
    """Takes proposals; `settle` applies them all."""

    cluster_id, member_id, term, revision = 1 << 62, 1 << 61, 3, 100

    def __init__(self) -> None:
        self.machine = SimpleNamespace(auth=SimpleNamespace(enabled=False, revision=1))
        self.on_tick: list[Callable[[], None]] = []
        self.on_machine: list[Callable[[], None]] = []
        self.traffic = Traffic()
        self.on_refusal: list[Any] = []
        self.refusal = None
        self.config = SimpleNamespace(election_timeout=1000, data_dir="/nonexistent", dns_zones=())
        self.cluster = SimpleNamespace(
            leader_watch=SimpleNamespace(on_lost=[], on_found=[], leaderless_ms=0)
        )
        self.hub = SimpleNamespace(is_lagging=False, revision=100, remove=lambda sink: None)
        self.shares = SimpleNamespace(allowance=lambda in_flight: 1 << 30)
        self.proposed: list[Callable[[Outcome], None]] = []
        self.work: list[Callable[[], None]] = []

    def propose(self, body: Any, *, done: Callable[[Outcome], None], **who: Any) -> None:
        """Take a proposal."""
        self.proposed.append(done)

    def read(self, done: Callable[[Any], None], **how: Any) -> None:
        """Refuse every read."""
        done(RuntimeError("nothing is read here"))

    def soon(self, work: Callable[[], None]) -> None:
        """Take what is to be done at the end of the turn."""
        self.work.append(work)

    def settle(self) -> None:
        """Apply what was proposed, and end the turn."""
        proposed, self.proposed = self.proposed, []
        for done in proposed:
            done(Outcome(101, PutResult(101)))
        work, self.work = self.work, []
        for one in work:
            one()


class MemoryTransport:
    """Keeps what is written."""

    def __init__(self) -> None:
        self.written = bytearray()
        self.is_closed = False

    def write(self, data: bytes) -> None:
        """Record the data."""
        self.written += data

    def close(self) -> None:
        """Record the close."""
        self.is_closed = True

    abort = close

    def can_write_eof(self) -> bool:
        """It cannot be half closed."""
        return False

    def set_write_buffer_limits(self, high: int = 0) -> None:
        """Nothing is buffered."""

    def get_extra_info(self, name: str) -> Any:
        """Return the client's address."""
        return ("127.0.0.1", 1)

    def get_write_buffer_size(self) -> int:
        """Nothing waits."""
        return 0

    def frames(self) -> list[tuple[int, int, int, bytes]]:
        """Take what was written, frame by frame: kind, flags, stream, payload."""
        found, data, at = [], bytes(self.written), 0
        self.written.clear()
        while at < len(data):
            end = at + 9 + int.from_bytes(data[at : at + 3], "big")
            stream = int.from_bytes(data[at + 5 : at + 9], "big")
            found.append((data[at + 3], data[at + 4], stream, data[at + 9 : end]))
            at = end
        assert at == len(data), "frames are written whole"
        return found


class Memory:
    """A greeted connection. Must be made while an event loop runs, and closed."""

    def __init__(self, limits: Limits | None = None, *, greets: bool = True) -> None:
        self.node = MemoryNode()
        self.transport = MemoryTransport()
        self.encoder = hpack.Encoder()
        limits = limits or Limits()
        node: Any = self.node
        quotas = Quotas(node, limits)
        slot = ConnectionSlots(limits, quotas).admit("127.0.0.1", self.transport)
        assert slot is not None
        identity: Any = SimpleNamespace(
            identify=lambda token, origin, tls: Caller(origin=origin),
            generation=(0, 0, 0),
            credentials=SimpleNamespace(keys=None),
        )
        budget = LargeChangeBudget(limits.large_change_bytes)
        status: Any = None
        operations = (
            keyspace.operations(limits),
            cluster.operations(status),
            auth.operations(identity),
        )
        serving: Any = SimpleNamespace(
            node=self.node,
            limits=limits,
            leader_wait=SimpleNamespace(is_needed=False),
            quotas=quotas,
            authenticator=identity,
            large_change_budget=budget,
            partial_requests=PartialRequests(limits.unfinished_bytes, budget),
            dispatcher=Dispatcher(node, operations, limits),
            reauthorizer=Reauthorizer(identity, tuple),
        )
        backups: Any = None
        calls = services(serving, backups)
        created = http2(serving, calls, ClientBytes())(set(), ("127.0.0.1", 4000), slot)
        assert isinstance(created, Http2Connection)
        self.connection = created
        created.connection_made(self.transport)  # type: ignore[arg-type]
        if greets:
            created.data_received(frames.PREFACE + frames.settings_frame({}))
            created.data_received(frames.window_update(0, 1 << 30))
            self.transport.frames()

    def headers(self, path: str) -> bytes:
        """Encode the headers of a call."""
        encoded: bytes = self.encoder.encode(
            [
                (":method", "POST"),
                (":scheme", "http"),
                (":path", path),
                ("content-type", "application/grpc"),
            ]
        )
        return encoded

    def close(self) -> None:
        """Cancel the timers."""
        self.connection.connection_lost(None)


def in_a_loop(work: Callable[[], None]) -> None:
    """Run plain code while an event loop runs."""

    async def run() -> None:
        work()

    asyncio.run(run())
