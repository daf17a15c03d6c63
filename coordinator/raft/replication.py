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
        self._sent_commit = 0
        self._window: deque[tuple[int, int]] = deque()
        """The last index and the payload size of each unacknowledged append."""
        self._window_bytes = 0
        self._is_probe_due = False
        self._may_probe = True
        self._snapshot_index = 0
        """The index of the snapshot that is being transferred; 0 for none."""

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
            window = self._window
            while window and window[0][0] <= index:
                self._window_bytes -= window.popleft()[1]
        if index >= self._sent:
            self._sent = index
            # An old acknowledgment must not end the wait for a snapshot that is still needed.
            if index >= self._log.base_index:
                self.is_searching = self._is_probe_due = False
                self._snapshot_index = 0

    def reject(self, message: Message) -> None:
        """Handle a rejection: continue the search from the follower's hint."""
        self.silent_ticks = 0
        # After one lost append, the follower rejects all later ones. Only the first counts.
        if message.index <= self.match or (self.is_searching and message.index != self._sent):
            return
        position = min(message.reject_hint, message.index - 1)
        if message.log_term:
            position = self._log.last_possible_match(position, message.log_term)
        self._search_from(max(position, self.match))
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
        self._window.clear()
        self._window_bytes = 0

    # Output.

    def collect(self, messages: list[Message]) -> bool:
        """Add the appends that are due; return whether the follower needs a snapshot instead."""
        log = self._log
        if self._snapshot_index:
            return False
        if not self.is_searching:
            while (
                self._sent < log.last_index
                and len(self._window) < WINDOW_MESSAGES
                and self._window_bytes < WINDOW_BYTES
            ):
                if self._sent < log.base_index:
                    return True
                self._send(log.entries_after(self._sent, MESSAGE_BYTES_MAX), messages)
            # Announce a commit at once, unless the follower has none of the entries that it covers.
            if self._sent_commit < log.committed and self._sent_commit < self._sent:
                self._is_probe_due = True
        if self._is_probe_due:
            if self._sent < log.base_index:
                return True
            self._send([], messages)
        return False

    def _send(self, entries: list[Entry], messages: list[Message]) -> None:
        log, after = self._log, self._sent
        commit = self._sent_commit = log.committed
        after_term = log.term_at(after)
        messages.append(
            Message(
                _APPEND, self.member, self._leader, self._term, after_term, after, entries, commit
            )
        )
        self._is_probe_due = False  # Any append serves as a probe.
        if entries:
            last = self._sent = after + len(entries)
            size = log.bytes_between(after, last)
            self._window.append((last, size))
            self._window_bytes += size

    def start_snapshot(self, index: int) -> None:
        """Send no appends until the transfer of a snapshot has ended."""
        self._search_from(self._sent)
        self._snapshot_index = index
