"""A loss that a program has noticed is final, and no failing notification hides it."""

# ruff: noqa: PT012 - what raises is the end of `async with`

import asyncio
import contextlib
import itertools
import logging
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from coordinator_sdk import ClientClosed, LockLost, NotHeld, SessionLost, sync
from coordinator_sdk._connection.clock import now
from coordinator_sdk._grants import time_limit
from coordinator_sdk.testing import embedded
from tests.sdk.grants.losses import in_virtual_time
from tests.sdk.interrupting import SOURCES

pytestmark = pytest.mark.own_authentication  # The model members have no ports to secure.

TTL = 600
REENTRANT = pytest.mark.parametrize("reentrant", [False, True])


def in_thread(function):
    """Call a function in another thread, while the event loop is blocked."""
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


@contextlib.contextmanager
def before_each_line(interrupt):
    """Call a function before each line of the SDK, as a signal handler or a thread switch could."""

    def trace(frame, event, argument):
        if not frame.f_code.co_filename.startswith(SOURCES):
            return None
        interrupt()
        return trace

    former = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(former)


def answer_of(lock):
    try:
        lock.check()
        assert lock.guard().token
    except (LockLost, NotHeld) as error:
        return type(error)
    return None


@REENTRANT
@pytest.mark.parametrize("end", ["release", "session", "time limit"])
@in_virtual_time
async def test_the_answer_changes_only_once(client, cluster, reentrant, end):
    lock = await client.locks.lock("l", reentrant=reentrant, time_limit=1).acquire()
    answers = []
    with before_each_line(lambda: answers.append(answer_of(lock))):
        await lock.extend()
        if end == "release":
            await lock.release()
        elif end == "session":
            await lock.session.close()
        await asyncio.sleep(2)
    last = NotHeld if end == "release" else LockLost
    assert [answer for answer, _ in itertools.groupby(answers)] == [None, last]


@pytest.mark.medium
@in_virtual_time
async def test_a_signal_handler_may_notice_the_loss_at_any_line(client, cluster):
    async def is_interrupted(line):
        session, lines = await client.sessions.open(TTL), itertools.count()

        def handler():
            if next(lines) == line:
                session._renewal.deadline -= TTL
                assert not session.alive

        with contextlib.suppress(SessionLost), before_each_line(handler):
            async with client.locks.lock(f"l{line}", session=session):
                sys.settrace(None)
                await asyncio.sleep(0.001)
                assert session.alive, f"the body has outlived a loss at line {line}"
                return False
        return True

    line = 0
    while await is_interrupted(line):
        line += 1
    assert line > 100


@in_virtual_time
async def test_a_late_renewal_saves_only_a_session_that_nobody_found_lost(client, cluster):
    asked, unasked = [await client.sessions.open(TTL) for _ in range(2)]
    for session in (asked, unasked):
        session._renewal.deadline -= TTL
    assert not in_thread(lambda: asked.alive)
    client._connection.renewals.answered([asked.id, unasked.id], [1000 * TTL] * 2, now())
    assert (asked.alive, unasked.alive) == (False, True)
    await asyncio.wait_for(asked.lost.wait(), 0.001)


@in_virtual_time
async def test_a_confirmed_release_after_an_unnoticed_deadline_is_no_loss(client, cluster):
    async with client.locks.lock("l", ttl=TTL) as lock:
        lock.session._renewal.deadline -= TTL
    assert answer_of(lock) is NotHeld


@REENTRANT
@in_virtual_time
async def test_a_thread_sees_the_time_limit(client, cluster, monkeypatch, reentrant):
    lock = await client.locks.lock("l", reentrant=reentrant, time_limit=5).acquire()
    with monkeypatch.context() as patch:
        patch.setattr(time_limit, "now", lambda: float("inf"))
        assert in_thread(lambda: answer_of(lock)) is LockLost
    with pytest.raises(LockLost):
        await lock.extend()
    assert await lock.try_acquire(), "the holder can start again before the loop has had a turn"
    await asyncio.sleep(1)
    assert lock.held


@REENTRANT
@in_virtual_time
async def test_an_extension_from_another_loop_keeps_the_time_limit(client, cluster, reentrant):
    lock = await client.locks.lock("l", reentrant=reentrant, time_limit=1).acquire()
    with pytest.raises(ClientClosed):
        in_thread(lambda: asyncio.run(lock.extend(5)))
    await asyncio.wait_for(lock.lost.wait(), 2)


class FailingDependent:
    def session_lost(self, reason):
        raise ValueError(reason)


class FailingHandler(logging.Handler):
    def emit(self, record):
        raise OSError


def abandon_a_waiter(event):
    """Leave a waiter in a closed event loop, so that waking it raises."""
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda *_: None)
    waiter = loop.create_task(event.wait())
    loop.run_until_complete(asyncio.wait([waiter], timeout=0))
    loop.close()


@pytest.mark.parametrize("failing", ["dependent", "log handler", "waiter"])
@in_virtual_time
async def test_a_failing_notification_stops_no_other(client, cluster, caplog, monkeypatch, failing):
    session = await client.sessions.shared(TTL)
    if failing == "dependent":
        session.attach(FailingDependent())
    registration = await client.services.register("web", ttl=TTL)
    with pytest.raises(LockLost):
        async with client.locks.lock("l", ttl=TTL) as lock:
            if failing == "log handler":
                logger = logging.getLogger("coordinator_sdk")
                monkeypatch.setattr(logger, "handlers", [FailingHandler()])
            elif failing == "waiter":
                in_thread(lambda: abandon_a_waiter(session.lost))
                in_thread(lambda: abandon_a_waiter(lock.lost))
            session._renewal.deadline -= TTL
            await asyncio.sleep(30)
            pytest.fail("the body was not cancelled")
    await asyncio.sleep(5)
    assert registration.registrations == 2
    assert await lock.try_acquire()
    assert failing == "log handler" or any(record.exc_info for record in caplog.records)


async def test_a_revoked_lease_is_lost(client):
    async with client.leases.grant(TTL) as lease:
        assert lease.state == "connected"
    assert lease.state == "lost"


@in_virtual_time
async def test_asking_a_revoked_lease_spares_another_with_its_id(client, cluster):
    revoked = await client.leases.grant(2, lease=7)
    await client.leases.revoke(7)
    current = await client.leases.grant(2, lease=7)
    revoked._renewal.deadline -= TTL
    assert revoked.state == "lost"
    await asyncio.sleep(10)
    assert await current.keepalive()


def test_a_synchronous_check_gives_the_loop_a_turn():
    """Work that holds the GIL between its checks depends on that for its renewals."""
    with embedded() as server, sync.Client(server.url) as client, client.locks.lock("l") as lock:
        turns, had_turn = [], 0
        for number in range(100):
            # Unlike `call_soon_threadsafe`, this does not wake the loop.
            lock._inner._connection.own_loop.call_soon(turns.append, number)
            lock.check()
            had_turn += number in turns
        assert had_turn > 50
