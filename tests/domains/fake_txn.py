"""The real state machine without a log, for tests that apply a domain's commands one by one.

Commands get the real transaction, bounds and quotas. Only time is fake: timers fire and sessions
end when a test says so.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

from coordinator.api.reading import NowView
from coordinator.state.domain import Domain, Meta
from coordinator.state.grants import finished_tickets
from coordinator.state.grants.fencing import check_fencing_token
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import SYSTEM, Events
from coordinator.state.machine.applied import Applied
from coordinator.state.machine.entry import EntryTxn
from coordinator.wire.command import FORMAT, Envelope, LeaseContinue, TimerFire
from coordinator.wire.raft import Entry
from coordinator_sdk.errors import error_from_wire
from coordinator_sdk.protocol.kv import Event, Guard, KeyValue
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from tests.support.formats import new_machine

CHUNK_RECORDS = 2
"""So few that every list has several chunks."""

ItemT = TypeVar("ItemT")


def whole(portions: Iterable[list[ItemT]]) -> list[ItemT]:
    """Return all items of a list."""
    return [item for portion in portions for item in portion]


class FakeMachine(NowView):
    """Applies commands to a `Machine`, and is the view through which queries read the result.

    Args:
        domains: The domains whose commands it applies.
        sessions: How many sessions are open at first, numbered from 1.
        format: The cluster's format.

    Attributes:
        state: The state machine.
        term: The term of the next entries.
        clock_ms: The timestamp of the next entries.
        log: The events of the system records, by revision.
        watchers: Called with each revision and those events.
    """

    def __init__(self, *domains: Domain, sessions: int = 0, format: int = FORMAT) -> None:
        self.state = new_machine(domains, format=format)
        self.state.on_fault = _raise
        super().__init__(self.state.keyspace)
        self.term, self.clock_ms = 1, 1_000_000
        self.log: dict[int, list[Event]] = {}
        self.watchers: list[Callable[[int, list[Event]], None]] = []
        for session in range(1, sessions + 1):
            self.open_session(session)

    @property
    def format(self) -> int:
        """The cluster's format."""
        return self.state.format

    @format.setter
    def format(self, format: int) -> None:
        self.state.format = format

    @property
    def published(self) -> int:
        """The revision of the last entry that changed a key."""
        return self.state.keyspace.revision

    @property
    def live(self) -> dict[bytes, KeyValue]:
        """A copy of the system records."""
        return dict(self.state.keyspace.stores[SYSTEM].live)

    @property
    def keys(self) -> list[bytes]:
        """The keys of the system records, in order."""
        return sorted(self.state.keyspace.stores[SYSTEM].live)

    @property
    def timers(self) -> dict[bytes, int]:
        """The duration of every running timer, by its key."""
        return {key: timer.duration_ms for key, timer in self.state.timers.records.items()}

    def chunks(self, start: bytes, end: bytes) -> Iterator[list[KeyValue]]:
        records = self.scan(start, end)
        for at in range(0, len(records), CHUNK_RECORDS):
            yield records[at : at + CHUNK_RECORDS]

    def apply(self, command: Any) -> Any:
        """Apply a command as the next entry; return its result or raise its error."""
        state = self.state
        envelope = Envelope(FORMAT, 0, 0, 0, "", "", "", "", self.clock_ms, command)
        steps = state.apply(Entry(self.term, state.index + 1, data=state.codec.encode(envelope)))
        applied = steps if isinstance(steps, Applied) else drain(steps)
        self._publish(applied.events)
        assert applied.outcome is not None
        if applied.outcome.error is not None:
            raise error_from_wire(*applied.outcome.error)
        return applied.outcome.result

    @contextmanager
    def entry(self) -> Iterator[EntryTxn]:
        """Open the transaction of the next entry, for changes that no single command makes."""
        state = self.state
        state.index += 1
        state.advance_clock(self.clock_ms)
        txn = EntryTxn(state, Meta(state.index, self.term, 0, 0, "", "", state.clock_ms))
        try:
            yield txn
        except BaseException:
            txn.rollback()
            raise
        txn.charge(may_refuse=False)
        self._publish(txn.commit().events)

    def _publish(self, changes: Events) -> None:
        self.revision = self.published
        if events := [event for space, event in changes if space == SYSTEM]:
            self.log[self.revision] = events
            for watcher in list(self.watchers):
                watcher(self.revision, events)

    def check_guard(self, guard: Guard) -> None:
        """Raise the error with which the state machine would refuse a write under a guard."""
        with self.entry() as txn:
            check_fencing_token(txn, guard)

    def open_session(self, session: int, application: str = "app", host: str = "host") -> int:
        """Open a session."""
        self.apply(SessionOpen(10_000, session, application, host, 7))
        return session

    def end_session(self, session: int) -> None:
        """End a session, and run all its hooks."""
        self.apply(SessionClose(session))
        while self.state.hooks:
            self.apply(LeaseContinue())

    def forget_tickets(self) -> None:
        """Let the minute pass for which released and cancelled tickets are remembered."""
        for key in self.timers:
            if key.startswith(finished_tickets.PREFIXES):
                self.run_timer(key)

    def end_lease(self, lease: int) -> list[KeyValue]:
        """End a lease as if its hooks did not fit into the entry; return its records."""
        with self.entry() as txn:
            txn.keys.revoke_lease(lease)
            return [event.prev_kv for _, event in txn.keys.events if event.prev_kv is not None]

    def run_hooks(self, gone: list[KeyValue]) -> None:
        """Run the hooks for records that `end_lease` has returned."""
        self.state.hooks.extend(gone)
        self.apply(LeaseContinue())

    def run_timer(self, key: bytes) -> None:
        """Fire a timer."""
        self.apply(TimerFire(key, self.state.timers.records[key].generation))


def _raise(command: Any, error: Exception) -> None:
    """Fail the test with the exception that a member would contain."""
    raise error
