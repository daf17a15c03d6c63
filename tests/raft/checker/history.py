"""The checks that compare members with each other, and with everything that happened before."""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from typing import NamedTuple

from tests.raft.checker.model import Disk, Log, Record, Violation, is_majority


class Fact(NamedTuple):
    """Something that a member did: the name of a method of `History`, and its arguments."""

    name: str
    arguments: tuple[object, ...]


class History:
    """Records the facts of one run, and raises `Violation` for one that breaks an invariant.

    Args:
        base: The index of the snapshot from which the founders start.
    """

    def __init__(self, base: int = 1) -> None:
        self.commit = base
        """The highest index that any member has committed."""
        self.chosen: dict[int, tuple[Record, int]] = {}
        """Each committed entry, with the term in which it was committed."""
        self.leaders: dict[int, tuple[int, Log]] = {}
        """The leader of each term, with its log when it was elected."""
        self.reads: dict[bytes, int] = {}
        """For each read, the commit index when it began."""
        self.answered: set[bytes] = set()
        self._votes: dict[tuple[int, int], int] = {}
        self._records: dict[tuple[int, int], tuple[Record, int | None]] = {}
        self._disks: Mapping[int, Disk] = {}

    def copy(self) -> History:
        twin = History(self.commit)
        twin.chosen, twin.leaders = self.chosen.copy(), self.leaders.copy()
        twin.reads, twin.answered = self.reads.copy(), self.answered.copy()
        twin._votes, twin._records = self._votes.copy(), self._records.copy()
        return twin

    def key(self) -> Hashable:
        """Return a value that is equal for histories that judge every future fact alike."""
        tables = (self.chosen, self.leaders, self.reads, self._votes, self._records)
        return tuple(frozenset(table.items()) for table in tables)

    def record(self, facts: list[Fact], disks: Mapping[int, Disk]) -> None:
        """Check and record facts. Only `committed` looks at the disks."""
        self._disks = disks
        for name, arguments in facts:
            getattr(self, name)(*arguments)

    def voted(self, member: int, term: int, candidate: int) -> None:
        earlier = self._votes.setdefault((member, term), candidate)
        if earlier != candidate:
            raise Violation(
                "one vote", f"{member} voted for {earlier} and {candidate} in term {term}"
            )

    def elected(self, member: int, term: int, log: Log, voters: tuple[int, ...]) -> None:
        if term in self.leaders:
            raise Violation(
                "election safety", f"{self.leaders[term][0]} and {member} won term {term}"
            )
        self.leaders[term] = (member, log)
        self.voted(member, term, member)
        supporters = {each for each in voters if self._votes.get((each, term)) == member}
        if member not in voters or not is_majority(supporters, voters):
            raise Violation(
                "elected by a majority", f"{member} leads term {term} by {supporters} of {voters}"
            )
        for record, commit_term in self.chosen.values():
            if commit_term < term:
                self._require_in_leader(record, term)

    def _require_in_leader(self, record: Record, term: int) -> None:
        member, log = self.leaders[term]
        if not log.holds(record.position, record.term):
            raise Violation("leader completeness", f"{member} leads term {term} without {record}")

    def acted_as_leader(self, member: int, term: int) -> None:
        if term not in self.leaders or self.leaders[term][0] != member:
            raise Violation("election safety", f"{member} acts as the leader of term {term}")

    def wrote(self, member: int, records: tuple[Record, ...], previous_term: int | None) -> None:
        # By induction, logs match if equal positions have equal entries and equal predecessors.
        for record in records:
            found = (record, previous_term)
            known = self._records.setdefault((record.position, record.term), found)
            if known != found:
                raise Violation("log matching", f"{member} has {found}, and another log {known}")
            previous_term = record.term

    def acknowledged(self, member: int, term: int, index: int, entry_term: int) -> None:
        if term not in self.leaders:
            raise Violation("true acknowledgment", f"{member} follows nobody in term {term}")
        if entry_term != term and not self.leaders[term][1].holds(index, entry_term):
            raise Violation(
                "true acknowledgment",
                f"{member} acknowledged {index} in term {term}, but its entry is not the leader's",
            )

    def committed(
        self,
        member: int,
        term: int,
        is_leader: bool,
        records: tuple[Record, ...],
        configurations: tuple[tuple[int, ...], ...],
    ) -> None:
        """Check a rise of a commit index, decided under one of the given sets of voters."""
        if is_leader and records[-1].position > self.commit and records[-1].term != term:
            raise Violation("commit in own term", f"{member} committed {records[-1]} in {term}")
        for record in records:
            if record.position <= self.commit:
                self.applied(member, record)
                continue
            self.commit = record.position
            self.chosen[record.position] = (record, term)
            for later in self.leaders:
                if later > term:
                    self._require_in_leader(record, later)
            holders = {
                each
                for each, disk in self._disks.items()
                if disk.log.holds(record.position, record.term)
            }
            if not any(is_majority(holders, voters) for voters in configurations):
                raise Violation(
                    "durable on a majority", f"{member} committed {record}, stored by {holders}"
                )

    def applied(self, member: int, record: Record) -> None:
        chosen = self.chosen.get(record.position)
        if chosen is None or chosen[0] != record:
            raise Violation(
                "state machine safety", f"{member} has {record} where {chosen} was committed"
            )

    def read_began(self, identifier: bytes) -> None:
        self.reads.setdefault(identifier, self.commit)

    def read_answered(self, member: int, identifier: bytes, index: int) -> None:
        self.answered.add(identifier)
        if not self.reads[identifier] <= index <= self.commit:
            raise Violation(
                "linearizable reads",
                f"{member} got index {index} for a read that began at {self.reads[identifier]}",
            )
