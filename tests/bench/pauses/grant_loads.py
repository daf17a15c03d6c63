"""Loads at the limits of services, locks, elections and the other things that a session holds."""

from __future__ import annotations

from typing import Any

from coordinator_sdk.protocol import groups as group
from coordinator_sdk.protocol import jobs, latches
from coordinator_sdk.protocol import locks as lock
from coordinator_sdk.protocol import schedules as schedule
from coordinator_sdk.protocol import semaphores as semaphore
from coordinator_sdk.protocol import services as service
from coordinator_sdk.protocol.elections import ElectionCampaign, ElectionGet
from coordinator_sdk.protocol.sessions import SessionClose, SessionGet
from tests.bench.growth.calls import NS
from tests.bench.pauses.driver import Driver, Loads

LISTED = 1000
"""The most holders or waiters that a request lists."""
NAME_BYTES = 256
REASON = "r" * 4096


def _names(count: int, prefix: str = "n") -> list[str]:
    return [f"{prefix}{number}" for number in range(count)]


def _lock_set(prefix: str, session: int, owner: str, **options: Any) -> lock.LockAcquire:
    first, *others = _names(lock.AT_ONCE_MAX, f"{prefix}/")
    return lock.LockAcquire(NS, first, session, owner, also=others, **options)


async def services(driver: Driver) -> Loads:
    """Instances with the most tags and metadata."""
    ask, session = driver.ask, await driver.session()
    tags = _names(64)
    metadata = dict.fromkeys(tags, "v" * 1024)
    count = driver.scaled(1000)
    instances = f"{count:,} instances with 64 tags and 64 KiB of metadata each"
    registrations = (
        service.ServiceRegister(NS, "web", session, name, "127.0.0.1", 80, tags, metadata)
        for name in _names(count)
    )
    yield f"Register {instances}", driver.ask_all(registrations)
    yield f"Discover {instances}", driver.client.services.discover("web")
    yield f"Stay idle with {instances}", driver.idle()
    yield f"End a session that has {instances}", ask(SessionClose(session))


async def locks(driver: Driver) -> Loads:
    """Lock sets, readers and long queues."""
    ask = driver.ask
    first, second, third = [await driver.session() for _ in range(3)]
    longest = _lock_set("n" * (NAME_BYTES - 3), first, "o" * NAME_BYTES, reason=REASON)
    yield "Acquire 32 locks with the longest names and reason", ask(longest)
    count = driver.scaled(LISTED)
    names = _names(count)
    await driver.ask_all(
        lock.LockAcquire(NS, "shared", second, name, reason=REASON, shared=True) for name in names
    )
    await driver.ask_all(lock.LockAcquire(NS, "shared", third, name) for name in names)
    yield f"Get a lock with {count:,} readers and as many waiters", ask(lock.LockGet(NS, "shared"))
    yield f"Force {count:,} readers to release", ask(lock.LockForceRelease(NS, "shared", REASON))
    sets = f"{count:,} sets of 32 locks"
    await driver.ask_all(_lock_set(name, first, name) for name in names)
    await driver.ask_all(_lock_set(name, second, name) for name in names)
    yield f"End a session that holds {sets}, each with a waiter", ask(SessionClose(first))
    await driver.ask_all(_lock_set("n0", third, name, shared=True) for name in names)
    yield f"End a session that holds {sets}, admitting {count:,} readers", ask(SessionClose(second))
    yield (
        f"Force {count:,} readers to release a set of 32 locks",
        ask(lock.LockForceRelease(NS, "n0/0", "stuck")),
    )


