"""Checks Raft's election safety, log matching and leader completeness.

These checks run during the simulation, because log entries are discarded later.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from coordinator.raft import Append, RaftCore
from coordinator.replica.replica import Replica
from coordinator.wire.raft import Entry, Message
from tests.replica.cores import core_of

Stored = tuple[int, int, bytes]
"""Term of the entry before, type and data."""


@dataclass
class StoredTerms:
    """The terms of the entries on one member's disk, from `base_index` on."""

    base_index: int
    terms: list[int]

    def write(self, entry: Entry) -> int | None:
        """Replace the end of the log by an entry; return the term before it, or None for a gap."""
        position = entry.index - self.base_index
        if not 0 < position <= len(self.terms):
            return None
        self.terms[position:] = [entry.term]
        return self.terms[position - 1]


@dataclass
class Consensus:
    """What the members' logs and leaders have been so far.

    Attributes:
        leaders: The leader of each term.
        entries: By (index, term), the entry that some member has stored there.
        wiped: Members that have lost their disk.
        committed: By index, the term of the entry and the data, as first applied by anybody.
    """

    violate: Callable[[str], None]
    note: Callable[[str], None]
    leaders: dict[int, int] = field(default_factory=dict)
    entries: dict[tuple[int, int], Stored] = field(default_factory=dict)
    committed: dict[int, tuple[int, bytes]] = field(default_factory=dict)
    wiped: dict[int, None] = field(default_factory=dict)
    votes: dict[int, tuple[int, int]] = field(default_factory=dict)
    """By member, the last term in which it voted for another one, and for whom."""
    _counted: dict[int, tuple[int, int]] = field(default_factory=dict)
    """By leader, its term and how far it has committed."""
    _disks: dict[int, StoredTerms] = field(default_factory=dict)
    """By member. The core's own log can be several writes ahead of the disk."""
    _seen_in_term: list[tuple[int, int]] = field(default_factory=list)
    """(term of whoever applied it first, index); both rise."""

    def won(self, replica: Replica) -> None:
        """Check a member at the deciding vote; its state may be damaged before its next turn."""
        core = core_of(replica)
        if replica.machine.differs_from:
            self.violate(f"{core.id:x} leads in term {core.term}, though its state is wrong")

    def elected(self, replica: Replica) -> None:
        """Somebody leads: nobody else may in this term, and it lacks nothing committed before."""
        core = core_of(replica)
        self.note(f"{core.id:x} leads in term {core.term}")
        other = self.leaders.setdefault(core.term, core.id)
        if other != core.id:
            self.violate(f"{core.id:x} and {other:x} both lead in term {core.term}")
        self._counted[core.id] = (core.term, core.committed)
        for term, index in reversed(self._seen_in_term):
            # Whoever applied it stood in a lower term: it was committed before this election.
            if term < core.term:
                self._require(replica, index)
                return

    def _require(self, replica: Replica, index: int) -> None:
        core = core_of(replica)
        if index <= replica.machine.index:
            return  # Applied, and compared by the chain.
        log = core._log
        if index < log.base_index:
            return  # A snapshot contains it.
        term = log.term_at(index) if index <= log.last_index else 0
        if term != self.committed[index][0]:
            self.violate(
                f"{core.id:x} leads in term {core.term} without entry {index} of term "
                f"{self.committed[index][0]}, which had been committed (there: {term})"
            )

    def led(self, replica: Replica) -> None:
        """A leader may have committed something: by counting, only entries of its own term."""
        core = core_of(replica)
        term, index = self._counted.get(core.id, (0, 0))
        committed = core.committed
        if term == core.term and committed > index:
            self._counted[core.id] = (term, committed)
            found = core._log.term_at(committed)
            if found != term:
                self.violate(
                    f"{core.id:x} committed entry {committed} of term {found} by counting, as "
                    f"leader of term {term}"
                )

    def voted(self, message: Message) -> None:
        """A vote leaves a member: it is the only one in its term, for good."""
        known = self.votes.get(message.from_)
        if known is not None and known[0] == message.term and known[1] != message.to:
            self.violate(
                f"{message.from_:x} voted for {known[1]:x} and {message.to:x} in {message.term}"
            )
        if known is None or known[0] < message.term:
            self.votes[message.from_] = (message.term, message.to)

    def begun(self, core: RaftCore) -> None:
        """A member has started: it knows whom it has voted for."""
        log = core._log
        terms = [log.term_at(index) for index in range(log.base_index, log.last_index + 1)]
        self._disks[core.id] = StoredTerms(log.base_index, terms)
        term, candidate = self.votes.get(core.id, (0, 0))
        if core.id in self.wiped:
            return  # It does not, and must not get to vote.
        if core.term < term or (core.term == term and core.vote != candidate):
            self.violate(
                f"{core.id:x} started in term {core.term} with vote {core.vote:x}, but had "
                f"voted for {candidate:x} in term {term}"
            )

    def stored(self, replica: Replica, append: Append) -> None:
        """A member has made entries durable: logs that agree on one agree on all before it."""
        member = replica.status.id
        if append.snapshot is not None:
            metadata = append.snapshot.metadata
            self._disks[member] = StoredTerms(metadata.index, [metadata.term])
        for entry in append.entries:
            before = self._disks[member].write(entry)
            if before is None:
                self.violate(f"{member:x} stored entry {entry.index} without the one before it")
                return
            stored = (before, int(entry.type), entry.data)
            known = self.entries.setdefault((entry.index, entry.term), stored)
            if known != stored:
                self.violate(f"{member:x} stored another entry {entry.index} of term {entry.term}")
            committed = self.committed.get(entry.index)
            if committed is not None and committed[0] > entry.term:
                self._overwritten(replica, entry, committed[0])

    def _overwritten(self, replica: Replica, entry: Entry, term: int) -> None:
        """Storing an older entry where a newer one is committed is fine for a member that lags."""
        if replica.machine.index >= entry.index:
            self.violate(
                f"{replica.status.id:x} truncated entry {entry.index} of term {term}, which it "
                f"had applied, for one of term {entry.term}"
            )

    def applied(self, replica: Replica, entry: Entry) -> None:
        """A member has applied an entry: all apply the same at the same place."""
        fact = (entry.term, entry.data)
        known = self.committed.get(entry.index)
        if known is None:
            self.committed[entry.index] = fact
            term = replica.status.term
            if not self._seen_in_term or self._seen_in_term[-1][0] <= term:
                seen = (term, entry.index)
                if self._seen_in_term and self._seen_in_term[-1][0] == term:
                    self._seen_in_term[-1] = seen
                else:
                    self._seen_in_term.append(seen)
        elif known != fact:
            self.violate(
                f"{replica.status.id:x} applied another entry {entry.index}: of term "
                f"{entry.term}, not {known[0]}"
            )
