"""Applying a batch of commands at once has the same result as applying each entry."""

import random
from collections import Counter
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.domains.topics.model import message_key
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.keyspace.records import OVERHEAD_BYTES, SYSTEM
from coordinator.state.machine import requests
from coordinator.state.machine.applied import Applied
from coordinator.state.machine.batches import BATCH_EVENTS, apply_batch
from coordinator.state.machine.machine import Machine
from coordinator.wire import systemkey
from coordinator.wire.command import FORMAT, Envelope, QuotaSet
from coordinator.wire.raft import Entry
from coordinator_sdk.protocol.auth import (
    Access,
    AuthEnable,
    DomainPermission,
    KeyPermission,
    RoleAdd,
    RoleGrant,
    UserAdd,
    UserGrantRole,
)
from coordinator_sdk.protocol.cluster import ClientRegister
from coordinator_sdk.protocol.kv import (
    Compact,
    Delete,
    Guard,
    LeaseGrant,
    LeaseRevoke,
    Put,
    PutResult,
    Txn,
)
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire, SemaphoreRelease
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicDelete,
    TopicPublish,
    TopicPublishResult,
)
from tests.support.formats import new_machine
from tests.support.stepped import state_of
from tests.support.usage import counters, recount

CLIENTS = (5, 6)
LEASE = 9
TOPICS = [
    TopicCreate("default", "orders", Retention(0, 25, 0)),
    TopicCreate("default", "orders.eu", Retention(0, 0, 3000)),
]
USERS: list[Any] = [
    *[UserAdd(user, no_password=True) for user in ("root", "writer")],
    RoleAdd("some"),
    RoleGrant("some", KeyPermission(int(Access.READWRITE), b"a", b"c")),
    RoleGrant("some", domain=DomainPermission("topic:publish", "default", "orders*")),
    UserGrantRole("writer", "some"),
    AuthEnable(),
]


class Log:
    """Draws a log in which batches of puts and publishes meet everything that ends them."""

    def __init__(self, seed: int, *, has_users: bool) -> None:
        self.draw = random.Random(seed)
        self.entries: list[Entry] = []
        self.clock_ms = 1_700_000_000_000
        self.sequences = dict.fromkeys(CLIENTS, 0)
        self.actors = ["writer", "writer", "root", ""] if has_users else [""]
        self.actor = ""
        for client in CLIENTS:
            self.add(ClientRegister(client))
        for body in [LeaseGrant(60_000, LEASE), *TOPICS, *(USERS if has_users else [])]:
            self.add(body)
        self.add(QuotaSet(90_000), cause="test")
        while len(self.entries) < 400:
            self._add_frame()

    def add(self, body: Any, client: int = 0, sequence: int = 0, cause: str = "") -> None:
        """Add an entry."""
        envelope = Envelope(
            FORMAT,
            client,
            sequence,
            max(0, sequence - self.draw.choice((5, 40, 400))),
            self.actor,
            self.draw.choice(("here",) * 20 + ("there",)),
            cause,
            self.draw.choice(("",) * 30 + ("trace",)),
            self.clock_ms,
            body,
            1 << 40,
        )
        term = 1 + len(self.entries) // 150
        self.entries.append(Entry(term, len(self.entries) + 2, data=encode(envelope)))

    def _add_frame(self) -> None:
        """Add what a client sends at once, at times with something else in it."""
        draw = self.draw
        self.clock_ms += draw.choice((0, 1, 5, 900, 3000, -2000, 40_000_000))
        client = draw.choice((0, *CLIENTS, *CLIENTS, *CLIENTS, 404))
        command = draw.choice((self._command, self._message))
        for _ in range(draw.choice((1, 2, 20, 60))):
            sequence = 0
            if draw.random() < 0.1:
                self.actor = draw.choice(self.actors)
            if client in CLIENTS:
                self.sequences[client] += 1
                sequence = self.sequences[client]
                if draw.random() < 0.03:
                    sequence = max(1, sequence - draw.randrange(60))  # A retry, or out of order.
            self.add(command(), client, sequence)

    def _command(self) -> Any:
        draw = self.draw
        key = draw.choice((b"a", b"aa", b"b", b"bb", b"d", b"%d" % draw.randrange(30)))
        value = draw.randbytes(draw.choice((0, 3, 300)))
        if draw.random() < 0.93:
            return Put(key, value)
        return draw.choice(
            (
                Put(key, value, lease=LEASE),
                Put(key, value, lease=404),
                Put(key, value, prev_kv=True),
                Put(key, ignore_value=True),
                Put(key, value, ignore_lease=True),
                Put(key, value, guard=Guard("locks", "default", "x", 3, 4, "me")),
                Delete(key),
                Delete(b"a", b"c"),
                Txn(success=[Put(b"x", b"kv.put"), Delete(b"a")]),
                Compact(draw.randrange(1, 300)),
                LeaseRevoke(LEASE),
            )
        )

    def _message(self) -> Any:
        draw = self.draw
        topic = draw.choice(("orders", "orders", "orders.eu", "bills"))
        payload = draw.randbytes(draw.choice((0, 3, 300)))
        if draw.random() < 0.95:
            return TopicPublish("default", topic, payload, draw.choice(({}, {}, {"kind": "new"})))
        retention = Retention(0, draw.choice((0, 12, 100)), draw.choice((0, 9000)))
        return draw.choice(
            (
                TopicPublish("default", topic, payload, id=str(draw.randrange(9))),
                TopicPublish("default", topic, payload, expected_sequence=draw.randrange(9)),
                TopicPublish("default", topic, payload, delay_ms=1000),
                TopicPublish("default", topic, payload, at_ms=self.clock_ms + 1000),
                TopicPublish(
                    "default", topic, payload, guard=Guard("locks", "default", "x", 3, 4, "me")
                ),
                TopicCreate("default", topic, retention),
                TopicDelete("default", topic),
            )
        )