async def sessions(driver: Driver) -> Loads:
    """One session with a tenth of the records that a user may have."""
    session = await driver.session()
    names = _names(driver.scaled(100_000 // lock.AT_ONCE_MAX))
    await driver.ask_all((_lock_set(name, session, name) for name in names), in_flight=32)
    held = f"a session that holds {len(names) * lock.AT_ONCE_MAX:,} locks"
    yield f"Get {held}", driver.ask(SessionGet(session))
    yield f"End {held}", driver.ask(SessionClose(session))


async def elections(driver: Driver) -> Loads:
    """Candidates with the largest value."""
    session = await driver.session()
    count = driver.scaled(LISTED)
    await driver.ask_all(
        ElectionCampaign(NS, "e", session, name, bytes(64 << 10)) for name in _names(count)
    )
    candidates = f"{count:,} candidates with a value of 64 KiB each"
    yield f"Get an election that has {candidates}", driver.ask(ElectionGet(NS, "e"))
    yield f"End a session that has {candidates}", driver.ask(SessionClose(session))


async def semaphores(driver: Driver) -> Loads:
    """A semaphore with the most permits."""
    ask, limit = driver.ask, semaphore.LIMIT_MAX
    holder, waiter = await driver.session(), await driver.session()
    await ask(semaphore.SemaphoreAcquire(NS, "s", holder, "all", limit, limit))
    count = driver.scaled(10_000)
    await driver.ask_all(
        semaphore.SemaphoreAcquire(NS, "s", waiter, name, limit, limit // count)
        for name in _names(count)
    )
    yield f"Release {limit:,} permits to {count:,} waiters", ask(SessionClose(holder))
    yield f"Get a semaphore that has {count:,} holders", ask(semaphore.SemaphoreGet(NS, "s"))
    yield f"End a session that has {count:,} holders of permits", ask(SessionClose(waiter))


async def groups(driver: Driver) -> Loads:
    """A group with the most participants and parts."""
    ask, session = driver.ask, await driver.session()
    count, parts = driver.scaled(group.SIZE_MAX), driver.scaled(group.PARTS_MAX)
    names = _names(count)
    await driver.ask_all(group.GroupJoin(NS, "g", session, name, count) for name in names)
    participants = f"{count:,} participants"
    yield f"Get a group of {participants}", ask(group.GroupGet(NS, "g"))
    generation = (await ask(group.GroupGet(NS, "g"))).generation
    arrivals = (group.GroupArrive(NS, "g", session, name, generation, 1) for name in names)
    yield f"Pass a barrier with {participants}", driver.ask_all(arrivals)
    yield f"End a session that has {participants}", ask(SessionClose(session))
    session = await driver.session()
    await ask(group.GroupJoin(NS, "p", session, "owner", ticket="t", parts=parts))
    await driver.ask_all(
        lock.LockAcquire(NS, name, session, group.part_owner("owner", 1))
        for name in _names(parts, "p/")
    )
    removal = group.GroupRemove(NS, "p", "t", "stuck")
    yield f"Remove a participant that holds {parts:,} parts", ask(removal)


async def tasks(driver: Driver) -> Loads:
    """The largest schedule, job outcome and latch."""
    ask, session = driver.ask, await driver.session()
    await ask(schedule.ScheduleSet(NS, "s", "366d", overlap=schedule.WAIT, keep=100))
    yield "Queue 100 runs of a schedule", driver.ask_all([schedule.ScheduleRun(NS, "s")] * 100)
    yield "Remove a schedule that has 100 runs", ask(schedule.ScheduleRemove(NS, "s"))
    token = (await ask(jobs.JobStart(NS, "j", session, "owner"))).token
    outcome = b'"%s"' % (b"x" * (jobs.OUTCOME_BYTES_MAX - 2))
    finish = jobs.JobFinish(NS, "j", session, "owner", token, outcome)
    yield "Finish a job with an outcome of 64 KiB", ask(finish)
    count = driver.scaled(latches.COUNT_MAX)
    parties = _names(count)
    arrivals = (latches.LatchArrive(NS, "l", party, count, parties) for party in parties)
    yield f"Open a latch of {count:,} named parties", driver.ask_all(arrivals)
    yield f"Reset a latch of {count:,} parties", ask(latches.LatchReset(NS, "l"))
