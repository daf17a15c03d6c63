"""Whatever a program holds, and wherever it asks about that, a loss stops all dependent work.

The deadline passes without its timer, as after a suspend, so the asker is the first to notice.
"""

import asyncio
import contextlib
import queue
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import httpx
import pytest
from fastapi import FastAPI

from coordinator_sdk import Client, MessageLost, NotHeld, SessionLost, sync
from coordinator_sdk._blocking.wrappers import unwrap
from tests.support.waiting import PATIENCE_SECONDS, block_until, until

pytestmark = [pytest.mark.process, pytest.mark.medium]

TTL = 600


def check_raises(held):
    try:
        held.check()
    except SessionLost:
        return True
    return False


def is_lost_after_guard(held):
    with contextlib.suppress(NotHeld):  # The loop may have ended a lost job already.
        assert held.guard().token
    return held.lost.is_set()


EVENT = [lambda held: held.lost.is_set()]
STATE = [lambda held: held.state == "lost"]
GRANT = [
    check_raises,
    lambda held: not held.held,
    lambda held: bool(held.reason_lost),
    is_lost_after_guard,
]
QUESTIONS = {
    "session": [*EVENT, *STATE, lambda held: not held.alive, lambda held: bool(held.reason)],
    "lease": EVENT + STATE,
    "registration": [lambda held: held.state == "lost" or unwrap(held).registrations > 1],
    "parts": [lambda parts: parts.changed.is_set(), lambda parts: check_raises(parts[1])],
    "message": EVENT,
    **dict.fromkeys(["lock", "reentrant", "set", "permit", "term", "participant", "job"], GRANT),
}
"""For each kind, the ways to ask whether it is lost."""

BLOCKS = {
    "lease": lambda client: client.leases.grant(TTL),
    "registration": lambda client: client.services.register("held", ttl=TTL),
    "lock": lambda client: client.locks.lock("held", ttl=TTL),
    "reentrant": lambda client: client.locks.lock("held", ttl=TTL, reentrant=True),
    "set": lambda client: client.locks.all("held", "too", ttl=TTL),
    "permit": lambda client: client.locks.semaphore("held", limit=1, ttl=TTL),
    "term": lambda client: client.elections.lead("held", ttl=TTL),
    "participant": lambda client: client.groups.join("held", size=1, ttl=TTL),
    "parts": lambda client: client.groups.share("held", 2, ttl=TTL),
    "message": lambda client: client.topics.consume("held", group="held", ttl=TTL),
}


def outcome_of(kind):
    """Expect the error that ends the block of a lost thing, if its kind has one."""
    if kind in ("session", "lease", "registration", "parts"):
        return contextlib.nullcontext()
    return pytest.raises((SessionLost, MessageLost))


def work_until_lost(client, kind, first, held):
    """Work in steps, and let the deadline pass during the third."""
    questions = QUESTIONS[kind][first:] + QUESTIONS[kind][:first]
    assert not any(is_lost(held) for is_lost in questions)
    renewals = unwrap(client)._connection.renewals.by_lease
    expiring = [renewals[unwrap(held).id]] if kind == "lease" else list(renewals.values())
    steps = 0
    while steps < 10 and not questions[0](held):
        steps += 1
        if steps == 3:
            for renewal in expiring:
                renewal.deadline -= TTL
    assert steps == 3
    expiring[-1].deadline += TTL  # This is the effect of a late answer to its renewal.
    assert all(is_lost(held) for is_lost in questions[1:])


# ----------------------------------------------------------------- the asyncio client


async def in_the_loop(work):
    work()


async def in_a_thread(work):
    await asyncio.to_thread(work)


async def beside_a_blocked_loop(work):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(work).result()


async def in_another_loop(work):
    await asyncio.to_thread(lambda: asyncio.run(in_the_loop(work)))


async def in_a_def_route(work):
    app = FastAPI()

    @app.get("/")
    def route():
        work()

    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as http:
        await http.get("http://app/")


async def in_a_signal_handler(work):
    previous = signal.signal(signal.SIGINT, lambda *_: work())
    try:
        signal.raise_signal(signal.SIGINT)
    finally:
        signal.signal(signal.SIGINT, previous)