encode = new_machine(format=FORMAT).codec.encode


def whole_state(machine: Machine) -> dict[str, Any]:
    """Give what is replicated, and what the state database gets of it."""
    changes, keyspace = machine.changes, machine.keyspace
    log = keyspace.log
    return state_of(machine) | {
        "rows": (changes.versions, changes.dropped, changes.leases),
        "clients": machine.requests.dump_changes(),
        "results": (dict(machine.requests._clients_with_results), machine.requests._bytes.total),
        "audit": dict(machine.audit_log.changed),
        "tail": [log.events(revision) for revision in range(log.first, log.last + 1)],
        "tail bytes": (log.first, log.last, log.bytes_held),
        "bytes": (keyspace.bytes_used, keyspace.history_bytes, keyspace.written_bytes),
        "times": keyspace.times.samples(),
        "keys": [list(store.keys) for store in keyspace.stores],
        "deleted_keys": [list(store.deleted_keys) for store in keyspace.stores],
        "chains": [machine.chain_at(index) for index in range(2, machine.index + 1)],
    }


@pytest.mark.medium
@pytest.mark.parametrize("format", [1, FORMAT])
@pytest.mark.parametrize("has_users", [False, True])
def test_batches_give_the_same_result_as_the_general_path(format: int, has_users: bool):
    """State, hash chains, events and rows are the same, whatever a batch contains."""
    applied_in_batches = Counter[type[Any]]()
    pushed_out = 0
    for seed in range(10):
        log = Log(seed, has_users=has_users)
        judge, machine = new_machine(format=format), new_machine(format=format)
        entries, position = log.entries, 0
        while position < len(entries):
            batch = apply_batch(machine, entries, position, len(entries))
            if batch is not None:
                for outcome, events in zip(batch.outcomes, batch.changes, strict=True):
                    applied = judge.apply(entries[position])
                    assert applied == Applied(entries[position].index, outcome, events)
                    position += 1
                    applied_in_batches[type(outcome.result)] += 1
                pushed_out += sum([len(events) - 1 for events in batch.changes if events])
            else:
                assert machine.apply(entries[position]) == judge.apply(entries[position])
                position += 1
            assert machine.chain == judge.chain, (seed, position)
        assert whole_state(machine) == whole_state(judge), seed
        changes = machine.changes
        sizes = [len(row[3]) + len(row[7]) + OVERHEAD_BYTES for row in changes.versions]
        assert sum(sizes) == machine.keyspace.written_bytes - changes.written_bytes
    assert min(applied_in_batches[PutResult], applied_in_batches[TopicPublishResult]) > 150
    assert pushed_out > 20


