"""The leader's stream of entries to one follower: pipelining, flow control and repair (§3.5).

The leader assumes that a follower has everything that was sent to it, and sends each entry without
waiting for the previous answer (§10.2.2). When that proves wrong, it stops, and *searches* for the
end of the common prefix. It searches with *probes*, which are appends without entries, so a slow
link never carries repeated copies of an entry.

Only `match` and `confirmed_round` affect safety. A mistake in anything else costs time.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from coordinator.wire.raft import Message, MessageType

if TYPE_CHECKING:
    from coordinator.raft.log import Log
    from coordinator.wire.raft import Entry

MESSAGE_BYTES_MAX: Final = 1 << 20
"""The payload of one append. A larger entry is sent by itself."""
WINDOW_BYTES: Final = 16 << 20
"""With this much unacknowledged payload, a follower gets no more entries."""
WINDOW_MESSAGES: Final = 256
"""The same limit, in appends."""

_APPEND: Final = MessageType.MSG_APP


class Replication:
    """What the leader knows about one follower, and what it has to send to it.

    Args:
        member: The follower.
        leader: The leader's id.
        term: The leader's term.
        log: The leader's log.

    Attributes:
        match: The follower has durably stored the leader's log up to here.
        is_searching: Whether the stream has stopped until the follower confirms its position.
        silent_ticks: The time since the follower's last answer.
        confirmed_round: The last round of heartbeats that the follower has answered.
    """

    def __init__(self, member: int, leader: int, term: int, log: Log) -> None:
        self.member = member
        self.match = 0
        self.is_searching = False
        self.silent_ticks = 0
        self.confirmed_round = 0
        self._leader = leader
        self._term = term
        self._log = log
        self._sent = log.last_index
        """The index that the next append follows."""
        self._is_probe_due = False
        self._may_probe = True
        self._snapshot_index = 0
        """The index of the snapshot that is being transferred; 0 for none."""
        self._announced_commit = 0
        """The commit index that the last append carried."""
        self._stream_bytes = 0
        """The payload of all appends so far."""
        self._marks: deque[tuple[int, int]] = deque()
        """For recent appends with entries: the last index, and `_stream_bytes` before sending."""

    # Events.

    def tick(self) -> None:
        """Count a tick."""
        self.silent_ticks += 1
        self._may_probe = True

    def acknowledge(self, index: int) -> None:
        """Handle an acknowledgment, which may be old or repeated."""
        self.silent_ticks = 0
        if index > self.match:
            self.match = index
        if index >= self._sent:
            self._sent = index
            # An old acknowledgment must not end the wait for a snapshot that is still needed.
            if index >= self._log.base_index:
                self.is_searching = self._is_probe_due = False
                self._snapshot_index = 0

    def reject(self, message: Message) -> None:
        """Handle a rejection: continue the search from the follower's hint.

        The follower lacks the entry at ``index``. The logs agree at most up to ``reject_hint``,
        where the follower has the term ``log_term``, which is 0 if it is not given.

        A rejection may be old or repeated. What the follower has acknowledged overrides it, and
        during a search only the answer about the position that is being tried counts.
        """
        self.silent_ticks = 0
        lacking = message.index
        if lacking <= self.match or (self.is_searching and lacking != self._sent):
            return
        ceiling = min(lacking - 1, message.reject_hint)
        if message.log_term:
            ceiling = self._log.last_possible_match(ceiling, message.log_term)
        self._search_from(max(ceiling, self.match))
        self._is_probe_due = True

    def answer_heartbeat(self, round_number: int) -> None:
        """Handle the answer to a heartbeat, and find out whether something was lost."""
        self.silent_ticks = 0
        self.confirmed_round = max(self.confirmed_round, round_number)
        # Every read causes heartbeats, so probes are limited to one in each tick.
        if self._may_probe and self.match < self._log.last_index:
            self._may_probe = False
            self._is_probe_due = True

    def report_loss(self) -> None:
        """Stop the stream, because a message did not reach the follower."""
        if self.match < self._sent:
            self._search_from(self._sent)

    def finish_snapshot(self) -> None:
        """Ask the follower whether it has the snapshot. Even a failed transfer may have arrived."""
        if self._snapshot_index:
            self._search_from(self._snapshot_index)
            self._snapshot_index = 0

    def _search_from(self, index: int) -> None:
        self.is_searching = True
        self._is_probe_due = False
        self._sent = index
        self._marks.clear()

    # Output.

    def collect(self, messages: list[Message]) -> bool:
        """Add the appends that are due; return whether the follower needs a snapshot instead."""
        log = self._log
        if self._snapshot_index:
            return False
        if not self.is_searching:
            while self._sent < log.last_index and self._is_window_open():
                if self._sent < log.base_index:
                    return True
                self._send(log.entries_after(self._sent, MESSAGE_BYTES_MAX), messages)
            # A follower can use a commit index only as far as the entries that were sent to it.
            if log.committed > self._announced_commit and self._sent > self._announced_commit:
                self._is_probe_due = True
        if self._is_probe_due:
            if self._sent < log.base_index:
                return True
            self._send([], messages)
        return False

    def _is_window_open(self) -> bool:
        """Return whether the outstanding appends are below both limits, and forget the others.

        An append with entries is outstanding, with its whole payload, until `match` reaches its
        last entry or a search starts. The window extends from the oldest one to the stream's end.
        """
        marks = self._marks
        while marks:
            last_index, offset = marks[0]
            if last_index > self.match:
                return len(marks) < WINDOW_MESSAGES and self._stream_bytes - offset < WINDOW_BYTES
            marks.popleft()
        return True

    def _send(self, entries: list[Entry], messages: list[Message]) -> None:
        log, after = self._log, self._sent
        commit = self._announced_commit = log.committed
        after_term = log.term_at(after)
        messages.append(
            Message(
                _APPEND, self.member, self._leader, self._term, after_term, after, entries, commit
            )
        )
        self._is_probe_due = False  # Any append serves as a probe.
        if entries:
            self._sent = after + len(entries)
            self._marks.append((self._sent, self._stream_bytes))
            self._stream_bytes += log.bytes_between(after, self._sent)

    def start_snapshot(self, index: int) -> None:
        """Send no appends until the transfer of a snapshot has ended."""
        self._search_from(self._sent)
        self._snapshot_index = index
