"""On a large store, no request blocks the event loop for other clients.

A *turn* is one iteration of the event loop. Instead of measuring time, these tests count the
records that a member reads in one turn (`CountedRecords`, `ReadsPerTurn`).

The fixture `large` fills a member with thousands of every kind of object. The requests are built
from the table of operations, so a new operation is covered automatically. If it has a required
field that no other request has, add a value for it to `READ_FIELDS` or `CHANGE_FIELDS`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
from msgspec import Struct

from coordinator.api.registry import Change, ListQuery, Operation
from coordinator.domains.topics import subscriptions
from coordinator.node.clients.turns import READERS_MAX, Turns
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator_sdk.errors import InvalidRequest, NotApplied
from coordinator_sdk.protocol import audit, kv, maintenance
from coordinator_sdk.protocol.consumers import (
    TAKE_MAX,
    ConsumerGroupSet,
    DeadLetterDropAll,
    DeadLetterReplayAll,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.elections import ElectionCampaign
from coordinator_sdk.protocol.groups import GroupJoin
from coordinator_sdk.protocol.jobs import JobStart
from coordinator_sdk.protocol.kv import LeaseGrant, Range, SortOrder, SortTarget, Txn
from coordinator_sdk.protocol.latches import LatchArrive
from coordinator_sdk.protocol.limits import LimitTake
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.namespaces import NamespaceRemove
from coordinator_sdk.protocol.publishing import MessageDraft
from coordinator_sdk.protocol.requests import StreamRequest
from coordinator_sdk.protocol.schedules import ScheduleSet
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.services import ServiceOwner, ServiceRegister, ServiceWatch
from coordinator_sdk.protocol.sessions import SessionList
from coordinator_sdk.protocol.topics import TopicPublish, TopicSubscribe
from tests.domains.small_node import Small, TestedConnection, turns

pytestmark = pytest.mark.medium

NS, SESSION, LEASE = "default", 1, 7
NAME = "n00000"
"""The first of many small objects of each kind, which are named n00000, n00001 and so on."""
WIDE = "wide"
"""One large service, topic and consumer group, with thousands of instances or messages."""
INSTANCE = "p00000"
"""The first instance of the large service."""
PAGE_ITEMS = 1500
COUNT = 3100
"""The number of objects of each kind. It exceeds `RECORDS_MAX`, so that a full scan fails."""
RECORDS_MAX = 3000
"""How many records may be read before others get their turn."""
RECORD_SECONDS = 1e-5
"""The time that a replay takes for one record, on the clock of these tests."""
TURNS_MAX = 2000
"""How many turns a test waits for one answer."""

READ_FIELDS: dict[str, Any] = {
    "namespace": NS,
    "session": SESSION,
    "lease": LEASE,
    "ticket": "t",
    "stream": 1,
    "clock_ms": 1,
    "token": "0" * 32,
    "leases": [LEASE],
    "text": "n0",
    "question": "1",
    "domain": "locks",
}
"""Values for the required fields of reads, except for those in `NAME_FIELDS`."""
CHANGE_FIELDS: dict[str, Any] = {
    "burst": 5,
    "count": 9,
    "every": "2h",
    "id": "later",
    "instance": INSTANCE,
    "limit": 3,
    "member": 1,
    "messages": [MessageDraft(NAME, b"x")],
    "owner": "another",
    "party": "second",
    "payload": b"x",
    "peer_urls": ["http://127.0.0.1:2380"],
    "per_ms": 1000,
    "rate": 5,
    "reason": "test",
    "status": "passing",
    "ttl_ms": 60_000,
    "txn": Txn(),
    "value": b"x",
}
"""Further values for the required fields of changes. Integers that are not listed here are 1."""
NAME_FIELDS = ("name", "service", "topic", "pattern")
"""The fields that name the object of a request."""
MEMBER_MODULES = ("cluster", "auth", "maintenance")
"""Protocol modules whose requests read no records, except for those in `SPECIAL_READS`."""
REJECT_ALL = [GivenBack(number, is_dead=True) for number in range(TAKE_MAX)]
"""Turns every message of a batch into a dead letter."""
ALL_KEYS = (b"k", b"l")
SPECIAL_READS: list[Struct] = [
    Range(*ALL_KEYS),
    Range(*ALL_KEYS, count_only=True),
    Range(*ALL_KEYS, limit=1, sort_order=SortOrder.DESCEND),
    Range(*ALL_KEYS, limit=1, sort_order=SortOrder.DESCEND, sort_target=SortTarget.MOD),
    Range(*ALL_KEYS, sort_order=SortOrder.ASCEND, sort_target=SortTarget.VALUE),
    Range(*ALL_KEYS, revision=2),
    kv.Watch(*ALL_KEYS, start_revision=2),
    kv.LeaseList(),
    kv.LeaseTimeToLive(LEASE, keys=True),
    audit.Blame(domain="services", namespace=NS, name=WIDE),
    maintenance.HashKeys(),
    ServiceOwner(NS, WIDE, leader=NAME),
]
"""The reads that are expensive only with particular arguments, and so cannot be generated."""
NOT_GENERATED = (ServiceOwner, DeadLetterReplayAll, DeadLetterDropAll)
"""The first needs an optional field. The others propose a change for each slice of their list."""


class CountedRecords(dict[bytes, Any]):
    """Replaces the live records of a key space, and counts lookups in a shared counter."""

    read = 0

    def __getitem__(self, key: bytes) -> Any:
        CountedRecords.read += 1
        return super().__getitem__(key)

    def get(self, key: bytes, default: Any = None) -> Any:
        CountedRecords.read += 1
        return super().get(key, default)


class ReadsPerTurn:
    """Measures the most records that were read between two turns of the event loop."""

    def __init__(self) -> None:
        self.most = CountedRecords.read = 0
        self._handle = asyncio.get_running_loop().call_soon(self._turn)

    def _turn(self) -> None:
        self.most = max(self.most, CountedRecords.read)
        CountedRecords.read = 0
        self._handle = asyncio.get_running_loop().call_soon(self._turn)

    def stop(self) -> int:
        """Stop measuring, and return the most records that were read in one turn."""
        self._turn()
        self._handle.cancel()
        return self.most


@pytest.fixture(autouse=True)
def _count_replay_time_in_records(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replays have a budget of time, so their reads per turn would depend on the machine."""
    clock = SimpleNamespace(monotonic=lambda: CountedRecords.read * RECORD_SECONDS)
    monkeypatch.setattr(subscriptions, "time", clock)


