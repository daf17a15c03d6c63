"""Code that cannot do what it seems to do says so."""

from __future__ import annotations

import functools
import gc
import pickle
from contextlib import asynccontextmanager, closing, contextmanager, suppress

import pytest

from coordinator_sdk import (
    Client,
    CoordinatorError,
    InvalidRequest,
    NotHeld,
    SessionLost,
    WouldDeadlock,
    sync,
)
from tests.sdk.blocking.children import in_child

pytestmark = pytest.mark.medium


def rows():
    yield 1


def wrapped(convert):
    return functools.wraps(rows)(lambda: convert(rows()))


@pytest.mark.parametrize("function", [contextmanager(rows), wrapped(iter)])
def test_a_lock_refuses_to_decorate_a_body_that_runs_later(client, function):
    with pytest.raises(InvalidRequest, match="returns before its work is done"):
        client.locks.lock("ledger")(function)()
    assert client.locks.list() == []


def test_decorators_that_cover_their_work_are_accepted(client):
    assert client.locks.lock("ledger")(wrapped(list))() == [1]
    assert list(client.limits.rate("calls", 10, per=1)(wrapped(iter))()) == [1]


def test_an_async_context_manager_gets_the_same_advice():
    @asynccontextmanager
    async def ledger():
        yield

    with pytest.raises(InvalidRequest, match="`async with` in its body"):
        Client().locks.lock("ledger")(ledger)  # type: ignore[arg-type]


def test_entering_an_acquired_lock_names_the_right_spelling(client):
    with pytest.raises(WouldDeadlock, match="`with lock:`"), client.locks.lock("l").acquire():
        pass


@pytest.mark.parametrize("event_of", [lambda lock: lock.lost, lambda lock: lock._inner.lost])
def test_an_event_is_not_a_condition(client, event_of):
    with client.locks.lock("l") as lock:
        with pytest.raises(TypeError):
            bool(event_of(lock))
        assert not lock.asked_to_leave


@pytest.mark.parametrize("reentrant", [False, True])
def test_a_forked_child_sees_lost_set(client, reentrant):
    unused = client.locks.lock("unused")
    with client.locks.lock("l", shared=True, reentrant=reentrant) as lock:
        early = lock.lost

        def child():
            for event in (early, lock.lost):
                assert event.is_set()
                assert event.wait()
            assert not unused.lost.is_set()
            with pytest.raises(NotHeld):
                lock.release()
            with lock:
                assert not lock.lost.is_set()

        assert in_child(child) == 0
        client.kv.put("key", "value", guard=lock)


def test_a_forked_child_sees_a_session_and_a_lease_as_lost(client):
    with client.sessions.open() as session, client.leases.grant(10) as lease:

        def child():
            for held in (session, lease):
                assert held.lost.is_set()
                assert held.lost.wait()

        assert in_child(child) == 0
        assert not any([session.lost.is_set(), lease.lost.is_set()])


def test_an_explicit_exit_inside_a_block_releases(client):
    with client.locks.lock("l") as lock:
        lock.__exit__(None, None, None)
        assert client.locks.list() == []


def test_a_lock_does_not_keep_the_variables_of_a_failed_block(client):
    lock = client.locks.lock("job")

    def locked_rows():
        with client.locks.lock("rows"):
            yield 1

    def job():
        with lock:
            unfinished = locked_rows()
            next(unfinished)
            raise ValueError("bad row")

    gc.disable()  # An idle program may not collect cycles for a long time.
    try:
        with suppress(ValueError):
            job()
        assert client.locks.list() == []
    finally:
        gc.enable()


def test_errors_have_public_names(unused_tcp_port):
    client = sync.Client(f"http://127.0.0.1:{unused_tcp_port}", timeout=0.05)
    with closing(client), pytest.raises(SessionLost) as raised:
        client.locks.lock("l").try_acquire()
    assert raised.typename == "ConnectFailed"
    assert type(pickle.loads(pickle.dumps(raised.value))) is raised.type
    kinds = [CoordinatorError]
    for kind in kinds:
        kinds.extend(kind.__subclasses__())
    own = [kind.__name__ for kind in kinds if kind.__module__.startswith("coordinator_sdk.")]
    assert [name for name in own if name.startswith("_")] == []