async def hold(client, kind, body):
    if kind == "session":
        await body(await client.sessions.shared(TTL))
    elif kind == "job":
        await client.jobs.once("held", body, ttl=TTL)
    else:
        async with BLOCKS[kind](client) as held:
            if kind == "message":
                await client.topics.publish("held", "x")
                async with await anext(held) as message:
                    await body(message)
            elif kind == "parts":
                while len(parts := await anext(held)) < 2:
                    pass
                await body(parts)
            else:
                await body(held)


async def run_application(client, kind, first, place):
    terms, running = [], []

    async def lead():
        while True:
            with contextlib.suppress(SessionLost):
                async with client.elections.lead("leader", ttl=TTL) as term:
                    terms.append(term.token)
                    await asyncio.Event().wait()

    async def body(held):
        work = partial(work_until_lost, client, kind, first, held)
        if place in (in_the_loop, beside_a_blocked_loop, in_a_signal_handler):
            await place(work)
        else:  # The cancellation of the body must not hide a failure of its thread.
            running.append(asyncio.create_task(place(work)))
            await asyncio.wait(running)

    async with asyncio.TaskGroup() as tasks:
        leader = tasks.create_task(lead())
        registration = await client.services.register("application", ttl=TTL)
        other = await client.locks.lock("other", ttl=TTL).acquire()
        await until(lambda: terms)
        with outcome_of(kind):
            await hold(client, kind, body)
        await asyncio.gather(*running)
        if kind != "lease":
            await other.lost.wait()
            await until(lambda: len(terms) == registration.registrations == 2, interval=0.002)
        leader.cancel()
    return other.held, len(terms), len(await client.services.discover("application"))


# ----------------------------------------------------------------- the synchronous client


def hold_in_thread(client, kind, body):
    if kind == "session":
        body(client.sessions.open(TTL))
    elif kind == "job":
        client.jobs.once("held", body, ttl=TTL)
    else:
        with BLOCKS[kind](client) as held:
            if kind == "message":
                client.topics.publish("held", "x")
                with next(held) as message:
                    body(message)
            elif kind == "parts":
                body(next(parts for parts in held if len(parts) == 2))
            else:
                body(held)


def run_synchronous_application(client, kind, first):
    in_time = queue.Queue[bool]()

    def body(held):
        is_blocked, is_done = threading.Event(), threading.Event()

        def block():
            is_blocked.set()
            in_time.put(is_done.wait(PATIENCE_SECONDS / 3))

        unwrap(client)._connection.own_loop.call_soon_threadsafe(block)
        is_blocked.wait()
        try:
            work_until_lost(client, kind, first, held)
            in_time.put(True)
        finally:
            is_done.set()

    registration = client.services.register("application", ttl=TTL)
    other = client.locks.lock("other", ttl=TTL).acquire()
    term = client.elections.lead("leader", ttl=TTL).campaign()
    terms = {term.token}
    with outcome_of(kind):
        hold_in_thread(client, kind, body)
    assert [in_time.get_nowait(), in_time.get(timeout=PATIENCE_SECONDS / 3)] == [True, True]
    if kind != "lease":
        term.lost.wait()
        terms.add(term.campaign().token)
        block_until("a new registration", lambda: registration.registrations == 2)
    return other.held, len(terms), len(client.services.discover("application"))


def run_in_one_thread(url, namespace, kind, first):
    """Closing the client releases only what the closing thread has acquired."""
    with sync.Client(url, namespace=namespace) as client:
        return run_synchronous_application(client, kind, first)


PLACES = [
    in_the_loop,
    in_a_thread,
    beside_a_blocked_loop,
    in_another_loop,
    in_a_def_route,
    in_a_signal_handler,
    "synchronous",
]


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("kind", QUESTIONS)
async def test_the_application_stops_and_starts_again(member, namespace, kind, place):
    """Each way to ask is the first to notice the loss once."""
    for first in range(len(QUESTIONS[kind])):
        if place == "synchronous":
            result = await asyncio.to_thread(run_in_one_thread, member.url, namespace, kind, first)
        else:
            async with Client(member.url, namespace=namespace) as client:
                result = await run_application(client, kind, first, place)
        is_other_held, terms, instances = result
        # Nothing else depends on a lease.
        assert (is_other_held, terms) == ((True, 1) if kind == "lease" else (False, 2))
        assert instances == 1
