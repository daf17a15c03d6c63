"""The checker's own immutable model of a log, a disk and a state machine."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from coordinator.wire.raft import ConfChangeType

ADD_VOTER = ConfChangeType.ADD_NODE
ADD_LEARNER = ConfChangeType.ADD_LEARNER_NODE
REMOVE = ConfChangeType.REMOVE_NODE


class Violation(Exception):
    """A core has broken a rule.

    Attributes:
        check: The name of the check that failed.
    """

    def __init__(self, check: str, detail: str) -> None:
        super().__init__(f"{check}: {detail}")
        self.check = check


class Change(NamedTuple):
    """A membership change.

    Attributes:
        is_allowed: If false, the state machine refuses it, as it would for a missing permission.
    """

    kind: ConfChangeType
    member: int
    is_allowed: bool = True

    def encode(self) -> bytes:
        """Return the payload of its entry, as every release writes it."""
        context = b"allowed" if self.is_allowed else b"forbidden"
        return msgspec.msgpack.encode([0, [[self.kind, self.member]], context])

    @staticmethod
    def decode(data: bytes) -> Change:
        _, [[kind, member]], context = msgspec.msgpack.decode(data)
        return Change(ConfChangeType(kind), member, context == b"allowed")


class Record(NamedTuple):
    """A log entry, independent of any release's classes."""

    position: int
    term: int
    is_change: bool
    data: bytes


class Log(NamedTuple):
    """The entries after a snapshot or a trimmed prefix, which ends at ``base``."""

    base: int = 0
    base_term: int = 0
    records: tuple[Record, ...] = ()

    @property
    def last(self) -> int:
        return self.base + len(self.records)

    @property
    def end(self) -> tuple[int, int]:
        """The last term and index, which order logs in an election."""
        return (self.records[-1].term if self.records else self.base_term, self.last)

    def at(self, index: int) -> Record:
        assert self.base < index <= self.last
        return self.records[index - self.base - 1]

    def term_at(self, index: int) -> int | None:
        if index == self.base:
            return self.base_term
        return self.at(index).term if self.base < index <= self.last else None

    def holds(self, index: int, term: int) -> bool:
        """Return whether the log has an entry, or has trimmed its index."""
        return index < self.base or self.term_at(index) == term

    def changes_after(self, index: int) -> list[int]:
        """Return the indexes of the membership changes after an index."""
        return [each.position for each in self.records if each.is_change and each.position > index]

    def with_records(self, records: tuple[Record, ...]) -> Log:
        """Return the log after a write, which replaces everything from its first index on."""
        first = records[0].position
        positions = [each.position for each in records]
        if not self.base < first <= self.last + 1 or positions != list(
            range(first, first + len(records))
        ):
            raise Violation("log without gaps", f"{positions} written to {self}")
        return Log(self.base, self.base_term, self.records[: first - self.base - 1] + records)

    def trimmed(self, index: int) -> Log:
        if index <= self.base:
            return self
        return Log(index, self.at(index).term, self.records[index - self.base :])


class State(NamedTuple):
    """A state machine that has applied the log up to ``applied``. It is also a snapshot."""

    applied: int = 0
    term: int = 0
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    removed: tuple[int, ...] = ()

    def accepts(self, change: Change) -> bool:
        """Return whether the product's state machine would accept a committed change."""
        member = change.member
        if not change.is_allowed or member in self.removed:
            return False
        if change.kind == REMOVE:
            return member in self.voters + self.learners and self.voters != (member,)
        if change.kind == ADD_LEARNER:
            return member not in self.voters + self.learners
        return member not in self.voters

    def after(self, record: Record) -> State:
        """Return the state after the next entry."""
        if not record.is_change or not self.accepts(change := Change.decode(record.data)):
            return State(record.position, record.term, *self[2:])
        voters, learners, removed = (set(each) - {change.member} for each in self[2:])
        {ADD_VOTER: voters, ADD_LEARNER: learners, REMOVE: removed}[change.kind].add(change.member)
        groups = (tuple(sorted(each)) for each in (voters, learners, removed))
        return State(record.position, record.term, *groups)


class Disk(NamedTuple):
    """What survives a crash: the hard state, the log and the last saved state."""

    term: int = 1
    vote: int = 0
    commit: int = 0
    log: Log = Log()
    state: State = State()

    @staticmethod
    def of_founder(voters: tuple[int, ...], learners: tuple[int, ...] = (), index: int = 1) -> Disk:
        return Disk(1, 0, index, Log(index, 1), State(index, 1, voters, learners))


def is_majority(members: set[int], voters: tuple[int, ...]) -> bool:
    return 2 * len(members.intersection(voters)) > len(voters)