def copy_records(small: Small, text: str) -> None:
    """Make `COUNT` objects out of each whose name is ``text``, by copying its system records.

    This is much faster than executing a command for each copy.
    """
    keyspace, name = small.node.keyspace, text.encode()
    stored = [record for key, record in keyspace.stores[SYSTEM].live.items() if name in key]
    assert stored
    txn = keyspace.begin()
    for number in range(1, COUNT):
        other = b"%b%05d" % (name[:1], number)
        for record in stored:
            key, value = record.key.replace(name, other), record.value.replace(name, other)
            txn.put(SYSTEM, key, value, record.lease)
    small.node.hub.publish(txn.revision, txn.commit().events)


def take_wide(small: Small) -> Any:
    """Take a full batch in the large group; the first takes only index its topics."""
    while not (taken := small.node.execute(MessageTake(NS, WIDE, SESSION, TAKE_MAX))).token:
        assert taken.has_more
    assert len(taken.deliveries) == TAKE_MAX
    return taken


def add_many_small_objects(small: Small) -> None:
    """Add `COUNT` objects of each kind; a consumer group has a dead letter and a taken message."""
    execute = small.node.execute
    grant = NS, NAME, SESSION, "owner"
    for body in (
        LockAcquire(*grant),
        ElectionCampaign(*grant),
        SemaphoreAcquire(*grant, limit=3),
        LimitTake(*grant, rate=5, per_ms=1000, burst=5),
        GroupJoin(*grant),
        JobStart(*grant),
        ScheduleSet(NS, NAME, "1h"),
        LatchArrive(NS, NAME, "first", 9),
        TopicPublish(NS, NAME, b"x"),
        TopicPublish(NS, NAME, b"x", id="later", delay_ms=60_000),
        ConsumerGroupSet(NS, NAME, NAME),
        ServiceRegister(NS, NAME, SESSION, "first"),
    ):
        execute(body)
    taken = execute(MessageTake(NS, NAME, SESSION))
    execute(MessageSettle(NS, NAME, SESSION, taken.token, back=REJECT_ALL))
    execute(TopicPublish(NS, NAME, b"in flight"))
    execute(MessageTake(NS, NAME, SESSION))
    copy_records(small, NAME)


