"""The synchronous client."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import create_autospec, patch

import pytest

import coordinator_sdk
from coordinator_sdk import (
    ClientClosed,
    ConnectFailed,
    CoordinatorError,
    LockLost,
    NotHeld,
    WouldDeadlock,
    sync,
)
from coordinator_sdk._base.health import HealthCheck
from coordinator_sdk.protocol import locks
from tests.sdk.blocking.background import Background
from tests.sdk.server import FakeServer


@pytest.fixture
def server() -> Iterator[FakeServer]:
    """An endpoint of a model cluster."""
    with Background() as fake:
        yield fake


@pytest.fixture
def client(server: FakeServer) -> Iterator[sync.Client]:
    """A connected client."""
    with sync.Client(server.url) as connected:
        yield connected


def test_the_quick_start_works_without_await(client: sync.Client) -> None:
    """Services, locks, elections, topics and keys work with the same names, without await."""
    with client.services.register("orders", address="10.0.0.5", port=8080, ttl=10) as handle:
        assert [one.port for one in client.services.discover("orders")] == [8080]
        assert handle.state == "registered"
        assert (handle.gone.is_set(), handle.reason_gone) == (False, "")
    with client.locks.lock("nightly-report", timeout=5) as lock:
        assert lock.held
        assert lock.token > 0
        client.kv.put("reports/last", b"...", guard=lock)
        lock.check()
    with client.elections.lead("scheduler", value="x") as term:
        term.proclaim("y")
        assert term.value == b"y"
    client.topics.publish("orders.created", b'{"id": 1}')
    for message in client.topics.subscribe("orders.>", start="earliest"):
        assert message.payload == b'{"id": 1}'
        break
    found = client.kv.get("reports/last")
    assert found is not None
    assert found.value == b"..."
    assert client.revision > 1
    assert client.connected


def test_threads_have_health_checks(client: sync.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """A thread's lock is lost when its health check fails, and the end of ``with`` reports that."""
    # On a busy machine a thread may take longer than half of `every`.
    patient = property(lambda check: 60.0, lambda check, seconds: None)
    monkeypatch.setattr(HealthCheck, "timeout", patient, raising=False)
    is_well = [True]
    check: dict[str, Any] = {"check": lambda: bool(is_well), "every": 0.01, "failures": 1}
    with client.services.register("web", **check) as registration:
        assert registration.status == "passing"
    lock = client.locks.lock("l", **check)
    with pytest.raises(LockLost, match="it returned False"), lock:  # noqa: PT012 - raised by `with`
        is_well.clear()
        lock.lost.wait()


def test_watches_are_plain_iterators(client: sync.Client) -> None:
    """Watches are plain iterators and context managers."""
    with client.kv.watch(prefix="k") as watch:
        client.kv.put("k1")
        deleted = client.kv.delete("k1")
        assert [next(watch).is_put, next(watch).is_put] == [True, False]
        assert watch.next_revision == deleted.revision + 1
    assert watch.closed
    assert list(watch) == []


def test_leases_and_sessions_are_plain(client: sync.Client) -> None:
    """Leases and sessions are passed from one call to another as they are."""
    with client.leases.grant(5) as lease:
        client.kv.put("k", lease=lease)
        found = client.kv.get("k")
        assert found is not None
        assert found.lease == lease.id
    with (
        client.sessions.open(ttl=5) as session,
        client.locks.lock("l", session=session) as lock,
    ):
        assert lock.held
        assert session.state == "connected"
        assert not session.lost.is_set()


def test_a_thread_sees_the_loss_of_its_lock(server: FakeServer, client: sync.Client) -> None:
    """A thread sees the loss of its lock by `lost`, by `check`, and at the end of `with`."""

    def body() -> None:
        with client.locks.lock("l") as lock:
            assert not lost_within(lock, 0)
            take(server)
            assert lost_within(lock, 10)
            with pytest.raises(LockLost, match="because"):
                lock.check()

    with pytest.raises(LockLost, match="because"):
        body()


def lost_within(lock: sync.Lock, seconds: float) -> bool:
    """Whether a lock is lost within so many seconds."""
    return lock.lost.wait(seconds)


def take(server: FakeServer) -> None:
    """Take the lock from its holder, in the server's thread."""
    [socket] = server.connections

    async def force() -> None:
        server.cluster.apply(locks.LockForceRelease("default", "l", "because"))
        await server.send_pending()

    asyncio.run_coroutine_threadsafe(force(), socket.loop).result()


def test_an_error_of_the_body_is_kept(client: sync.Client) -> None:
    """An error of the body is never hidden by releasing the lock."""
    with pytest.raises(KeyError), client.locks.lock("l"):
        raise KeyError
    lock = client.locks.lock("l").acquire()
    lock.release()
    with pytest.raises(NotHeld):
        lock.release()


def test_a_thread_does_not_wait_for_itself(client: sync.Client) -> None:
    """A lock that an enclosing body holds is refused in its thread; another thread waits."""
    granted = threading.Event()

    def wait() -> None:
        with client.locks.lock("l"):
            granted.set()

    with client.locks.lock("l"):
        with pytest.raises(WouldDeadlock, match="by an enclosing block"), client.locks.lock("l"):
            pass
        other = threading.Thread(target=wait)
        other.start()
        assert not granted.is_set()
    assert granted.wait(20)
    other.join()


def test_a_mock_has_the_attributes() -> None:
    """A mock specced from a class has its attributes too, as `help` shows them."""
    lock = create_autospec(sync.Lock, instance=True)
    assert {"token", "lost", "held"} <= set(dir(lock))


