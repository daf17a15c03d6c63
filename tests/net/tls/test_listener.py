"""A real TLS listener: which connections it accepts, and how it rejects the others."""

from __future__ import annotations

import asyncio
import itertools
import select
import socket
import ssl
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest
import uvloop

from coordinator.net import listener
from coordinator.net.listener import HANDSHAKES_PER_TURN, OVERDUE_SECONDS, SLOW_TURN_SECONDS
from coordinator_sdk import TLS
from coordinator_sdk._connection.endpoints import parse_endpoint
from coordinator_sdk._connection.tls import TlsContexts
from tests.net.tls.listening import ListeningPort, listening
from tests.support.waiting import until


@pytest.fixture(params=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Callable[[Awaitable[None]], None]:
    """Run a coroutine on each kind of loop."""
    factory = uvloop.new_event_loop if request.param == "uvloop" else None

    def run(coroutine: Any) -> None:
        with asyncio.Runner(loop_factory=factory) as runner:
            runner.run(coroutine)

    return run


Run = Callable[[Any], None]


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, text: bytes) -> None:
    writer.write(text)
    assert await reader.readexactly(len(text)) == text


@pytest.mark.medium
def test_clients_with_a_certificate_are_served(run: Run, tmp_path: Path) -> None:
    """Many clients with a certificate are served at once, and all their data arrives."""

    async def scene() -> None:
        async with listening(tmp_path) as one:
            context = one.context()
            found = await asyncio.gather(*(one.dial(context) for _ in range(10)))
            for number, (reader, writer) in enumerate(found):
                await echo(reader, writer, bytes([number]) * 200_000)
                writer.close()
            assert len(one.made) == 10
            assert one.warnings == []

    run(scene())


