"""``python -m tests.bench.cpu``: where a request spends its time, for tests/bench/RESULTS.md.

Drives one connection of a member in this process, without a network, and counts in its thread:
CPU time, the best of many short runs, which others on the machine disturb least; and the calls
and byte codes of Python, which nothing disturbs.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import sys
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from functools import cache, partial
from pathlib import Path
from typing import Any, cast

import hpack
import uvloop
from msgspec import Struct
from websockets.speedups import apply_mask  # type: ignore[import-not-found,unused-ignore]

from coordinator.all_domains import apis
from coordinator.api.grants import NewGrants
from coordinator.api.login.caller import Caller
from coordinator.net.grpc import frames
from coordinator.net.grpc.classes import METHODS
from coordinator.server.websocket.connection import WebSocketConnection
from coordinator.storage import wal
from coordinator.wire.command import FORMAT, Envelope
from coordinator.wire.raft import Entry
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish, TopicSubscribe
from coordinator_sdk.testing import free_port
from tests.support.formats import new_machine
from tests.support.member import Running, running

PAGE = Path(__file__).resolve().with_name("RESULTS.md")
BEGIN = "<!-- cpu: written by `python -m tests.bench.cpu` -->"
END = "<!-- end of cpu -->"
CLIENT = 77
SESSION = 78
KEYS = 6400
RUNS = 200
TRACED_RUNS = 51
"""Of two frames each. The median counts, as timers and the state database add to some runs."""
PUTS = 256
"""Requests of one run."""
OWNERS = 10
"""Who want the same lock."""
KV = "/etcdserverpb.KV/"


def put(number: int) -> Put:
    """Give the put of a request: 256 bytes, to a key that is written again and again."""
    return Put(b"key%d" % (number % KEYS), b"v" * 256)


class _Transport:
    """Takes what a connection writes."""

    def __init__(self) -> None:
        self.frames = 0

    def __getattr__(self, name: str) -> Any:
        return lambda *_, **__: False

    def get_extra_info(self, name: str) -> Any:
        return ("127.0.0.1", 4000)

    def get_write_buffer_size(self) -> int:
        return 0

    def write(self, data: bytes) -> None:
        self.frames += 1

    writelines = write


class _Client:
    """A client whose frames come from memory."""

    connection: Any

    def __init__(self, serving: Any) -> None:
        self.transport = _Transport()
        self.slot = serving.connection_slots.admit("127.0.0.1", self.transport)
        self.next = 1

    def frame(self, requests: int) -> bytes:
        """Give the frame of so many requests."""
        raise NotImplementedError

    def is_busy(self) -> bool:
        """Return whether requests are unanswered; a frame may be answered in several parts."""
        return False

    async def ask(self, frames: list[bytes]) -> None:
        """Send frames, each after the answer to the one before."""
        for frame in frames:
            wanted = self.transport.frames + 1
            self.connection.data_received(frame)
            while self.transport.frames < wanted or self.is_busy():  # noqa: ASYNC110 - no event
                await asyncio.sleep(0)


class _WebSocketClient(_Client):
    """Sends requests over a WebSocket: puts, if nothing else is said."""

    def __init__(self, serving: Any) -> None:
        super().__init__(serving)
        self.connection = one = WebSocketConnection(serving, ("127.0.0.1", 4000), self.slot)
        one.connection_made(cast("asyncio.BaseTransport", self.transport))
        one.codec, one._decode = MSGPACK, serving.decoders[MSGPACK.name].decode_timed
        one._first_byte, one._message_max = 0x82, serving.limits.message_bytes
        one._is_open = one.is_greeted = True
        one.caller = Caller(origin="127.0.0.1:4000", client=CLIENT)
        one.grants = NewGrants(one)

    def is_busy(self) -> bool:
        """Return whether requests are unanswered."""
        return bool(self.connection.in_flight)

    def request(self, number: int) -> Struct:
        """Give a request."""
        return put(number)

    def frame(self, requests: int) -> bytes:
        """Give a masked frame of so many requests."""
        first, self.next = self.next, self.next + requests
        numbers = range(first, self.next)
        asked = [(number, self.request(number)) for number in numbers]
        body = MSGPACK.encode_requests(first, asked)
        head = bytes((0x82, 0xFE)) + len(body).to_bytes(2, "big") + b"mask"
        return head + apply_mask(body, b"mask")


class _Publisher(_WebSocketClient):
    """Publishes messages to a topic that another client subscribes to."""

    def __init__(self, serving: Any) -> None:
        super().__init__(serving)
        self.reader = _Subscriber(serving)
        self.reader.connection.data_received(self.reader.frame(1))

    def request(self, number: int) -> Struct:
        """Give a message."""
        return TopicPublish("default", "bench", b"v" * 64)


class _Subscriber(_WebSocketClient):
    """Gets the messages."""

    def request(self, number: int) -> Struct:
        """Give the subscription."""
        return TopicSubscribe("default", "bench")


class _Locker(_WebSocketClient):
    """Takes a lock and gives it back, in turns."""

    def __init__(self, serving: Any) -> None:
        super().__init__(serving)
        self.revision = self.token = 0

    def request(self, number: int) -> Struct:
        """Give the next request; each of them makes the revision that follows."""
        self.revision = max(self.revision, self.connection.node.revision) + 1
        place = "default", "bench", SESSION, "me"
        if self.token:
            token, self.token = self.token, 0
            return LockRelease(*place, token)
        self.token = self.revision
        return LockAcquire(*place, follow=True)


class _Queue(_WebSocketClient):
    """Has a lock go from one to the next of ten owners, each of whom then queues again."""

    def __init__(self, serving: Any) -> None:
        super().__init__(serving)
        self.revision = self.token = self.joined = 0
        self.is_held = False

    def request(self, number: int) -> Struct:
        """Give the next request; each of them makes the revision that follows."""
        self.revision = max(self.revision, self.connection.node.revision) + 1
        place = "default", "queue", SESSION
        if self.is_held and self.joined >= OWNERS:
            self.is_held = False
            token, self.token = self.token, self.revision
            return LockRelease(*place, f"owner {self.joined % OWNERS}", token)
        if not self.joined:
            self.token = self.revision
        self.joined += 1
        self.is_held = self.joined >= OWNERS
        return LockAcquire(*place, f"owner {(self.joined - 1) % OWNERS}", follow=True)


class _GrpcClient(_Client):
    """Makes gRPC calls, one at a time.

    Args:
        path: The method.
        serving: What the connections of the member share.
    """

    def __init__(self, path: str, serving: Any) -> None:
        super().__init__(serving)
        self.request = METHODS[path].request
        self.encoder = hpack.Encoder()
        self.head = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", "127.0.0.1:2379"),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ]
        self.connection = serving.http2(set(), ("127.0.0.1", 4000), self.slot)
        self.connection.connection_made(self.transport)
        self.connection.data_received(frames.PREFACE + frames.settings_frame({}))
        self.connection.data_received(frames.window_update(0, 1 << 30))

    def frame(self, requests: int) -> bytes:
        """Give the frames of one call: for a key that is there, with a value if it is a put."""
        assert requests == 1
        stream, self.next = self.next, self.next + 2
        asked = put(stream // 2)
        message = self.request(key=asked.key)
        if hasattr(message, "value"):
            message.value = asked.value
        data = message.SerializeToString()
        block = self.encoder.encode(self.head)
        return frames.frame(frames.HEADERS, frames.END_HEADERS, stream, block) + frames.frame(
            frames.DATA, frames.END_STREAM, stream, b"\0" + len(data).to_bytes(4, "big") + data
        )


@cache
def _package_of(path: str) -> str:
    return Path(path).parent.name


class _Tracer:
    """Counts calls and byte codes by the package they are in, over a number of requests."""

    def __init__(self, requests: int) -> None:
        self.requests = requests
        self.calls = 0
        self.codes: Counter[str] = Counter()

    def __call__(self, frame: Any, event: str, _: Any) -> Any:
        path = frame.f_code.co_filename
        if "coordinator" not in path:
            return None
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        if event == "call":
            self.calls += 1
        elif event == "opcode":
            self.codes[_package_of(path)] += 1
        return self


async def of_member(
    requests: int, make_client: Callable[[Any], _Client] = _WebSocketClient, members: int = 1
) -> tuple[float, _Tracer]:
    """Measure a member that gets frames of so many requests: microseconds of one, and its codes.

    With more members, which share this thread, it is what all of them do for a request.
    """
    async with _started(members) as started:
        member = next(each for each in started if each.node.replica.is_leader)

        async def ask(client: _Client, frames: list[bytes]) -> None:
            await client.ask(frames)
            while any(  # noqa: ASYNC110 - followers hear of the last commit after a while
                each.node.revision < member.node.revision for each in started
            ):
                await asyncio.sleep(0.001)

        await member.node.execute(ClientRegister(CLIENT))
        await member.node.execute(SessionOpen(60_000, SESSION))
        writer = _WebSocketClient(member.serving)
        await ask(writer, [writer.frame(64) for _ in range(2 * KEYS // 64)])
        client = make_client(member.serving)
        client.next = writer.next  # A request that comes twice is refused.
        await ask(client, [client.frame(requests) for _ in range(PUTS // requests)])
        gc.collect()
        gc.freeze()
        best = float("inf")
        for _ in range(RUNS):
            batch = [client.frame(requests) for _ in range(PUTS // requests)]
            began = time.thread_time()
            await ask(client, batch)
            best = min(best, time.thread_time() - began)
        tracers = [_Tracer(2 * requests) for _ in range(TRACED_RUNS)]
        for tracer in tracers:
            batch = [client.frame(requests), client.frame(requests)]
            sys.settrace(tracer)
            await ask(client, batch)
            sys.settrace(None)
        tracers.sort(key=lambda tracer: tracer.codes.total())
        return best / PUTS * 1e6, tracers[TRACED_RUNS // 2]


@contextlib.asynccontextmanager
async def _started(members: int) -> AsyncIterator[list[Running]]:
    """Run the members of a cluster on a disk that costs nothing, and without their ticks."""
    urls = [f"http://127.0.0.1:{free_port()}" for _ in range(members)]
    together = ",".join(f"m{number}={url}" for number, url in enumerate(urls))
    with tempfile.TemporaryDirectory(dir=shared_memory()) as folder:
        async with contextlib.AsyncExitStack() as stack:
            starting = [
                running(
                    Path(folder) / f"m{number}",
                    domains=apis(),
                    name=f"m{number}",
                    initial_cluster=together,
                    listen_peer_urls=(url,),
                    initial_advertise_peer_urls=(url,),
                )
                for number, url in enumerate(urls)
            ]
            started = await asyncio.gather(*map(stack.enter_async_context, starting))
            await asyncio.sleep(0.2)
            for each in started:
                ticker = each.node._loop._ticker
                assert ticker is not None
                ticker.cancel()  # Ticks belong to no put.
                # A stopping leader may choose a stopped successor, and only ticks end that wait.
                stack.callback(each.node._loop.start)
            yield started


def of_machine() -> tuple[float, _Tracer]:
    """Measure the state machine alone."""
    machine = new_machine()

    def entry(body: Any, client: int = 0, sequence: int = 0) -> Entry:
        floor = sequence // 64 * 64
        envelope = Envelope(FORMAT, client, sequence, floor, "", "", "", "", 1, body)
        return Entry(1, index, data=machine.codec.encode(envelope))

    index = 2
    machine.apply(entry(ClientRegister(CLIENT)))
    best, tracer = float("inf"), _Tracer(PUTS)
    runs = 2 * KEYS // PUTS + RUNS
    for run in range(runs):
        entries = []
        for _ in range(PUTS):
            index += 1
            entries.append(entry(put(index), CLIENT, index))
        if run == runs - 1:
            sys.settrace(tracer)
        started = time.thread_time()
        for each in entries:
            machine.apply(each)
        best = min(best, time.thread_time() - started)
        sys.settrace(None)
        machine.changes.versions.clear()
    return best / PUTS * 1e6, tracer


def shared_memory() -> str | None:
    """Give a folder whose disk costs nothing, if there is one."""
    return "/dev/shm" if os.path.isdir("/dev/shm") else None


def line(title: str, measured: tuple[float, _Tracer]) -> str:
    """Give a line of the table."""
    cpu_us, tracer = measured
    total = sum(tracer.codes.values())
    packages = ", ".join(
        f"{package} {count / total:.0%}" for package, count in tracer.codes.most_common(7)
    )
    calls, codes = tracer.calls / tracer.requests, total / tracer.requests
    return f"| {title} | {cpu_us:.1f} µs | {calls:.0f} | {codes:,.0f} | {packages} |"


WORKLOADS: dict[str, Callable[[], tuple[float, _Tracer]]] = {
    "unbatched put": lambda: uvloop.run(of_member(1)),
    "put in a batch of 64": lambda: uvloop.run(of_member(64)),
    "put in a batch of 64, total for three members": lambda: uvloop.run(of_member(64, members=3)),
    "publish in a batch of 64, one subscriber": lambda: uvloop.run(of_member(64, _Publisher)),
    "unbatched lock acquire or release": lambda: uvloop.run(of_member(1, _Locker)),
    "lock hand-over or enqueue, 10 contenders": lambda: uvloop.run(of_member(1, _Queue)),
    "put over gRPC": lambda: uvloop.run(of_member(1, partial(_GrpcClient, f"{KV}Put"))),
    "get over gRPC": lambda: uvloop.run(of_member(1, partial(_GrpcClient, f"{KV}Range"))),
    "applying a put in the state machine": of_machine,
}


def be_steady() -> None:
    """Let neither garbage nor a busy disk decide what is counted here, and in which thread."""
    gc.set_threshold(50_000, 4, 500)
    wal.QUICK_SYNC_SECONDS = float("inf")  # type: ignore[misc]


def main() -> int:
    """Measure, and rewrite the part of the page."""
    be_steady()
    lines = [
        "| Request | CPU time | Calls | Instructions | Instructions by package |",
        "| --- | --- | --- | --- | --- |",
        *[line(title, measure()) for title, measure in WORKLOADS.items()],
    ]
    head, _, rest = PAGE.read_text().partition(BEGIN)
    _, _, tail = rest.partition(END)
    PAGE.write_text(head + "\n".join([BEGIN, "", *lines, "", END]) + tail)
    print("\n".join(lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
