"""What a domain is to the replica, and the view of one log entry that its commands get."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from msgspec import Struct

from coordinator.access.rules import Rule
from coordinator.replica.formats import OLDEST
from coordinator.sessions import records
from coordinator_sdk.protocol.kv import KeyValue

if TYPE_CHECKING:
    from coordinator.sessions.records import SessionRecord


class Meta(Struct, gc=False):
    """Facts about the entry that is being applied.

    Attributes:
        index: Position in the log.
        term: Term of the entry.
        client: Client id of the request, 0 if none.
        sequence: Number of the request.
        actor: Who asked.
        origin: From where.
        clock_ms: The cluster's clock, for timestamps only; it may come back after an error.
    """

    index: int
    term: int
    client: int
    sequence: int
    actor: str
    origin: str
    clock_ms: int


class Records(Protocol):
    """The system keyspace at one revision, as queries read it."""

    def get(self, key: bytes) -> KeyValue | None:
        """Read one record."""

    def scan(
        self, start: bytes, end: bytes, limit: int = 0, reverse: bool = False
    ) -> list[KeyValue]:
        """Read the records with start <= key < end; ``limit`` 0 means all, if they are few."""

    def count(self, start: bytes, end: bytes) -> int:
        """Count the records with start <= key < end."""


class ListableRecords(Records, Protocol):
    """As `Records`, for what may be long lists."""

    def chunks(self, start: bytes, end: bytes) -> Iterator[list[KeyValue]]:
        """Read the records with start <= key < end in portions, however many there are.

        Between two portions one may pause, where the reader allows it.
        """


class DomainTxn(Protocol):
    """The system keyspace, the timers and the sessions, as one entry may change them.

    Every change lands in the one revision of the entry. Reads see the entry's own writes.
    A command reads a bounded number of keys and touches nothing but this.
    """

    meta: Meta
    revision: int
    """The revision that this entry makes, if it changes a key."""
    format: int
    """What all members understand here: behave as later releases do only from theirs on."""

    @property
    def life(self) -> int:
        """The revision at which a restored cluster began; 0 for one that never was.

        Numbers that others keep, and that begin anew with a backup, go on from here.
        """

    def get(self, key: bytes) -> KeyValue | None:
        """Read one record."""

    def put(self, key: bytes, value: bytes, lease: int = 0) -> KeyValue:
        """Write one record; ``lease`` ties its life to a lease or session."""

    def delete(self, key: bytes) -> KeyValue | None:
        """Delete one record; gives what was there."""

    def scan(
        self, start: bytes, end: bytes, limit: int = 1000, reverse: bool = False
    ) -> list[KeyValue]:
        """Read up to ``limit`` records with start <= key < end, in (reverse) key order."""

    def count(self, start: bytes, end: bytes, limit: int = 1000) -> int:
        """Count records in the range, giving up at ``limit``."""

    def set_timer(self, key: bytes, duration_ms: int) -> None:
        """Call the domain's ``on_timer`` with ``key`` after that long; replaces a former timer.

        ``key`` is a system key of the domain, existing or not.
        """

    def cancel_timer(self, key: bytes) -> None:
        """Forget a timer, if there is one."""

    def lease_exists(self, lease: int) -> bool:
        """Tell whether a lease (or session) lives."""

    def perform(self, command: Any) -> Any:
        """Apply another command as a part of this entry, such as a put of a user's key.

        Whether its sender may give it is for the rule of the command that brings it.
        """


class PlainView(Protocol):
    """The system keyspace as it is before a run of plain commands.

    Attributes:
        life: As in `DomainTxn`.
        clock_ms: The cluster's clock, the same for the whole run.
    """

    life: int
    clock_ms: int

    def get(self, key: bytes) -> KeyValue | None:
        """Read one record."""

    def scan(
        self, start: bytes, end: bytes, limit: int = 1, reverse: bool = False
    ) -> list[KeyValue]:
        """Read up to ``limit`` records with start <= key < end, in (reverse) key order."""


PlainWrite = tuple[bytes, bytes, Any, Sequence[bytes]]
"""All that a plain command does: the key and the value that it writes, its result, and the keys
that it deletes. Those were there before the run."""

PlainWriter = Callable[[Any, int], PlainWrite | None]
"""Gives what a command writes that makes a revision; None if it is not plain, and the run ends.

What it has given counts as written when it is asked for the next one."""


@dataclass(frozen=True)
class DomainCommand:
    """A command of a domain: what it does, and who may give it.

    Attributes:
        apply: Applies it. Returns a result struct, or raises a `NotApplied` error, after which
            nothing is changed.
        rule: What it needs of whoever gives it; None for what only members propose.
        is_consuming: Whether to refuse it while the quota is used up. Not for what gives something
            back, or must work in an emergency.
        since: The format of the cluster from which on it may be used; that of its later fields
            stands in the request, in ``fields_since``.
        plain: Begins a run of commands of which each writes one record, which may take the place of
            others: quicker than to ``apply`` them one by one, and to the same effect.
    """

    apply: Callable[[DomainTxn, Any], Any]
    rule: Rule | None
    is_consuming: bool = False
    since: int = OLDEST
    plain: Callable[[PlainView], PlainWriter] | None = None


@dataclass(frozen=True)
class Domain:
    """A domain as the state machine sees it.

    Attributes:
        name: Second element of the domain's system keys.
        commands: What changes its records, by type of request.
        queries: What its other requests need of whoever asks. What has no rule is denied to
            everybody while authentication is on.
        on_lease_end: Called for each of the domain's records that a lease took along.
        on_timer: Called with the key of a timer that has run out.
        on_return: Called for each of the domain's records that a restore has brought back from an
            earlier revision, to start its timers: those are not part of the history.
        timer_work: How many records a timer may change, by its kind (the third part of its key), if
            that is more than a few: the leader lets fewer of these run at a time.
    """

    name: str
    commands: Mapping[type[Any], DomainCommand]
    queries: Mapping[type[Any], Rule] = field(default_factory=dict)
    on_lease_end: Callable[[DomainTxn, KeyValue], None] | None = None
    on_timer: Callable[[DomainTxn, bytes], None] | None = None
    on_return: Callable[[DomainTxn, KeyValue], None] | None = None
    timer_work: Mapping[str, int] = field(default_factory=dict)

    @property
    def rules(self) -> dict[type[Any], Rule]:
        """What each request needs of whoever makes it."""
        rules = dict(self.queries)
        for kind, command in self.commands.items():
            if command.rule is not None:
                rules[kind] = command.rule
        return rules


def session_record(txn: DomainTxn, session: int) -> SessionRecord:
    """Read a live session.

    Raises:
        SessionNotFound: It does not exist, or has ended.
    """
    record = txn.get(records.key(session))
    if record is None:
        raise records.not_found(session)
    return records.decode(record.value)