@pytest.mark.parametrize("seed", range(6))
def test_batches_are_counted_and_refused_like_single_entries(seed: int):
    """A batch ends before a quota could refuse any of it, whichever owners its keys have."""
    log = Log(seed, has_users=False)
    quotas = [
        QuotaPut("default", max_bytes=12_000 * (1 + seed % 2), max_objects=40 + 20 * seed),
        QuotaPut("default", "a"),
        QuotaPut(prefix="1", max_objects=4),
        QuotaPut(prefix="b", max_bytes=500),
    ]
    for position, quota in enumerate(quotas, 6):
        log.add(quota)
        former = log.entries[position]
        log.entries[position] = Entry(former.term, former.index, data=log.entries.pop().data)
    judge, machine = new_machine(format=FORMAT), new_machine(format=FORMAT)
    entries, batched, refused = log.entries, 0, 0
    while (position := machine.index - 1) < len(entries):
        if batch := apply_batch(machine, entries, position, len(entries)):
            batched += len(batch.outcomes)
            refused += "has used up" in repr(batch.outcomes)
        else:
            applied = machine.apply(entries[position])
            refused += "has used up" in repr(applied)
        for entry in entries[position : machine.index - 1]:
            judge.apply(entry)
        assert (machine.chain, counters(machine)) == (judge.chain, counters(judge))
    assert counters(machine) == recount(machine)
    assert batched
    assert refused


