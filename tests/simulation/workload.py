"""The clients' workload during fault injection."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any

from coordinator.domains.locks.model import LOCKS as LOCK_QUEUE
from coordinator.domains.locks.model import VIEW as LOCKS_VIEW
from coordinator.node.node import Node
from coordinator.recipes.semaphores.model import SEMAPHORES
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator_sdk.errors import GuardFailed
from coordinator_sdk.protocol.kv import (
    Compact,
    Compare,
    CompareResult,
    CompareTarget,
    Delete,
    Event,
    Guard,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Txn,
    Watch,
)
from coordinator_sdk.protocol.locks import (
    LockAcquire,
    LockCancel,
    LockHandOver,
    LockRelease,
    LockShare,
)
from coordinator_sdk.protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreRelease,
    SemaphoreRemove,
    SemaphoreResize,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED, TicketState
from coordinator_sdk.protocol.topics import TopicPublish
from tests.simulation.client import Client, Refused, Session
from tests.simulation.clients.consumers import share_messages
from tests.simulation.clients.groups import work_in_groups
from tests.simulation.clients.jobs import run_jobs
from tests.simulation.clients.latches import use_latches
from tests.simulation.clients.limits import use_limits
from tests.simulation.clients.lock_sets import take_together
from tests.simulation.clients.nested_locks import nest
from tests.simulation.clients.probed_instances import be_probed
from tests.simulation.clients.schedules import Worker
from tests.simulation.doubt import GivenUp
from tests.simulation.network import Broken
from tests.simulation.record import Record

KEYS = [b"k%d" % number for number in range(12)]
LOCKS = ["red", "green"]
SEMAPHORE, LIMIT = "blue", 4
TTLS_MS = (600, 1500, 4000)
END_OF_TIME = float("inf")


@dataclass
class Read:
    """A linearizable read of one key."""

    key: bytes
    value: bytes | None
    mod_revision: int
    revision: int
    asked_at: float
    acknowledged_at: float


@dataclass
class Workload:
    """The clients of one run, and their notes.

    Attributes:
        is_ending: No new work is begun any more.
        sessions: Every session that was opened.
        watched: What each watcher saw, in order.
        lost: By watcher, the revisions that were compacted before it could see them.
        reads: Every read.
    """

    record: Record
    rng: random.Random
    counts: Counter[str] = field(default_factory=Counter)
    is_ending: bool = False
    sessions: list[Session] = field(default_factory=list)
    watched: dict[int, list[Event]] = field(default_factory=dict)
    lost: dict[int, list[tuple[int, int]]] = field(default_factory=dict)
    reads: list[Read] = field(default_factory=list)
    values: int = 0

    def __post_init__(self) -> None:
        """Look at what is given up."""
        self.given_up = GivenUp(self.record)

    def fresh_value(self) -> bytes:
        """Return a value that is written once in the whole run."""
        self.values += 1
        return b"v%d" % self.values + b"." * self.rng.choice((0, 10, 300))

    async def pause(self) -> None:
        """Let a moment pass."""
        await asyncio.sleep(self.rng.random() * 0.03)

    # ------------------------------------------------------------ keys

    async def write(self, client: Client) -> None:
        """Write, delete, compare and swap; now and then with a lease."""
        rng = self.rng
        lease = 0
        while not self.is_ending:
            key = rng.choice(KEYS)
            kind = rng.random()
            try:
                if kind < 0.55:
                    await client.change(Put(key, self.fresh_value()))
                elif kind < 0.65:
                    await client.change(Delete(key, rng.choice((b"", b"", b"k5"))))
                elif kind < 0.85:
                    await client.change(self._swap(key))
                elif kind < 0.92 or not lease:
                    lease = rng.getrandbits(62) + 1
                    await client.change(LeaseGrant(rng.choice(TTLS_MS), lease))
                    await client.change(Put(key, self.fresh_value(), lease=lease))
                else:
                    await client.change(LeaseRevoke(lease))
                    lease = 0
                self.counts["changes"] += 1
            except Refused:
                self.counts["refusals"] += 1
                lease = 0
            await self.pause()

    def _swap(self, key: bytes) -> Txn:
        at = (
            self.record.revisions[-1].number - self.rng.randrange(4) if self.record.revisions else 1
        )
        compare = Compare(CompareTarget.MOD, CompareResult.GREATER, key, max(0, at))
        return Txn(
            [compare],
            success=[Put(key, self.fresh_value()), Put(b"swapped", self.fresh_value())],
            failure=[Put(b"not-swapped", self.fresh_value())],
        )

    async def read(self, client: Client) -> None:
        """Read keys, linearizably."""
        while not self.is_ending:
            key = self.rng.choice(KEYS)
            asked_at = client.loop.now

            value, mod_revision, revision = await client.read(_view_of(key))
            now = client.loop.now
            self.reads.append(Read(key, value, mod_revision, revision, asked_at, now))
            self.counts["reads"] += 1
            await self.pause()

    async def write_plainly(self, client: Client) -> None:
        """Write without request ids, so that nothing may be tried twice."""
        while not self.is_ending:
            put = Put(self.rng.choice(KEYS), self.fresh_value())
            if await client.change_plainly(put):
                self.counts["changes without id"] += 1
            await self.pause()

    async def write_at_once(self, client: Client) -> None:
        """Write several keys in one moment, mostly with request ids."""
        while not self.is_ending:
            puts = [Put(self.rng.choice(KEYS), self.fresh_value()) for _ in range(12)]
            if self.rng.random() < 0.8:
                await asyncio.gather(*[client.change(put) for put in puts], return_exceptions=True)
            else:
                await asyncio.gather(*[client.change_plainly(put) for put in puts])
            self.counts["writes at once"] += 1
            await self.pause()

    async def give_up(self, client: Client) -> None:
        """Make changes, and ask for none of them again."""
        while not self.is_ending:
            await self.given_up.give_up(client, Put(self.rng.choice(KEYS), self.fresh_value()))
            await self.pause()

    async def read_on(self, client: Client) -> None:
        """Read from any member, but never what is older than what was seen before."""
        seen = 0
        while not self.is_ending:
            key = self.rng.choice(KEYS)
            value, mod_revision, revision = await client.read_anywhere(_view_of(key), seen)
            if revision < seen:
                self.record.violate(f"read revision {revision} after having seen {seen}")
            seen = max(seen, revision)
            # Of any age that is allowed: it only has to be what was there at that revision.
            self.reads.append(Read(key, value, mod_revision, revision, 0.0, END_OF_TIME))
            self.counts["serializable reads"] += 1
            await self.pause()

    async def compact(self, client: Client) -> None:
        """Forget history now and then."""
        while not self.is_ending:
            await asyncio.sleep(0.5 + self.rng.random() * 3)
            revision = await client.read(lambda node: node.revision)
            try:
                await client.change(Compact(max(1, revision - self.rng.randrange(60))))
                self.counts["compactions"] += 1
            except Refused:
                self.counts["refusals"] += 1

    async def watch(self, client: Client, number: int, space: int) -> None:
        """Follow all keys of a space; resume after every break."""
        seen = self.watched.setdefault(number, [])
        next_revision = 2
        while True:
            queue: asyncio.Queue[Any] = asyncio.Queue()
            op = Watch(b"\0", b"\0", next_revision, prev_kv=number % 2 == 0, space=space)
            try:
                await client.link.watch(op, queue)
            except Broken:
                await self.pause()
                continue
            while True:
                item = await queue.get()
                if isinstance(item, Broken):
                    self.counts["resumes"] += 1
                    break
                if isinstance(item, int):
                    self.lost.setdefault(number, []).append((next_revision, item))
                    next_revision = item
                    self.counts["compacted watches"] += 1
                    break
                revision, events = item
                seen += events
                next_revision = revision + 1
            client.link.drop()

    async def publish(self, client: Client) -> None:
        """Publish messages to a topic, some in one moment."""
        while not self.is_ending:
            messages = [TopicPublish("default", "news", self.fresh_value()) for _ in range(3)]
            published = await asyncio.gather(*map(client.change, messages), return_exceptions=True)
            refused = sum(isinstance(outcome, Refused) for outcome in published)
            self.counts["messages"] += len(published) - refused
            self.counts["refusals"] += refused
            await self.pause()

    async def serve(self, client: Client) -> None:
        """Serve schedules."""
        await Worker(self, client).serve()

    async def nest(self, client: Client) -> None:
        """Take locks inside of others, in any order."""
        await nest(self, client)

    async def take_together(self, client: Client) -> None:
        """Take several locks at once."""
        await take_together(self, client)

    async def run_once(self, client: Client) -> None:
        """Run jobs, each once."""
        await run_jobs(self, client)

    async def work_in_groups(self, client: Client) -> None:
        """Join groups, and wait at their barriers."""
        await work_in_groups(self, client)

    async def share_messages(self, client: Client) -> None:
        """Publish messages, and share them in groups."""
        await share_messages(self, client)

    async def use_latches(self, client: Client) -> None:
        """Arrive at latches, and wait for the others."""
        await use_latches(self, client)

    async def use_limits(self, client: Client) -> None:
        """Use a rate limit together."""
        await use_limits(self, client)

    async def be_probed(self, client: Client) -> None:
        """Have instances that the cluster probes."""
        await be_probed(self, client)

    # ------------------------------------------------------------ locks

    async def lock(self, client: Client) -> None:
        """Take locks, write under their guard, and give them back, or die holding them."""
        await self._live(client, self._one_hold)

    async def read_and_write(self, client: Client) -> None:
        """Share locks with others, or take them alone and share them later."""
        await self._live(client, self._one_turn)

    async def share(self, client: Client) -> None:
        """Take permits of a semaphore, several at a time, and give back some of them."""
        await self._live(client, self._one_share)

    async def _live(
        self, client: Client, hold: Callable[[Client, Session], Coroutine[Any, Any, None]]
    ) -> None:
        while not self.is_ending:
            session = Session(client, self.rng.choice(TTLS_MS))
            try:
                await session.open()
            except Refused:
                self.counts["refusals"] += 1
                continue
            self.sessions.append(session)
            for _ in range(self.rng.randrange(1, 12)):
                if session.is_lost or self.is_ending:
                    break
                await hold(client, session)
            if self.rng.random() < 0.5:
                session.stop_renewing()
                self.counts["deaths"] += 1
                await asyncio.sleep(session.ttl_ms / 1000 * self.rng.random())
            else:
                session.stop_renewing()
                session.is_closing = True
                await self._quietly(client, SessionClose(session.id))

    async def _one_hold(self, client: Client, session: Session) -> None:
        rng = self.rng
        name, owner = rng.choice(LOCKS), f"owner-{client.number}"
        if rng.random() < 0.15:
            await self._hand_over(client, name)
        ticket = f"{rng.getrandbits(60):x}"
        timeout_ms = rng.choice((None, None, 0, 200, 2000))
        acquire = LockAcquire("default", name, session.id, owner, ticket, timeout_ms)
        try:
            state = await client.change(acquire)
        except Refused:
            return
        patience = rng.choice((0.3, 3.0, 30.0))
        began = client.loop.now
        while state.state == QUEUED:
            if session.is_lost:
                return
            if client.loop.now - began > patience:
                await self._quietly(client, LockCancel("default", name, ticket))
                return
            await self.pause()
            state = await client.read(lambda node: self.ticket_state(node, name, ticket))
        if state.state != GRANTED:
            return
        self.counts["grants"] += 1
        guard = Guard("locks", "default", name, state.token, session.id, owner)
        for _ in range(rng.randrange(3)):
            await self._guarded(client, name, guard)
        if rng.random() < 0.9:
            release = LockRelease("default", name, session.id, owner, state.token)
            await self._quietly(client, release)
            # Nothing may be written with it any more.
            await self._guarded(client, name, guard)

    def ticket_state(self, node: Node, name: str, ticket: str) -> TicketState:
        """Read where the ticket of a lock stands."""
        return LOCK_QUEUE.ticket(Records(node), "default", name, ticket)

    async def _one_turn(self, client: Client, session: Session) -> None:
        rng = self.rng
        name, ticket = rng.choice(LOCKS), f"{rng.getrandbits(60):x}"
        acquire = LockAcquire("default", name, session.id, ticket, ticket)
        acquire.timeout_ms, acquire.shared = rng.choice((None, 0, 200, 2000)), rng.random() < 0.7
        try:
            state = await client.change(acquire)
        except Refused:
            self.counts["refusals"] += 1
            await self.pause()
            return
        until = client.loop.now + rng.choice((0.1, 0.5, 3.0))
        while state.state == QUEUED and client.loop.now < until and not session.is_lost:
            await self.pause()
            state = await client.read(lambda node: self.ticket_state(node, name, ticket))
        if state.state == QUEUED:
            await self._quietly(client, LockCancel("default", name, ticket))
        if state.state != GRANTED:
            return
        self.counts["shared" if acquire.shared else "grants"] += 1
        guard = Guard("locks", "default", name, state.token, session.id, ticket)
        await self._guarded(client, name, guard)
        if rng.random() < 0.5:
            share = LockShare("default", name, session.id, ticket, state.token)
            try:
                state = await client.change(share)
            except Refused:
                self.counts["refusals"] += 1
                return
            await self._guarded(client, name, guard)  # Refused now, if it was held alone.
            guard = Guard("locks", "default", name, state.token, session.id, ticket)
            await self._guarded(client, name, guard)
        if rng.random() < 0.8:
            release = LockRelease("default", name, session.id, ticket, state.token)
            await self._quietly(client, release)
            await self._guarded(client, name, guard)

    async def _hand_over(self, client: Client, name: str) -> None:
        """Ask the holder of a lock to leave for somebody in the queue, or for the first of it."""
        queue = (
            await client.read(lambda node: LOCKS_VIEW.show(Records(node), "default", name))
        ).queue
        to = self.rng.choice(["", *[waiter.host for waiter in queue]])
        within_ms = self.rng.choice((20, 300, 2000))
        try:
            await client.change(LockHandOver("default", name, to, within_ms, "the seed says so"))
            self.counts["hand-overs"] += 1
        except Refused:
            self.counts["refusals"] += 1

    async def _one_share(self, client: Client, session: Session) -> None:
        rng = self.rng
        if rng.random() < 0.1:
            resize = SemaphoreResize("default", SEMAPHORE, rng.choice((2, LIMIT, 6)))
            await self._quietly(client, resize)
            if resize.limit == LIMIT:
                await self._quietly(client, SemaphoreRemove("default", SEMAPHORE))
        ticket = f"{rng.getrandbits(60):x}"
        acquire = SemaphoreAcquire("default", SEMAPHORE, session.id, ticket, LIMIT)
        acquire.permits = rng.choice((1, 1, 2, 3))
        acquire.ticket, acquire.timeout_ms = ticket, rng.choice((None, 0, 200, 2000))
        try:
            state = await client.change(acquire)
        except Refused:
            self.counts["refusals"] += 1
            await self.pause()
            return
        until = client.loop.now + rng.choice((0.1, 0.5, 3.0))
        while state.state == QUEUED and client.loop.now < until and not session.is_lost:
            await self.pause()
            state = await client.read(
                lambda node: SEMAPHORES.ticket(Records(node), "default", SEMAPHORE, ticket)
            )
        if state.state == QUEUED:
            await self._quietly(client, SemaphoreCancel("default", SEMAPHORE, ticket))
        if state.state != GRANTED:
            return
        self.counts["permits"] += acquire.permits
        guard = Guard("semaphores", "default", SEMAPHORE, state.token, session.id, ticket)
        await self._quietly(client, self._shared(ticket, guard))
        if rng.random() < 0.7:
            release = SemaphoreRelease("default", SEMAPHORE, session.id, ticket, state.token)
            await self._quietly(client, release)
            await self._quietly(client, self._shared(ticket, guard))  # It has to be refused now.

    def _shared(self, ticket: str, guard: Guard) -> Put:
        value = ticket.encode() + b" " + self.fresh_value()
        return Put(b"shared/" + SEMAPHORE.encode(), value, guard=guard)

    async def _guarded(self, client: Client, name: str, guard: Guard) -> None:
        try:
            await client.change(Put(b"guarded/" + name.encode(), b"%d" % guard.token, guard=guard))
            self.counts["guarded writes"] += 1
        except Refused as refused:
            if isinstance(refused.error, GuardFailed):
                self.counts["guard refusals"] += 1

    async def _quietly(self, client: Client, body: Any) -> None:
        try:
            await client.change(body)
        except Refused:
            self.counts["refusals"] += 1


def _view_of(key: bytes) -> Callable[[Node], tuple[bytes | None, int, int]]:
    def view(node: Node) -> tuple[bytes | None, int, int]:
        found = node.keyspace.get(USER, key)
        value = None if found is None else found.value
        return value, found.mod_revision if found else 0, node.revision

    return view


class Records:
    """The system keyspace of a member, published, as domains read it."""

    def __init__(self, node: Node) -> None:
        self._keyspace = node.keyspace

    def get(self, key: bytes) -> Any:
        return self._keyspace.get(SYSTEM, key)

    def scan(self, start: bytes, end: bytes, limit: int = 0, reverse: bool = False) -> list[Any]:
        chunks = self._keyspace.record_chunks(SYSTEM, start, end)
        found = [record for chunk in chunks for record in chunk]
        if reverse:
            found.reverse()
        return found[:limit] if limit else found

    def count(self, start: bytes, end: bytes) -> int:
        return len(self.scan(start, end))
