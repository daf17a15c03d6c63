"""Decides when a member campaigns, and records who supports it.

A campaign has two phases (§9.6). In the *poll*, a member asks for pre-votes, which bind nobody and
change no term. Only with a majority of them does it *stand*: it enters the next term and asks for
votes. A poll is therefore harmless. It can start within milliseconds of a leader's death, and be
retried freely.

Safety needs only that `votes` is cleared when a candidacy ends. The other rules keep campaigns from
interrupting each other.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

FIRST_DELAY_MS: Final = (0, 50)
"""The range of the random delay before the first poll, which keeps rivals apart (§3.4)."""
RETRY_DELAY_MS: Final = (50, 150)
"""The range of the delay before the first retry."""
BACKOFF_MAX: Final = 8
"""The delay doubles with each retry, up to this multiple."""
DISK_ALLOWANCE: Final = 2
"""Each tick that a member without a leader spends on storing votes extends its timeout by this."""
DISK_ALLOWANCE_TIMEOUTS_MAX: Final = 10
"""The limit of that allowance, in election timeouts, for a disk that hung and has recovered."""


class Election:
    """The election timer and the campaign of a member that does not lead.

    Args:
        timeout_ticks: The election timeout.
        random: Returns an integer between its two arguments.

    Attributes:
        pre_votes: The members that support the current poll; None without one.
        votes: The members that voted for this one in its term; None unless it stands. A candidate
            keeps standing while it polls for the next term, so a late vote still elects it.
        delay_ms: A request to the caller, to replace its timer by one with this delay.
        is_timer_set: Whether that timer should start a poll when it fires.
    """

    def __init__(self, timeout_ticks: int, random: Callable[[int, int], int]) -> None:
        self._timeout_ticks = timeout_ticks
        self._random = random
        self._allowance_ticks = 0
        """The extension of the timeout for slow disks. It lasts until a leader is found."""
        self._yielded_terms: dict[int, int] = {}
        """For each rival, the last term for which this member gave way to it."""
        self.reset()

    def reset(self) -> None:
        """End any campaign, and wait for a whole election timeout."""
        self.votes: set[int] | None = None
        self._is_refused = False
        self._postpone()

    def _postpone(self) -> None:
        self.pre_votes: set[int] | None = None
        self.delay_ms: int | None = None
        self.is_timer_set = False
        self._silent_ticks = 0
        self._backoff = 1

    def follow(self) -> None:
        """Do what `reset` does, because a leader has been found."""
        self.reset()
        self._allowance_ticks = 0
        self._yielded_terms.clear()

    def hear_leader(self) -> None:
        """Restart the election timeout of a member that has a leader."""
        self._silent_ticks = 0

    def tick(self) -> bool:
        """Count a tick; return whether it is time to campaign."""
        self._silent_ticks += 1
        timeout_ticks = 0 if self._is_refused else self._timeout_ticks
        return self._silent_ticks >= timeout_ticks + self._allowance_ticks

    def wait_for_disk(self) -> None:
        """Count a tick in which the term and vote were being stored.

        The other voters' disks are probably as slow. A timeout that is shorter than their writes
        would end every election before their votes arrive, so it grows with each attempt.
        """
        limit = DISK_ALLOWANCE_TIMEOUTS_MAX * self._timeout_ticks
        self._allowance_ticks = min(self._allowance_ticks + DISK_ALLOWANCE, limit)

    def expire(self) -> None:
        """End the election timeout now, and poll soon."""
        self._silent_ticks = self._timeout_ticks + self._allowance_ticks
        if not self.is_timer_set:
            self._set_timer(FIRST_DELAY_MS, 1)

    def start_poll(self, member: int) -> None:
        """Start a poll with this member's own support, and schedule its retry."""
        self.pre_votes = {member}
        self._set_timer(RETRY_DELAY_MS, self._backoff)
        self._backoff = min(2 * self._backoff, BACKOFF_MAX)

    def stand(self) -> None:
        """Start to collect votes, for a whole election timeout."""
        self.reset()
        self.votes = set()

    def note_refusal(self) -> None:
        """Poll again early after a refused vote, which suggests that the vote is split."""
        if self.votes is not None and not self._is_refused:
            self._is_refused = True
            if not self._allowance_ticks:
                self._set_timer(RETRY_DELAY_MS, 1)

    def yield_to(self, rival: int, term: int, *, has_precedence: bool) -> None:
        """Give way to a member whose poll this one has just supported.

        Between distant members, the random delay is shorter than a round trip, so both would win
        their polls and then split the vote.

        Args:
            rival: The other member.
            term: The term that it polls for.
            has_precedence: Whether this member is the one to continue if both are polling.
        """
        if self.pre_votes is not None and has_precedence:
            return
        # Each rival gets one chance, because one that can send but not receive polls forever.
        if self._yielded_terms.get(rival) == term:
            return
        self._yielded_terms[rival] = term
        if self._is_refused:
            self.reset()
        else:
            self._postpone()  # A candidate keeps standing: its votes may only be slow.

    def _set_timer(self, range_ms: tuple[int, int], multiple: int) -> None:
        self.delay_ms = multiple * self._random(*range_ms)
        self.is_timer_set = True