class MixedLog:
    """Draws a log in which many clients send all commands of batches, and applies it one by one.

    Attributes:
        judge: The machine that has applied the log by the general path.
        applied: What that returned for each entry.
        table_bytes: The size of the results in its request table after each entry.
    """

    CLIENTS = (0, 5, 6, 7, 8)

    def __init__(self, seed: int, format: int) -> None:
        self.draw = draw = random.Random(seed)
        self.judge = new_machine(format=format)
        self.entries: list[Entry] = []
        self.applied: list[Applied] = []
        self.table_bytes: list[int] = []
        self.clock_ms = 1_700_000_000_000
        self.sent: dict[int, list[Any]] = {client: [] for client in self.CLIENTS}
        self.floors = dict.fromkeys(self.CLIENTS, 0)
        self.releases: list[Any] = []
        self.actors = dict.fromkeys(self.CLIENTS, "")
        for body in [*map(ClientRegister, self.CLIENTS[1:]), LeaseGrant(60_000, LEASE), *TOPICS]:
            self.add(body)
        if seed % 2:
            actions = "lock:acquire", "service:register"
            grants = [DomainPermission(action, "default", "a*") for action in actions]
            for body in *USERS[:-1], *[RoleGrant("some", domain=one) for one in grants], USERS[-1]:
                self.add(body)
            self.actors = {0: "root", 5: "root", 6: "writer", 7: "writer", 8: "root"}
        for client in self.CLIENTS:
            self.add(SessionOpen(60_000, 100 + client), client)
        if seed % 3 == 0 and format == FORMAT:
            self.add(QuotaPut("default", max_bytes=9000, max_objects=25))
        if seed % 5 == 0:
            self.add(QuotaSet(60_000), cause="test")
        while len(self.entries) < 300:
            self.clock_ms += draw.choice((0, 0, 0, 0, 1, 900))
            client = draw.choice(self.CLIENTS)
            self.floors[client] = max(0, len(self.sent[client]) - draw.choice((0, 5, 400)))
            for _ in range(draw.choice((1, 1, 2, 3, 8))):
                self._add_request(client)

    def add(self, body: Any, client: int = 0, sequence: int = 0, cause: str = "") -> Any:
        """Add an entry, and give its result."""
        if client and not sequence:
            self.sent[client].append(body)
            sequence = len(self.sent[client])
        floor = min(sequence, self.floors[client])
        sender = self.actors[client], f"address of {client}", cause, ""
        envelope = Envelope(FORMAT, client, sequence, floor, *sender, self.clock_ms, body, 1 << 40)
        entry = Entry(1 + len(self.entries) // 150, len(self.entries) + 2, data=encode(envelope))
        applied = self.judge.apply(entry)
        assert isinstance(applied, Applied)
        assert applied.outcome is not None
        self.entries.append(entry)
        self.applied.append(applied)
        self.table_bytes.append(self.judge.requests._bytes.total)
        return applied.outcome.result

    def _add_request(self, client: int) -> None:
        draw, sent = self.draw, self.sent[client]
        name, session = draw.choice(("a", "a", "ab", "b")), 100 + client
        value = draw.randbytes(draw.choice((0, 3, 300)))
        chance = draw.random()
        if chance < 0.03 and sent:
            sequence = draw.randint(max(1, len(sent) - 6), len(sent))
            self.add(sent[sequence - 1], client, sequence)
        elif chance < 0.05:
            session_again = SessionClose(session), SessionOpen(60_000, session)
            compact = Compact(self.judge.keyspace.revision)
            for body in draw.choice((session_again, [compact], [Delete(name.encode())])):
                self.add(body, client)
        elif chance < 0.25 and self.releases:
            self.add(self.releases.pop(draw.randrange(len(self.releases))), client)
        elif chance < 0.5:
            self._acquire(client, ("default", name, session, f"owner {draw.randrange(4)}"))
        elif chance < 0.6:
            instance, port = f"i{draw.randrange(20)}", draw.randrange(1, 3)
            self.add(ServiceRegister("default", name, session, instance, "host", port), client)
        elif chance < 0.8:
            lease, prev_kv = draw.choice((0, 0, 0, LEASE, 404)), draw.random() < 0.4
            big = bytes(5000) if draw.random() < 0.2 else value
            self.add(Put(name.encode(), big, lease=lease, prev_kv=prev_kv), client)
        else:
            topic, id = draw.choice(("orders", "orders.eu")), draw.choice(("", "", "", "x", "y"))
            self.add(TopicPublish("default", topic, value, id=id), client)

    def _acquire(self, client: int, place: tuple[str, str, int, str]) -> None:
        ticket, timeout_ms = f"t{len(self.entries)}", self.draw.choice((None, 0, 0, 5000))
        is_lock = self.draw.random() < 0.5 or self.judge.format < 2
        request = (
            LockAcquire(*place, ticket, timeout_ms)
            if is_lock
            else SemaphoreAcquire(*place, 2, 1, ticket, timeout_ms)
        )
        self.add(request, client)
        # Any holder may be released, also one that was granted from the queue.
        self.releases = []
        for key, record in self.judge.keyspace.stores[SYSTEM].live.items():
            namespace, domain, kind, *names = systemkey.unpack(key)
            if kind == "holder" and record.lease:
                release = LockRelease if domain == "locks" else SemaphoreRelease
                holder = record.lease, decode_holder(record.value).owner, record.create_revision
                self.releases.append(release(str(namespace), str(names[0]), *holder))


@pytest.mark.medium
@pytest.mark.parametrize(
    ("format", "limits"),
    [
        (1, {}),
        (5, {"TABLE_BYTES_MAX": 100}),
        (FORMAT, {}),
        (FORMAT, {"TABLE_BYTES_MAX": 100}),
        (FORMAT, {"CLIENT_BYTES_MAX": 100}),
        (FORMAT, {"RECORDS_MAX": 20}),
    ],
    ids=str,
)
def test_no_result_depends_on_how_commands_are_batched(
    format: int, limits: dict[str, int], monkeypatch: pytest.MonkeyPatch
):
    """Any mix of commands and clients, cut into batches anywhere, gives the state, hash chain and
    outcomes of the general path; also while the request table overflows."""
    for name, limit in limits.items():
        monkeypatch.setattr(requests, name, limit)
    batched, refused, mixed = Counter[type[Any]](), 0, 0
    for seed in range(6):
        log, machine = MixedLog(seed + 6 * len(limits), format), new_machine(format=format)
        entries = log.entries
        while (start := machine.index - 1) < len(entries):
            end = min(len(entries), start + log.draw.choice((1, 2, 7, 64)))
            batch = apply_batch(machine, entries, start, end)
            if batch is None:
                assert machine.apply(entries[start]) == log.applied[start], (seed, start)
                continue
            expected = log.applied[start : machine.index - 1]
            assert batch.outcomes == [each.outcome for each in expected], (seed, start)
            assert batch.changes == [each.events for each in expected], (seed, start)
            assert machine.requests._bytes.total == log.table_bytes[machine.index - 2], (
                seed,
                start,
            )
            sent = [machine.codec.decode(each.data) for each in entries[start : machine.index - 1]]
            kinds = [type(each.body) for each in sent]
            batched.update(
                kind for kind, events in zip(kinds, batch.changes, strict=True) if events
            )
            refused += any(outcome.error for outcome in batch.outcomes)
            mixed += len(set(kinds)) > 2 and len({each.client for each in sent}) > 2
        assert whole_state(machine) == whole_state(log.judge), seed
    absent = {SemaphoreAcquire, SemaphoreRelease} if format == 1 else set()
    assert set(batched) == machine.batched - absent
    assert min(*batched.values(), refused, mixed) >= 10


def test_a_batch_of_transactions_is_bounded():
    """A batch ends after a number of changes, so that the member can check the time."""
    machine, count = new_machine(format=FORMAT), 2 * BATCH_EVENTS
    envelope = Envelope(FORMAT, 0, 0, 0, "", "", "", "", 1, Put(b"key", prev_kv=True))
    entries = [Entry(1, index, data=encode(envelope)) for index in range(2, 2 + count)]
    batch = apply_batch(machine, entries, 0, count)
    assert batch is not None
    assert (len(batch.outcomes), batch.is_full) == (BATCH_EVENTS, True)


def test_batches_contain_nothing_for_the_event_log():
    """Nothing that happens in a batch belongs in the event log, which does not see batches."""
    operations = {str(kind.__struct_config__.tag) for kind in new_machine(format=FORMAT).batched}
    reported = frozenset[str]().union(*(api.events.operations for api in apis()))
    assert reported
    assert operations.isdisjoint(reported)


@pytest.mark.medium
@pytest.mark.parametrize("kind", ["topic", "holder", "instance"])
def test_a_command_that_raises_fails_alone(kind: str):
    """A record that can't be decoded fails the commands that read it, as it does outside a batch,
    and does not stop the member."""
    log, machine = MixedLog(2, FORMAT), new_machine(format=FORMAT)
    session = log.add(SessionOpen(60_000, 99)).session
    commands = [
        TopicPublish("default", "orders", b"1"),
        LockAcquire("default", "damaged", session, "owner", "ticket"),
        ServiceRegister("default", "damaged", session, "one", "host", 1),
        Put(b"key"),
    ]
    for body in commands:
        log.add(body)
    for entry in log.entries:
        machine.apply(entry)
    faults = list[Any]()
    machine.on_fault = lambda body, error: faults.append(body)
    for each in log.judge, machine:
        txn = each.keyspace.begin(each.clock_ms)
        for key, record in list(each.keyspace.stores[SYSTEM].live.items()):
            if systemkey.unpack(key)[2] == kind:
                txn.put(SYSTEM, key, b"\xc1", record.lease)
        txn.commit()
    start = len(log.entries)
    for body in commands * 2:
        log.add(body, client=5)
    batch = apply_batch(machine, log.entries, start, len(log.entries))
    assert batch is not None
    assert batch.outcomes == [each.outcome for each in log.applied[start:]]
    assert len(faults) == sum(outcome.error is not None for outcome in batch.outcomes) == 2
    assert machine.chain == log.judge.chain


@pytest.mark.medium
@pytest.mark.parametrize("damaged", range(1, 9))
def test_a_publish_that_pushes_out_several_meets_the_same_damage(damaged: int):
    """Members batch the log differently, so a batch must decode the same messages as an entry."""
    log, machine = MixedLog(2, FORMAT), new_machine(format=FORMAT)
    log.add(TopicCreate("default", "sized", Retention(0, 0, 8500)))
    for _ in range(8):
        log.add(TopicPublish("default", "sized", bytes(1000)))
    for entry in log.entries:
        machine.apply(entry)
    for each in log.judge, machine:
        txn = each.keyspace.begin(each.clock_ms)
        txn.put(SYSTEM, message_key("default", "sized", damaged), b"\xc1", 0)
        txn.commit()
    start = len(log.entries)
    log.add(TopicPublish("default", "sized", bytes(2000)), client=5)
    batch = apply_batch(machine, log.entries, start, len(log.entries))
    assert batch is not None
    assert batch.outcomes == [log.applied[start].outcome]
    assert machine.chain == log.judge.chain
