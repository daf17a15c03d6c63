"""A small application that uses services, locks, elections and topics, on any engine.

    async with Application(endpoints, ttl=5) as application:
        ...  # Break and recover the cluster.
        assert await checker.violations(application) == {}

Each of its programs has its own client. As the manual advises, a program restarts with a new client
after `ClusterMismatch`. After any other error, it tries again with the same client.
"""

import asyncio
import itertools
import json
from collections.abc import Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from time import monotonic

from coordinator_sdk import Client
from coordinator_sdk.errors import ClusterMismatch, CoordinatorError, Gone, InvalidRequest
from tests.recovery.journal import (
    ELECTION,
    HANDLED,
    LOCK,
    SERVICE,
    TOPIC,
    WORK,
    Journal,
    Shift,
    Write,
)
from tests.support.waiting import PATIENCE_SECONDS, until

PACE_SECONDS = 0.2
"""The pause between two steps of a program, which keeps the load light."""
HEADERS = {"region": "eu"}
LATE_SUBSCRIBER = "late subscriber"


class Application:
    """Runs the programs during an `async with` block, which begins once each of them has worked."""

    def __init__(self, endpoints: Sequence[str], ttl: float) -> None:
        self.endpoints = list(endpoints)
        self.ttl = ttl
        self.journal = Journal()
        self._numbers = itertools.count(1)
        self._checkpoints = {}
        self._tasks = {}
        self._paused = set()
        self._idle = set()
        self._writers = {
            "holder 1": self._hold,
            "holder 2": self._hold,
            "candidate 1": self._lead,
            "candidate 2": self._lead,
            "passing instance": self._come_and_go,
            "publisher": self._publish,
        }
        self._others = {
            "steady instance": self._stay,
            "consumer 1": self._consume,
            "consumer 2": self._consume,
            "live subscriber": self._subscribe,
            "filtering subscriber": partial(self._subscribe, headers=HEADERS),
            "resuming subscriber": partial(self._subscribe, is_brief=True),
            LATE_SUBSCRIBER: partial(self._subscribe, is_brief=True),
        }

    async def __aenter__(self):
        self._start_all()
        try:
            await self.work()
        except BaseException as error:
            await self.__aexit__(type(error), error, None)
            raise
        return self

    async def __aexit__(self, kind, error, traceback):
        if error is not None:
            error.add_note("\n".join(["The last errors of programs:", *self.journal.errors[-30:]]))
        await self._stop(*self._tasks)

    async def work(self, rounds: int = 1) -> None:
        """Wait until each program that writes has completed more rounds."""
        stuck = await self.stuck_programs(rounds)
        assert not stuck, f"these programs do no work: {stuck}"

    async def stuck_programs(self, rounds: int = 1, patience: float = PATIENCE_SECONDS):
        """Wait like `work`, and return the names of the programs that did not get that far."""
        done = self.journal.rounds
        goals = {name: done[name] + rounds for name in self._writers}
        return await _remaining(lambda: [n for n in goals if done[n] < goals[n]], patience)

    async def pause_late_subscriber(self) -> None:
        """Make one subscriber keep its checkpoint, and resume from it only in `finish`."""
        self._paused.add(LATE_SUBSCRIBER)
        await until(lambda: LATE_SUBSCRIBER in self._idle, interval=0.01, deadline=PATIENCE_SECONDS)

    async def finish(self, patience: float = PATIENCE_SECONDS) -> list[str]:
        """Stop writing, but keep all clients open; return the programs that are stuck."""
        self._paused = set(self._writers)
        return await _remaining(lambda: sorted(self._paused - self._idle), patience)

    async def restart(self) -> None:
        """Restart all programs with new clients. Subscribers keep their checkpoints."""
        await self._stop(*self._tasks)
        self._start_all()

    @asynccontextmanager
    async def another_holder(self, endpoint: str):
        """Run a new lock holder during a block, which begins once it has held the lock."""
        name = f"new holder {next(self._numbers)}"
        self._tasks[name] = asyncio.create_task(self._run(name, self._hold, [endpoint]))
        await until(lambda: self.journal.rounds[name], interval=0.05, deadline=PATIENCE_SECONDS)
        yield
        await self._stop(name)

    def _start_all(self):
        for name, program in (self._writers | self._others).items():
            self._tasks[name] = asyncio.create_task(self._run(name, program, self.endpoints))

    async def _stop(self, *names):
        tasks = [self._tasks.pop(name) for name in names]
        for task in tasks:
            task.cancel()
        for outcome in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(outcome, Exception):
                raise outcome

    async def _run(self, name, program, endpoints):
        while not asyncio.current_task().cancelling():
            with suppress(ClusterMismatch):
                async with Client(*endpoints, connect_timeout=0, timeout=None, grace=0) as client:
                    await self._repeat(name, program, client)

    async def _repeat(self, name, program, client):
        while not asyncio.current_task().cancelling():
            self._idle.add(name)
            await asyncio.sleep(PACE_SECONDS)
            if name in self._paused:
                continue
            self._idle.remove(name)
            try:
                await program(name, client)
                self.journal.rounds[name] += 1
            except CoordinatorError as error:
                self.journal.errors.append(f"{name}: {error!r}")
                if isinstance(error, ClusterMismatch):
                    raise

    # One round of each program.

    async def _hold(self, name, client):
        async with client.locks.lock(LOCK, ttl=self.ttl) as lock:
            await self._work_under(lock, LOCK, name, client)

    async def _lead(self, name, client):
        async with client.elections.lead(ELECTION, ttl=self.ttl) as term:
            await self._work_under(term, ELECTION, name, client)

    async def _work_under(self, grant, subject, name, client):
        began_at = monotonic()
        grant.check()
        shift = Shift(name, grant.token, began_at, began_at)
        self.journal.shifts[subject].append(shift)
        outside = asyncio.create_task(_work_outside(grant, shift))
        try:
            for _ in range(2):
                await asyncio.sleep(PACE_SECONDS)
                key = f"{WORK}{subject}/{next(self._numbers)}"
                await self._write(key, client.kv.put(key, str(shift.token), guard=grant))
        finally:
            outside.cancel()
            shift.is_over = True

    async def _write(self, name, request):
        sent_at = monotonic()
        result = await request
        self.journal.writes.append(Write(name, result.revision, sent_at, monotonic()))

    async def _come_and_go(self, name, client):
        async with self._instance(client):
            await asyncio.sleep(2 * PACE_SECONDS)

    async def _stay(self, name, client):
        async with self._instance(client):
            await asyncio.Future()

    @asynccontextmanager
    async def _instance(self, client):
        instance = f"instance-{next(self._numbers)}"
        self.journal.instances.add(instance)
        try:
            async with client.services.register(
                SERVICE, instance=instance, address="127.0.0.1", ttl=self.ttl
            ):
                yield
        finally:
            self.journal.instances.remove(instance)

    async def _publish(self, name, client):
        payload = f"order-{next(self._numbers)}"
        await self._write(payload, client.topics.publish(TOPIC, payload, headers=HEADERS))

    async def _consume(self, name, client):
        async with client.topics.consume(TOPIC, group="billing", ttl=self.ttl) as consumer:
            async for message in consumer:
                async with message:
                    message.put(HANDLED + message.payload.decode(), name)

    async def _subscribe(self, name, client, headers=None, is_brief=False):
        """Follow the topic; if `is_brief`, only until no further message is waiting."""
        readings = self.journal.readings.setdefault(name, [[]])
        saved = json.loads(self._checkpoints.get(name, "null"))
        try:
            async with client.topics.subscribe(
                TOPIC, start="earliest", headers=headers, checkpoint=saved
            ) as messages:
                await self._read(name, messages, PACE_SECONDS / 4 if is_brief else None)
        except (Gone, InvalidRequest):
            self._checkpoints.pop(name, None)
            readings.append([])
            raise

    async def _read(self, name, messages, silence_seconds):
        with suppress(TimeoutError):
            async with asyncio.timeout(None) as silence:
                async for message in messages:
                    self.journal.readings[name][-1].append(message.payload.decode())
                    self._checkpoints[name] = json.dumps(messages.checkpoint)
                    if silence_seconds is not None:
                        silence.reschedule(asyncio.get_running_loop().time() + silence_seconds)


async def _work_outside(grant, shift):
    """Stand for work on another system, which continues for as long as the SDK says `held`."""
    while True:
        now = monotonic()
        if not grant.held:
            return
        shift.worked_until = now
        await asyncio.sleep(PACE_SECONDS / 4)


async def _remaining(find, patience):
    """Wait until `find` returns nothing, or the time is up; return what it finds then."""
    with suppress(TimeoutError):
        await until(lambda: not find(), interval=0.05, deadline=patience)
    return find()
