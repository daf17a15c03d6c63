"""Mutations of reads and watches."""

from __future__ import annotations

from typing import Any

from coordinator.node.clients.watch_catchup import WatchCatchup
from coordinator.raft import RaftCore
from coordinator.raft.leader import Leader
from coordinator.replica.replica import Replica
from coordinator.state.keyspace.watch import WatchHub


def skip_events(publish: Any) -> Any:
    def mutant(self: WatchHub, revision: int, events: Any) -> None:
        publish(self, revision, events if revision % 97 else [])

    return mutant


def skip_events_of_a_run(publish_batch: Any) -> Any:
    """Watchers see the last revision of a run only."""

    def mutant(self: WatchHub, first: int, changes: Any) -> None:
        last = first + len(changes) - 1
        self.revision = self.latest = last - 1
        publish_batch(self, last, changes[-1:])

    return mutant


def join_during_notification(settle: Any) -> Any:
    """Who begins to watch between two slices is taken for one who has been there before."""

    def mutant(self: WatchHub, watcher: Any) -> None:
        is_publishing, self._is_publishing = self._is_publishing, False
        settle(self, watcher)
        self._is_publishing = is_publishing

    return mutant


def drop_questions(catch_up: Any) -> Any:
    def mutant(self: WatchCatchup) -> None:
        catch_up(self)
        self._fetches.clear()

    return mutant


def read_before_the_first_commit(tick: Any) -> Any:
    """A sole voter answers reads with a commit index that its restart may have set back (S26).

    It does so on a tick. Renewals ask again until the term has a commit, so answering them at once
    would never end the turn.
    """

    def mutant(self: RaftCore) -> None:
        tick(self)
        if self._leader is not None and len(self.configuration.voters) == 1:
            reads = self._leader._reads.take_confirmed(0)
            self._reads += [(read.context, self.committed) for read in reads]

    return mutant


def trust_any_follower(read: Any) -> Any:
    """A follower's request confirms the leader, even if the two are not a majority (S29)."""

    def mutant(self: Leader, member: int, context: bytes) -> None:
        if member == self._member:
            read(self, member, context)
        else:
            read_index = max(self._log.committed, self._first_index)
            self._reads.add(member, context, read_index, is_confirmed=True)

    return mutant


def read_without_waiting(read: Any) -> Any:
    def mutant(self: Replica, done: Any, *, applied: bool = True) -> None:
        done(None)

    return mutant


def read_without_a_quorum(ask: Any) -> Any:
    """A leader takes its own commit index for the newest one, even when it is none any more."""

    def mutant(self: Replica) -> None:
        if not self.status.is_leader:
            ask(self)
            return
        reads, self._reads = self._reads, []
        for read in reads:
            if not read.applied or self.machine.index >= self.status.committed:
                read.done(None)
            else:
                self._awaiting_apply.append((self.status.committed, read.done, read.since_ms))

    return mutant


def join_an_old_round(read: Any) -> Any:
    """A read joins the round that is under way: its index may be older than the read."""

    def mutant(self: Replica, done: Any, *, applied: bool = True) -> None:
        before = len(self._reads)
        read(self, done, applied=applied)
        if self._asked_reads and len(self._reads) > before:
            self._asked_reads.append(self._reads.pop())

    return mutant
