"""Linearizable reads at the leader, without a log entry and without trusting a clock (§6.4).

A read may be served from any state that includes the *read index*. The leader's commit index is
such an index, if no later leader existed when the read began. A majority proves that by answering a
round of heartbeats in this term, because a later leader needs the vote of one of them.
"""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

WAITING_MAX: Final = 4096
"""Further requests are dropped, and retried by their senders. A member sends one at a time."""


class Read(NamedTuple):
    """A request for a read index.

    Attributes:
        member: The member that asks, which may be the leader.
        context: Identifies the request for that member.
        read_index: The answer.
        round_number: The round of heartbeats that must be confirmed first; 0 for none.
    """

    member: int
    context: bytes
    read_index: int
    round_number: int


class Reads:
    """The requests that a leader may not answer yet.

    Attributes:
        waiting: The requests, ordered by their rounds.
        round_number: The number that heartbeats carry. An answer confirms earlier rounds as well.
    """

    def __init__(self) -> None:
        self.waiting: deque[Read] = deque()
        self.round_number = 0
        self._is_round_due = False

    def add(self, member: int, context: bytes, read_index: int, *, is_confirmed: bool) -> None:
        """Queue a request. Unless it is confirmed already, it waits for the next round.

        A round that has begun does not do: its answers may be older than the request (S28).
        """
        if len(self.waiting) >= WAITING_MAX:
            return
        if is_confirmed:
            # It overtakes the others, which wait for a round trip.
            self.waiting.appendleft(Read(member, context, read_index, 0))
        else:
            self.waiting.append(Read(member, context, read_index, self.round_number + 1))
            self._is_round_due = True

    def start_round(self) -> bool:
        """Start one round for all requests since the last; return False if there were none."""
        if not self._is_round_due:
            return False
        self._is_round_due = False
        self.round_number += 1
        return True

    def take_confirmed(self, confirmed_round: int) -> list[Read]:
        """Remove and return the requests that a round, confirmed by a majority, has settled."""
        waiting, confirmed = self.waiting, []
        while waiting and waiting[0].round_number <= confirmed_round:
            confirmed.append(waiting.popleft())
        return confirmed