def add_large_objects(small: Small) -> None:
    """Add the large service, topic and group; thousands of messages are dead, or in flight."""
    execute = small.node.execute
    execute(ServiceRegister(NS, WIDE, SESSION, INSTANCE))
    copy_records(small, INSTANCE)
    for _ in range(2 * COUNT):
        execute(TopicPublish(NS, WIDE, b"x"))
    execute(ConsumerGroupSet(NS, WIDE, ">"))
    for _ in range(COUNT // TAKE_MAX):
        taken = take_wide(small)
        execute(MessageSettle(NS, WIDE, SESSION, taken.token, back=REJECT_ALL))
    for _ in range(COUNT // TAKE_MAX):
        take_wide(small)


def add_keys(small: Small) -> None:
    """Add `COUNT` keys on one lease, whose values sort differently from the keys."""
    txn = small.node.keyspace.begin()
    for number in range(COUNT):
        txn.put(USER, b"k%05d" % number, b"%05d" % (-number % COUNT), LEASE)
    small.node.hub.publish(txn.revision, txn.commit().events)


@pytest.fixture(scope="module")
def large() -> Small:
    """Return a member with thousands of everything, which one session holds."""
    small = Small()
    small.node.open_session(SESSION)
    for lease in range(LEASE, LEASE + COUNT):
        small.node.execute(LeaseGrant(60_000, lease))
    add_many_small_objects(small)
    add_large_objects(small)
    for number in range(COUNT):  # Each of these creates a namespace.
        small.node.execute(TopicPublish(f"team{number}", NAME, b"x"))
    add_keys(small)
    for store in small.node.keyspace.stores:
        store.live = CountedRecords(store.live)
    return small


def all_reads(operations: Mapping[type[Any], Operation]) -> Iterator[Struct]:
    """Build every request that reads records, for one thing among many and for a large one."""
    yield from SPECIAL_READS
    for kind, operation in operations.items():
        module = kind.__module__.rpartition(".")[2]
        if isinstance(operation, Change) or module in (*MEMBER_MODULES, "kv", "audit"):
            continue
        if kind in NOT_GENERATED:
            continue
        fields = [field for field in msgspec.structs.fields(kind) if field.required]
        names_an_object = any(field.name in NAME_FIELDS for field in fields)
        for name in (NAME, WIDE) if names_an_object else (NAME,):
            yield kind(
                **{f.name: name if f.name in NAME_FIELDS else READ_FIELDS[f.name] for f in fields}
            )
    yield TopicSubscribe(NS, ">", "earliest")


async def answered(connection: TestedConnection, body: Struct) -> int:
    """Send a request, and wait until it is answered, or its stream has begun."""
    id = connection.send_request(body)
    is_stream = isinstance(body, StreamRequest) or type(body) is kv.Watch
    for _ in range(TURNS_MAX):
        if id in connection.failures or (id in connection.answers and not is_stream):
            break
        await asyncio.sleep(0)
        if is_stream and connection.raw.get(id):
            await turns()
            break
    return id


async def test_large_reads_yield_to_other_requests(large: Small) -> None:
    """No request reads more than a few thousand records before others get their turn."""
    dispatcher = large.app().state.dispatcher
    too_many_reads: dict[str, int] = {}
    refused: dict[str, Exception] = {}
    longest_list = {
        kind: 0 for kind, served in dispatcher.operations.items() if type(served) is ListQuery
    }
    for body in all_reads(dispatcher.operations):
        connection = TestedConnection(large.node, dispatcher.table)
        meter = ReadsPerTurn()
        id = await answered(connection, body)
        most = meter.stop()
        if most > RECORDS_MAX:
            too_many_reads[repr(body)] = most
        if id in connection.failures:
            refused[repr(body)] = connection.failures[id]
        elif type(body) in longest_list:
            result = connection.answers[id][1]
            lists = [value for value in msgspec.structs.astuple(result) if isinstance(value, list)]
            longest_list[type(body)] = max(longest_list[type(body)], *map(len, lists))
        connection.end()
    assert not too_many_reads
    assert all(isinstance(error, NotApplied) for error in refused.values()), refused
    # The store was large enough: every listing has items, and all but one have thousands.
    assert min(longest_list.values()) >= 1, longest_list
    assert sum(length < COUNT for length in longest_list.values()) <= 1, longest_list


async def test_catching_up_subscribers_share_one_read_budget(large: Small) -> None:
    """Many simultaneous subscribers to everything read no more per turn than one of them alone."""
    connection = TestedConnection(large.node, large.app().state.dispatcher.table)
    meter = ReadsPerTurn()
    for _ in range(8):
        connection.send_request(TopicSubscribe(NS, ">", "earliest"))
    await turns(60)
    assert 0 < meter.stop() <= RECORDS_MAX
    connection.end()
    await turns()  # What waits for its turn belongs to this event loop.


async def test_a_cancelled_stream_sends_no_more_items(large: Small) -> None:
    """A client that cancels a stream gets none of its items any more, however long they are."""
    connection = TestedConnection(large.node, large.app().state.dispatcher.table)
    snapshots = 0
    for wait in range(2, 32, 3):
        id = connection.send_request(ServiceWatch(NS, WIDE))
        await turns(wait)
        items = len(connection.raw.get(id, []))
        connection.cancel_stream(id)
        await turns(30)
        assert len(connection.raw.get(id, [])) == items, wait
        snapshots += items
    # Some streams were cancelled before their snapshot, and some after it.
    assert 0 < snapshots < 10


async def test_the_pages_of_a_listing_add_up_to_all_of_it(large: Small) -> None:
    """Every listing returns pages of the requested size, which together are the full list."""
    dispatcher = large.app().state.dispatcher
    connection = TestedConnection(large.node, dispatcher.table)
    for body in all_reads(dispatcher.operations):
        if type(dispatcher.operations[type(body)]) is not ListQuery:
            continue
        whole = connection.answers[await answered(connection, body)][1]
        (field,) = [name for name in whole.__struct_fields__ if type(getattr(whole, name)) is list]
        items: list[Struct] = []
        page = ""
        while page or not items:
            asked = msgspec.structs.replace(body, limit=PAGE_ITEMS, page=page)
            answer = connection.answers[await answered(connection, asked)][1]
            items += getattr(answer, field)
            page = answer.next
            assert len(getattr(answer, field)) == PAGE_ITEMS or not page
        assert (items, whole.next) == (getattr(whole, field), ""), type(body)
    for wrong in (SessionList(page="x"), SessionList(limit=-1)):
        refusal = connection.failures[await answered(connection, wrong)]
        assert type(refusal) is InvalidRequest


async def test_long_reads_take_turns() -> None:
    """Of any number of long reads, one advances per loop turn and few are in progress."""
    shared = Turns()
    steps: list[tuple[int, int]] = []  # The turn and the reader of each step.
    clock = 0

    async def read(name: int) -> None:
        async with shared:
            for _ in range(3):
                await shared.next()
                steps.append((clock, name))

    tasks = [asyncio.create_task(read(name)) for name in range(READERS_MAX + 2)]
    await asyncio.sleep(0)
    tasks[0].cancel()
    while not all(task.done() for task in tasks):
        clock += 1
        await asyncio.sleep(0)
    assert len({at for at, _ in steps}) == len(steps) == 3 * (READERS_MAX + 1)
    for place in range(len(steps)):
        begun = {name for _, name in steps[: place + 1]}
        unfinished = {name for _, name in steps[place:]}
        assert len(begun & unfinished) <= READERS_MAX


def all_changes(operations: Mapping[type[Any], Operation]) -> Iterator[Struct]:
    """Build every request that changes records, for one thing among many and for a large one."""
    for kind, operation in operations.items():
        module = kind.__module__.rpartition(".")[2]
        if isinstance(operation, Change) and module not in (*MEMBER_MODULES, "kv", "sessions"):
            for name in (NAME, WIDE):
                fields = [field for field in msgspec.structs.fields(kind) if field.required]
                numbers = {field.name: 1 for field in fields if field.type is int}
                known = READ_FIELDS | numbers | CHANGE_FIELDS
                values = {f.name: name if f.name in NAME_FIELDS else known[f.name] for f in fields}
                yield kind(**values or {"prefix": name})  # A quota has no required field.


async def test_applying_an_entry_reads_a_bounded_number_of_records(large: Small) -> None:
    """Applying any entry reads at most a few thousand records."""
    most: dict[str, int] = {}
    refusals = 0
    bodies = all_changes(large.app().state.dispatcher.operations)
    # The removal of the namespace comes last, because it refuses all others.
    for body in sorted(bodies, key=lambda each: isinstance(each, NamespaceRemove)):
        CountedRecords.read = 0
        try:
            large.node.execute(body)
        except NotApplied:
            refusals += 1
        most[repr(body)] = CountedRecords.read
    assert {body: read for body, read in most.items() if read > RECORDS_MAX} == {}
    assert refusals < len(most) / 2  # Most requests were valid, and so did their work.
