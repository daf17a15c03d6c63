"""Accepts a leader's entries and snapshots, and decides what may be acknowledged (§3.5)."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from coordinator.raft.log import Log
    from coordinator.wire.raft import Message, Snapshot


class Follower:
    """A member's relation to the leader of one term.

    Acknowledgments are not queued. `take_acknowledgment` derives the next one from the log, so a
    slow disk causes no backlog of messages, and an entry that was replaced is never acknowledged.

    Args:
        leader: The leader's id.
        log: This member's log.
    """

    def __init__(self, leader: int, log: Log) -> None:
        self.leader = leader
        self._log = log
        self._matched = 0
        """The log is known to equal the leader's up to here."""
        self._acknowledged = 0
        self._is_asked = False
        """Whether the leader waits for an answer, even one that it has had before."""
        self._has_rejected = False

    def accept_entries(self, message: Message) -> bool:
        """Handle a MSG_APP; return False if the log lacks the entry that precedes its entries."""
        log, index, entries = self._log, message.index, message.entries
        if index < log.committed:
            # The leader has every committed entry (§3.6), so those match without being compared.
            entries = entries[log.committed - index :]
            index = log.committed
        elif index > log.last_index or log.term_at(index) != message.log_term:  # S7
            self._has_rejected = True
            return False
        if entries:
            log.merge(entries)
            index += len(entries)
        if index > self._matched:
            self._matched = index
        # Entries beyond those of this message may be left over from another leader (S9).
        commit = message.commit if message.commit < index else index
        # A mere notice of a commit needs no answer, which saves the leader a message for each
        # write. If the leader does wait for one, it asks again, and then the commit is no news.
        if entries or self._has_rejected or commit <= log.committed:
            self._is_asked = True
        self._has_rejected = False
        log.commit(commit)
        return True

    def accept_snapshot(self, snapshot: Snapshot) -> bool:
        """Handle a snapshot; return whether it has replaced the log."""
        log, index = self._log, snapshot.metadata.index
        # A log that contains the snapshot stays, because later entries may be acknowledged (S13).
        is_contained = index <= log.committed or (
            index <= log.last_index and log.term_at(index) == snapshot.metadata.term
        )
        if is_contained:
            log.commit(index)
        else:
            log.install(snapshot)
        self._matched = max(self._matched, log.committed)
        self._is_asked = True
        return not is_contained

    def take_acknowledgment(self) -> int | None:
        """Return the index to acknowledge now; None if the leader would learn nothing."""
        durable = self._log.durable
        index = self._matched if self._matched < durable else durable  # S17
        if index > self._acknowledged or (self._is_asked and index == self._matched):
            self._acknowledged = index
            self._is_asked = False
            return index
        return None