@pytest.mark.medium
def test_threads_share_a_client(client: sync.Client) -> None:
    """Any number of threads may use one client at once."""

    def work(number: int) -> None:
        for _ in range(20):
            with client.locks.lock("l"):
                client.kv.put(f"k{number}")

    threads = [threading.Thread(target=work, args=[number]) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert client.kv.range(prefix="k").count == 8


def test_a_client_leaves_no_thread(server: FakeServer) -> None:
    """Closing joins the thread; a closed client says so; closing twice is fine."""
    before = threading.active_count()
    client = sync.Client(server.url).connect()
    assert threading.active_count() == before + 1
    client.close()
    client.close()
    assert threading.active_count() == before
    with pytest.raises(ClientClosed, match="closed"):
        client.kv.put("a")
    assert client.closed


def test_closing_fails_the_calls_of_waiting_threads(server: FakeServer) -> None:
    """Threads that wait while another one closes the client get an SDK error."""
    client = sync.Client(server.url).connect()
    client.locks.lock("l", owner="first").acquire()
    raised: list[BaseException] = []

    def wait(work: Callable[[], Any]) -> None:
        try:
            work()
        except BaseException as error:
            raised.append(error)

    watch = client.kv.watch(prefix="k").open()
    works = [client.locks.lock("l").acquire, lambda: next(watch), client.locks.lock("l").lost.wait]
    threads = [threading.Thread(target=wait, args=[work]) for work in works]
    for thread in threads:
        thread.start()
    inside: Any = client
    while len(inside._portal.background().jobs) < len(works):
        pass
    client.close()
    for thread in threads:
        thread.join()
    assert [isinstance(error, CoordinatorError) for error in raised] == [True] * 3


@pytest.mark.medium
def test_a_failed_connect_leaves_no_thread(unused_tcp_port: int) -> None:
    """With the server down the error names the URL, and no thread is left."""
    before = threading.active_count()
    url = f"http://127.0.0.1:{unused_tcp_port}"
    with pytest.raises(ConnectFailed, match=url), sync.Client(url, connect_timeout=0.1):
        pass
    assert threading.active_count() == before


@pytest.mark.medium
def test_the_first_call_connects(unused_tcp_port: int) -> None:
    """The first call after the server has started connects the client; earlier calls report the URL
    that does not answer."""
    url = f"http://127.0.0.1:{unused_tcp_port}"
    client = sync.Client(url, timeout=1)
    lock = client.locks.lock("l")
    for _ in range(2):
        with pytest.raises(ConnectFailed, match=url):
            lock.acquire()
    with Background(unused_tcp_port):
        while not client.connected:
            with contextlib.suppress(ConnectFailed):
                client.connect()
        client._inner._connection.protocol_state.timeout = None  # The machine may be busy.
        with client, lock:
            assert lock.held
    assert client.closed


def test_an_unused_client_has_no_thread() -> None:
    """A client that was never used needs no closing."""
    before = threading.active_count()
    sync.Client().close()
    client = sync.Client()
    lock = client.locks.lock("l")
    assert (lock.held, client.connected) == (False, False)
    assert threading.active_count() == before


def test_an_interrupt_ends_the_call(server: FakeServer, client: sync.Client) -> None:
    """Ctrl-C ends a call that waits, and what it waited for is withdrawn."""
    holder, waiting = client.locks.lock("l").acquire(), client.locks.lock("l")
    main = threading.get_ident()

    def interrupt() -> None:
        while len(server.cluster.queue("locks", "l").places) < 2:
            pass
        signal.pthread_kill(main, signal.SIGINT)

    presser = threading.Thread(target=interrupt)
    presser.start()
    with pytest.raises(KeyboardInterrupt):
        waiting.acquire()
    presser.join()
    client.cluster.ping()
    assert len(server.cluster.queue("locks", "l").places) == 1
    holder.release()


FACES = [
    "kv",
    "leases",
    "sessions",
    "services",
    "locks",
    "elections",
    "topics",
    "schedules",
    "cluster",
]


@pytest.mark.parametrize("name", FACES)
def test_sync_and_async_clients_have_the_same_methods(name: str) -> None:
    """Every public method exists in both clients, with the same parameters."""
    plain, waiting = getattr(sync.Client(), name), getattr(coordinator_sdk.Client(), name)
    for attribute, method in inspect.getmembers(type(waiting), inspect.isfunction):
        if attribute.startswith("_") or (name, attribute) in INTERNAL:
            continue
        twin = getattr(type(plain), attribute)
        wanted = list(inspect.signature(method).parameters)
        assert list(inspect.signature(twin).parameters) == wanted, attribute
        assert twin.__doc__


INTERNAL = {("sessions", "shared"), ("sessions", "close"), ("leases", "drop"), ("leases", "leave")}
"""What other parts of the client use."""

TWINS = ["Cache", "Lock", "Leadership", "Session", "Lease", "Registration", "ScheduledRun"]


@pytest.mark.parametrize("name", TWINS)
def test_sync_and_async_objects_have_the_same_members(name: str) -> None:
    """The public members of a lock, a session and the like exist in both clients."""
    hidden = {"guard", "session", "attach", "detach", "session_lost", "keep", "release_renewal"}
    waiting = getattr(coordinator_sdk, name)
    seen = {
        attribute
        for attribute, member in inspect.getmembers(waiting)
        if not attribute.startswith("_") and (callable(member) or isinstance(member, property))
    }
    assert seen - hidden <= set(dir(getattr(sync, name)))


def test_creating_a_lock_needs_no_round_trip_to_the_loop(client):
    with patch.object(client._portal.background(), "run") as run:
        lock = client.locks.lock("a")
    run.assert_not_called()
    with lock:
        assert lock.held


def test_a_closed_client_creates_no_lock(client):
    create = client.locks.lock
    client.close()
    with pytest.raises(ClientClosed):
        create("a")
