"""An in-memory state machine: applies a domain's commands to a dict, with leases and timers.

It does what the state machine does, without a log: one revision per command that changes a
key, nothing changed by a rejected command, hooks after a lease's keys are gone.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from copy import deepcopy
from typing import Any, TypeVar

from coordinator.state.domain import Domain, Meta
from coordinator.state.sessions import records
from coordinator.state.sessions.records import SessionRecord
from coordinator.wire import systemkey
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import NotApplied
from coordinator_sdk.protocol.kv import Event, EventType, KeyValue, Put

CHUNK_RECORDS = 2
"""So few that whatever is listed lies in several portions."""

ItemT = TypeVar("ItemT")


def whole(portions: Iterable[list[ItemT]]) -> list[ItemT]:
    """Return all items of a list."""
    return [item for portion in portions for item in portion]


class FakeView:
    """The records at one revision; reads see what was written last."""

    def __init__(self, revision: int = 1) -> None:
        self.revision = revision
        self.live: dict[bytes, KeyValue] = {}
        self.keys: list[bytes] = []

    def get(self, key: bytes) -> KeyValue | None:
        return self.live.get(key)

    def scan(
        self, start: bytes, end: bytes, limit: int = 0, reverse: bool = False
    ) -> list[KeyValue]:
        low, high = bisect_left(self.keys, start), bisect_left(self.keys, end)
        if reverse:
            low = max(low, high - limit) if limit else low
            return [self.live[key] for key in reversed(self.keys[low:high])]
        return [
            self.live[key] for key in self.keys[low : min(high, low + limit) if limit else high]
        ]

    def chunks(self, start: bytes, end: bytes) -> Iterator[list[KeyValue]]:
        records = self.scan(start, end)
        for at in range(0, len(records), CHUNK_RECORDS):
            yield records[at : at + CHUNK_RECORDS]

    def count(self, start: bytes, end: bytes, limit: int = 0) -> int:
        found = bisect_left(self.keys, end) - bisect_left(self.keys, start)
        return min(found, limit) if limit else found


class FakeMachine(FakeView):
    """The records, as one entry after the other changes them; also its own `DomainTxn`.

    Args:
        domains: The domains whose commands it applies.
        sessions: How many sessions are open at first, numbered from 1.

    Attributes:
        timers: Key and duration of every timer that runs.
        log: The events of every revision.
        watchers: Called with each revision and its events.
    """

    def __init__(self, *domains: Domain, sessions: int = 0) -> None:
        super().__init__()
        self.domains = {domain.name: domain for domain in domains}
        self.commands = {
            kind: command.apply for domain in domains for kind, command in domain.commands.items()
        }
        self.meta = Meta(0, 1, 0, 0, "", "", 1_000_000)
        self.format = FORMAT
        self.leases: dict[int, dict[bytes, None]] = {}
        self.timers: dict[bytes, int] = {}
        self.log: dict[int, list[Event]] = {}
        self.watchers: list[Callable[[int, list[Event]], None]] = []
        self.events: list[Event] = []
        self.life = 0
        self.quota_bytes = self.reserve_start_bytes = 2 << 30
        self.live_bytes = 0
        self.refuses_growth = False
        self.user_keys: dict[bytes, bytes] = {}
        """What commands have written for users beside their own records."""
        self.published = 1
        """The revision of the last finished entry; ``revision`` is the next one within one."""
        for session in range(1, sessions + 1):
            self.open_session(session)

    # ------------------------------------------------------------ what a command sees

    @property
    def writes(self) -> int:
        return len(self.events)

    def put(self, key: bytes, value: bytes, lease: int = 0) -> KeyValue:
        assert not lease or lease in self.leases, "a record hangs on a lease that lives"
        old = self.live.get(key)
        if old is None:
            insort(self.keys, key)
            record = KeyValue(key, self.revision, self.revision, 1, lease, value)
        else:
            self.leases.get(old.lease, {}).pop(key, None)
            created, version = old.create_revision, old.version + 1
            record = KeyValue(key, created, self.revision, version, lease, value)
        self.live[key] = record
        if lease:
            self.leases[lease][key] = None
        self.events.append(Event(EventType.PUT, record, old))
        return record

    def delete(self, key: bytes) -> KeyValue | None:
        old = self.live.pop(key, None)
        if old is not None:
            del self.keys[bisect_left(self.keys, key)]
            self.leases.get(old.lease, {}).pop(key, None)
            gone = KeyValue(key, mod_revision=self.revision)
            self.events.append(Event(EventType.DELETE, gone, old))
        return old

    def count_attached(self, domain: str, kind: str) -> int:
        attached = [key for keys in self.leases.values() for key in keys]
        return sum(systemkey.unpack(key)[1:3] == (domain, kind) for key in attached)

    def set_timer(self, key: bytes, duration_ms: int) -> None:
        assert duration_ms > 0
        self.timers[key] = duration_ms

    def cancel_timer(self, key: bytes) -> None:
        self.timers.pop(key, None)

    def lease_exists(self, lease: int) -> bool:
        return lease in self.leases

    def sender_may_all(self, action: str, namespace: str, prefix: str) -> bool:
        return True

    def sender_may(self, action: str, namespace: str, name: str) -> bool:
        return True

    def quota_refusal(self, namespace: str, overhead_of: str = "", added_bytes: int = 0) -> None:
        """No namespace has a quota."""

    def perform(self, command: Any) -> Any:
        if isinstance(command, Put):
            self.user_keys[command.key] = command.value
            return None
        return self.commands[type(command)](self, command)

    # ------------------------------------------------------------ what a test does

    @contextmanager
    def entry(self) -> Iterator[None]:
        """One log entry: all or nothing, and a revision if a key changed."""
        before = (dict(self.live), list(self.keys), deepcopy(self.leases), dict(self.timers))
        user_keys = dict(self.user_keys)
        self.meta.index += 1
        self.revision = self.published + 1
        try:
            yield
        except NotApplied:
            self.live, self.keys, self.leases, self.timers = before
            self.user_keys = user_keys
            self.events = []
            raise
        finally:
            events, self.events = self.events, []
            if events:
                self.published += 1
                self.log[self.published] = events
            self.revision = self.published
        if events:
            for watcher in list(self.watchers):
                watcher(self.published, events)

    def apply(self, command: Any) -> Any:
        """Apply a command as the next entry."""
        with self.entry():
            return self.commands[type(command)](self, command)

    def open_session(self, session: int, application: str = "app", host: str = "host") -> int:
        """Open a session."""
        with self.entry():
            self.leases[session] = {}
            record = SessionRecord(session, 10_000, application, host, 7, "", "", 0, {})
            self.put(records.key(session), records.encode(record), session)
        return session

    def end_lease(self, lease: int) -> list[KeyValue]:
        """Remove a lease and its records, and return what the hooks still have to process."""
        with self.entry():
            keys = list(self.leases.pop(lease))
            gone = [record for key in keys if (record := self.delete(key)) is not None]
        return gone

    def run_hooks(self, gone: list[KeyValue]) -> None:
        """Run the hooks for the records of an ended lease, as a continuation entry."""
        with self.entry():
            for record in gone:
                domain = self.domains.get(str(systemkey.unpack(record.key)[1]))
                if domain is not None and domain.on_lease_end is not None:
                    domain.on_lease_end(self, record)

    def end_session(self, session: int) -> None:
        """End a session: its records and the hooks in one revision."""
        with self.entry():
            keys = list(self.leases.pop(session))
            gone = [record for key in keys if (record := self.delete(key)) is not None]
            for record in gone:
                domain = self.domains.get(str(systemkey.unpack(record.key)[1]))
                if domain is not None and domain.on_lease_end is not None:
                    domain.on_lease_end(self, record)

    def run_timer(self, key: bytes) -> None:
        """Fire a timer."""
        with self.entry():
            del self.timers[key]
            on_timer = self.domains[str(systemkey.unpack(key)[1])].on_timer
            assert on_timer is not None
            on_timer(self, key)