def test_a_plaintext_client_gets_a_plaintext_error(run: Run, tmp_path: Path) -> None:
    """A client without TLS gets the plaintext response, and never reaches the application."""

    async def scene() -> None:
        async with listening(tmp_path) as one:
            reader, writer = await one.dial(None)
            writer.write(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n" + b"x" * 5000)
            assert await reader.read() == b"plain answer"
            writer.close()
            assert one.warnings == ["a connection from 127.0.0.1 was rejected: does not speak TLS"]
            assert one.made == []

    run(scene())


def test_a_rejected_certificate_gets_the_reason(run: Run, tmp_path: Path) -> None:
    """A client certificate on the peer port gets the reason, and never reaches the application."""

    async def scene() -> None:
        async with listening(tmp_path, "peer") as one:
            reader, writer = await one.dial(one.context())
            assert (await reader.read()).startswith(b"refused: the certificate of CN=alice is no")
            writer.close()
            assert one.made == []
            assert "CN=alice" in one.warnings[0]

    run(scene())


@pytest.mark.medium
def test_failed_handshakes_never_reach_the_application(run: Run, tmp_path: Path) -> None:
    """A missing certificate or garbage instead of TLS creates no connection, and affects no
    other."""

    async def scene() -> None:
        async with listening(tmp_path) as one:
            naked = ssl.create_default_context(cafile=one.authority.file)
            naked.maximum_version = ssl.TLSVersion.TLSv1_2
            with pytest.raises((ssl.SSLError, ConnectionError)):
                await one.dial(naked)
            reader, writer = await one.dial(None)
            writer.write(b"\x16\x03\x01\x00\x05hello")
            await reader.read()
            writer.close()
            _, gone = await one.dial(None)
            gone.close()
            reader, writer = await one.dial(one.context())
            await echo(reader, writer, b"still here")
            writer.close()
            assert len(one.made) == 1
            assert all("TLS handshake failed" in line for line in one.warnings)
            assert len(one.warnings) == 2

    run(scene())


@pytest.mark.medium
def test_a_certificate_reload_keeps_open_connections(run: Run, tmp_path: Path) -> None:
    """After a reload the next connection gets the new certificate, and open ones continue."""

    async def scene() -> None:
        async with listening(tmp_path) as one:
            context = one.context()
            reader, writer = await one.dial(context)
            one.authority.issue("another", file="server")
            one.credentials.refresh()
            assert one.credentials.reloads == 1
            await echo(reader, writer, b"goes on")
            second = await one.dial(context)
            shown = second[1].get_extra_info("ssl_object").getpeercert()
            assert shown["subject"] == ((("commonName", "another"),),)
            await echo(*second, b"as well")
            await echo(reader, writer, b"still")
            second[1].close()
            writer.close()

    run(scene())


def test_a_stalled_handshake_times_out(run: Run, tmp_path: Path) -> None:
    """A client that sends nothing, or stops during the handshake, is closed at the timeout."""

    async def scene() -> None:
        async with listening(tmp_path, handshake_s=0.05) as one:
            silent, first = await one.dial(None)
            halting, second = await one.dial(None)
            second.write(b"\x16\x03\x01\x02\x00")
            assert await silent.read() == b""
            assert await halting.read() == b""
            first.close()
            second.close()
            assert len(one.warnings) == 2

    run(scene())


def test_the_oldest_silent_connection_is_evicted(run: Run, tmp_path: Path) -> None:
    """With too many silent connections, the oldest is closed to admit a new one."""

    async def scene() -> None:
        async with listening(tmp_path, pending_max=2) as one:
            silent = [await one.dial(None) for _ in range(2)]
            reader, writer = await one.dial(one.context())
            await echo(reader, writer, b"came in")
            assert await silent[0][0].read() == b""
            assert one.warnings == [
                "a connection from 127.0.0.1 was rejected: too many pending handshakes"
            ]
            one.listener.close()
            assert await silent[1][0].read() == b""
            for _, two in [*silent, (reader, writer)]:
                two.close()

    run(scene())


def greeted(one: ListeningPort, count: int, context=None) -> list[socket.socket]:
    """Connect clients and send their first TLS message, before the listener's loop runs again."""
    clients, context = [], context or one.context()
    for _ in range(count):
        outgoing = ssl.MemoryBIO()
        with pytest.raises(ssl.SSLWantReadError):
            context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
        clients.append(socket.create_connection(("127.0.0.1", one.port)))
        clients[-1].sendall(outgoing.read())
    return clients


@pytest.mark.medium
def test_a_burst_of_handshakes_is_spread_over_turns_of_the_loop(tmp_path: Path, run) -> None:
    """Other work runs between a few handshakes at a time, and no waiting client is evicted."""

    async def scene() -> None:
        async with listening(tmp_path, pending_max=200) as one:
            clients, answered = greeted(one, 150), [0]
            while answered[-1] < len(clients):
                await asyncio.sleep(0)
                answered.append(len(select.select(clients, [], [], 0)[0]))
            steps = [after - before for before, after in itertools.pairwise(answered)]
            # A loop may run its ready callbacks twice between two steps of a task.
            assert max(steps) <= 2 * HANDSHAKES_PER_TURN
            assert one.warnings == []
            for client in clients:
                client.close()

    run(scene())


@pytest.mark.medium
def test_a_client_that_has_left_costs_no_handshake(tmp_path: Path, run) -> None:
    """Its first message is still there to be read, but OpenSSL never sees it."""

    async def scene() -> None:
        async with listening(tmp_path) as one:
            hellos: list[str | None] = []
            one.credentials.server.sni_callback = lambda _, name, __: hellos.append(name)
            for client in greeted(one, 20):
                client.close()
            reader, writer = await one.dial(one.context())
            await echo(reader, writer, b"still here")
            writer.close()
            assert (hellos, one.warnings) == ([None], [])

    run(scene())


def hold_turns(one: ListeningPort) -> asyncio.Queue[Callable[[], None]]:
    """Return a queue of the listener's turns, which then run only when the test calls them."""
    turns, start = asyncio.Queue[Callable[[], None]](), one.listener._start_handshakes
    one.listener._start_handshakes = lambda *args: turns.put_nowait(partial(start, *args))
    return turns


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """The clock of the listener's turns, which a test sets; all its time is processor time."""
    monotonic = Mock(return_value=0.0)
    monkeypatch.setattr(listener, "time", Mock(monotonic=monotonic, thread_time=monotonic))
    return monotonic


QUICK, SLOW = SLOW_TURN_SECONDS / 2, SLOW_TURN_SECONDS * 2
WARM_UP = [QUICK] * 15


@pytest.mark.parametrize(
    ("turns_before", "seconds", "expected"),
    [
        pytest.param([], QUICK, [1, 0, 1, 0, 1, 1], id="a burst begins slowly"),
        pytest.param(WARM_UP, QUICK, [HANDSHAKES_PER_TURN] * 3, id="quick turns"),
        pytest.param(WARM_UP, SLOW, [0, 0, 0, 1] * 3, id="slow turns"),
        pytest.param([*WARM_UP, SLOW], QUICK, [0, 0, 1, 1, 0, 1], id="after one slow turn"),
        pytest.param([SLOW, *WARM_UP], QUICK, [HANDSHAKES_PER_TURN] * 3, id="long after it"),
    ],
)
def test_slow_turns_start_fewer_handshakes(tmp_path, run, clock, turns_before, seconds, expected):
    """Each row has the durations of the turns, and how many handshakes the last ones start."""

    async def scene() -> None:
        async with listening(tmp_path, pending_max=200) as one:
            turns, clients, started = hold_turns(one), greeted(one, 50), []
            await until(lambda: len(one.listener._queue) == len(clients))
            with patch.object(listener._PendingConnection, "start_handshake") as start:
                for duration in turns_before + [seconds] * len(expected):
                    turn = await turns.get()
                    clock.return_value += duration
                    start.reset_mock()
                    turn()
                    started.append(start.call_count)
            assert started[len(turns_before) :] == expected
            for client in clients:
                client.close()

    run(scene())


def test_a_starved_member_does_not_use_a_burst_of_processor_time(tmp_path, run, clock) -> None:
    """Its turns are quick during the burst, but its CPU limit stops it afterwards."""
    listener.time.thread_time = lambda: 0.0

    async def scene() -> None:
        async with listening(tmp_path, pending_max=200) as one:
            turns, clients, queued = hold_turns(one), greeted(one, 30), []
            await until(lambda: len(one.listener._queue) == len(clients))
            loop = one.listener._loop = Mock(wraps=one.listener._loop)
            loop.call_later = Mock(side_effect=lambda _, turn: turn())
            for duration in [SLOW, *[0] * 12, *WARM_UP, *[0] * 15]:
                turn = await turns.get()
                clock.return_value += duration
                turn()
                queued.append(len(one.listener._queue))
                if len(queued) == 13:
                    assert (queued[-1], loop.call_later.call_count) == (26, 13)
                elif not queued[-1]:
                    break
            assert queued[-1] == 0
            for client in clients:
                client.close()

    run(scene())


def test_clients_that_arrive_one_by_one_are_paced_too(tmp_path: Path, run, clock) -> None:
    """An empty queue does not renew the allowance, but an idle listener delays nobody."""

    async def scene() -> None:
        async with listening(tmp_path) as one:
            turns, clients, queued = hold_turns(one), [], []
            for has_arrival in (True, True, False, False, False, False, False, False, True):
                if has_arrival:
                    clients += greeted(one, 1)
                    await until(lambda: one.listener._queue)
                turn = await turns.get()
                clock.return_value += SLOW
                turn()
                await asyncio.sleep(0)
                queued.append(len(one.listener._queue))
            assert queued == [0, 1, 1, 0, 0, 0, 0, 0, 0]
            for client in clients:
                client.close()

    run(scene())


@pytest.mark.parametrize(("waited", "first"), [(0, 0), (OVERDUE_SECONDS + 1, -1)])
def test_a_long_queue_is_served_newest_first(tmp_path: Path, run, waited: float, first: int):
    """The newest client arrives while others wait, and the oldest may be about to give up."""

    async def scene() -> None:
        async with listening(tmp_path, pending_max=200) as one:
            turns = hold_turns(one)
            clients = greeted(one, 1)
            await until(lambda: len(one.listener._queue) == 1)
            clients += greeted(one, 8)
            await until(lambda: len(one.listener._queue) == 9)
            clients += greeted(one, 1)
            await until(lambda: len(one.listener._queue) == 10)
            for pending in one.listener._queue:
                pending.accepted_at = asyncio.get_running_loop().time() - waited
            (await turns.get())()
            ends = [clients[0], clients[-1]]
            await until(lambda: select.select(ends, [], [], 0)[0])
            assert select.select(ends, [], [], 0)[0] == [ends[first]]
            for client in clients:
                client.close()

    run(scene())


@pytest.mark.parametrize("pending_max", [100, 10])
def test_a_client_without_a_member_overtakes_waiting_standbys(tmp_path, run, pending_max) -> None:
    """If there is no room for it, a standby gives way."""

    async def scene() -> None:
        async with listening(tmp_path, pending_max=pending_max) as one:
            turns = hold_turns(one)
            contexts = TlsContexts(TLS(ca=one.authority.file)).for_standbys
            standbys = greeted(one, 10, contexts.context(parse_endpoint("https://localhost")))
            await until(lambda: len(one.listener._standbys) == 10)
            clients = [*standbys, *greeted(one, 1)]
            await until(lambda: one.listener._queue)
            watched, waiting = [standbys[0], clients[-1]], len(one.listener._standbys)
            (await turns.get())()
            await until(lambda: select.select(watched, [], [], 0)[0] == watched[1:])
            while len(one.listener._standbys) == waiting:
                (await turns.get())()
            await until(lambda: select.select(watched, [], [], 0)[0] == watched)
            assert one.warnings == []
            for client in clients:
                client.close()

    run(scene())
