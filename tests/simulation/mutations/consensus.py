"""Mutations of the Raft core. Each breaks a rule of docs/contributing/peer-protocol.md."""

from __future__ import annotations

from typing import Any

from coordinator.raft import Log, Output, RaftCore
from coordinator.raft.follower import Follower
from coordinator.raft.leader import Leader
from coordinator.wire.raft import Entry, Message, MessageType


def commit_old_terms_by_counting(advance_commit: Any) -> Any:
    """A leader treats the entries that it has inherited as its own (S12)."""

    def mutant(self: Leader) -> None:
        first_index, self._first_index = self._first_index, 0
        advance_commit(self)
        self._first_index = first_index

    return mutant


def truncate_with_every_append(merge: Any) -> Any:
    """A follower drops its uncommitted entries from the first one that it receives again (S8)."""

    def mutant(self: Log, entries: list[Entry]) -> None:
        if entries[0].index <= self.last_index:
            self._truncate(entries[0].index - 1)
        merge(self, entries)

    return mutant


def truncate_below_commit(accept_entries: Any) -> Any:
    """A delayed append sets a follower's log and commit index back to its own position (S8)."""

    def mutant(self: Follower, message: Message) -> bool:
        log = self._log
        if message.entries and log.base_index <= message.index < log.committed:
            log.committed = message.index
            log._truncate(message.index)
        return accept_entries(self, message)

    return mutant


def commit_what_was_not_compared(collect_heartbeats: Any) -> Any:
    """A heartbeat announces the leader's commit index, whatever its receiver has stored (S10)."""

    def mutant(self: Leader, messages: list[Message]) -> None:
        heartbeats: list[Message] = []
        collect_heartbeats(self, heartbeats)
        for heartbeat in heartbeats:
            heartbeat.commit = self._log.committed
        messages += heartbeats

    return mutant


def vote_for_any_log(is_as_current: Any) -> Any:
    """A member supports a candidate whose log is behind its own (S2)."""
    return lambda self, request: True


def commit_without_a_quorum(advance_commit: Any) -> Any:
    """A leader commits with one acknowledgment too few (S11)."""

    def mutant(self: Leader) -> None:
        voters = self._other_voters
        # Without the two slowest voters, a majority is one member smaller.
        self._other_voters = sorted(voters, key=lambda voter: voter.match)[2:]
        advance_commit(self)
        self._other_voters = voters

    return mutant


def promise_before_the_sync(take_output: Any) -> Any:
    """A member sends its vote and acknowledges entries without waiting for its disk (S15, S17)."""

    def mutant(self: RaftCore) -> Output:
        output = take_output(self)
        output.messages += [each for each in self._held if each.type is MessageType.MSG_VOTE_RESP]
        self._held = [each for each in self._held if each.type is not MessageType.MSG_VOTE_RESP]
        follower = self._follower
        if follower is not None and follower._matched > follower._acknowledged:
            index = follower._acknowledged = follower._matched
            output.messages.append(
                Message(MessageType.MSG_APP_RESP, follower.leader, self.id, self.term, index=index)
            )
        return output

    return mutant
