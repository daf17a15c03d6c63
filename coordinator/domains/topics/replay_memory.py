"""Shares a bounded amount of memory among the wildcard subscriptions of visitors.

A replay needs a position and a cursor in each topic of its round. It reserves them before the round
begins, and waits for its turn if they do not fit. Meanwhile, subscriptions that are live, or that
wait for their clients, give up what they hold (`Replay.suspend`).
"""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator.api.admission.stream_memory import VISITOR_HINT
from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.api.admission.settings import Limits
    from coordinator.domains.topics.fanout import LiveSubscription

POSITION_BYTES: Final = 256
CURSOR_BYTES: Final = 768
"""About how much memory a topic takes in a subscription, and how much more during a replay."""
PATIENCE_SECONDS: Final = 1.0
"""How long a replay keeps its memory after it first had to wait for its client. Without this, each
round trip for credit would cost it the preparation of its round."""
POLL_SECONDS: Final = 0.1

_Value = TypeVar("_Value")


class ReplayMemory:
    """The memory of all visitors' replays on a member.

    Attributes:
        total: The bytes that are held or reserved.
        user_max: The limit of one user.
    """

    def __init__(self, limits: Limits) -> None:
        self.total = 0
        self.user_max = limits.visitor_stream_bytes_per_user
        self._total_max = max(self.user_max, limits.visitor_stream_bytes // 4)
        self._by_user: Counter[str] = Counter()
        self._waiting: dict[str, dict[ReplayShare, int]] = {}
        """By user, the replays that wait, in order, with the bytes that each needs."""
        self._idle: dict[str, dict[ReplayShare, float]] = {}
        """By user, the shares that may be taken back, each with the time from which on."""
        self._timer: asyncio.TimerHandle | None = None

    def fits(self, share: ReplayShare, size: int) -> bool:
        """Return whether a share can grow to ``size`` bytes."""
        more = size - share.size
        return more <= 0 or (self._fits_user(share.user, more) and self._fits_total(more))

    def _fits_user(self, user: str, more: int) -> bool:
        return self._by_user[user] + more <= self.user_max

    def _fits_total(self, more: int) -> bool:
        return self.total + more <= self._total_max

    def reserve(self, share: ReplayShare, size: int) -> bool:
        """Reserve memory for a round; if that must wait, `ReplayShare.admit` is called later."""
        if share.user not in self._waiting and self.fits(share, size):
            self.resize(share, size)
            return True
        share.give_up()
        self._waiting.setdefault(share.user, {})[share] = size
        self._admit_after(POLL_SECONDS)
        return False

    def resize(self, share: ReplayShare, size: int) -> None:
        """Set the bytes of a share."""
        more, share.size = size - share.size, size
        self.total += more
        self._by_user[share.user] += more
        if not self._by_user[share.user]:
            del self._by_user[share.user]
        if not size:
            self.mark_busy(share)
        if more < 0:
            self._admit_after(0)

    def mark_idle(self, share: ReplayShare, patience_s: float) -> None:
        """Let others take a share after this time; an earlier time remains valid."""
        if share.size:
            idle_at = asyncio.get_running_loop().time() + patience_s
            shares = self._idle.setdefault(share.user, {})
            shares[share] = min(shares.get(share, idle_at), idle_at)

    def mark_busy(self, share: ReplayShare) -> None:
        """Keep a share from being taken."""
        _remove(self._idle, share)

    def leave(self, share: ReplayShare) -> None:
        """Forget the share of a subscription that has ended."""
        _remove(self._waiting, share)
        self.resize(share, 0)

    def _admit_after(self, seconds: float) -> None:
        if not self._waiting or (self._timer is not None and seconds):
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(seconds, self._admit)

    def _admit(self) -> None:
        """Admit waiting replays, one of each user in turn, as long as they fit."""
        users = list(self._waiting)
        while users:
            users = [user for user in users if self._admit_next(user) and user in self._waiting]
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._admit_after(POLL_SECONDS)

    def _admit_next(self, user: str) -> bool:
        share, size = next(iter(self._waiting[user].items()))
        while not self._fits_user(user, size):
            if not self._take_back([user]):
                return False
        while not self._fits_total(size):
            if not self._take_back(self._idle):
                return False
        self._waiting[user] = self._waiting.pop(user)  # The other users come first next time.
        _remove(self._waiting, share)
        self.resize(share, size)
        share.admit()
        return True

    def _take_back(self, users: Iterable[str]) -> bool:
        """Free the idle share of one of these users; False if there is none yet."""
        now = asyncio.get_running_loop().time()
        for user in users:
            for share, idle_at in self._idle.get(user, {}).items():
                if idle_at <= now:
                    share.give_up()
                    return True
        return False


def _remove(by_user: dict[str, dict[ReplayShare, _Value]], share: ReplayShare) -> None:
    shares = by_user.get(share.user, {})
    if shares.pop(share, None) is not None and not shares:
        del by_user[share.user]


class ReplayShare:
    """The part of the `ReplayMemory` that one subscription holds.

    Attributes:
        user: The visitor.
        size: The bytes that are held or reserved.
    """

    def __init__(self, memory: ReplayMemory, user: str, subscription: LiveSubscription) -> None:
        self.user = user
        self.size = 0
        self._memory = memory
        self._subscription = subscription
        self._is_waiting = False
        self._is_reserved = False
        """Whether `size` is a reservation for a round whose topics are not all found yet."""

    def may_read(self) -> bool:
        """Return whether the replay may take a step; if not, it is scheduled when it may."""
        memory, subscription = self._memory, self._subscription
        if self._is_waiting:
            return False
        if self._is_reserved or subscription.replay.is_in_round:
            return True
        size = subscription.count_topics() * (POSITION_BYTES + CURSOR_BYTES)
        if size > memory.user_max:
            # Usually only some of the topics have changed, and those may have all the memory.
            subscription.replay.suspend()
            size = memory.user_max
        memory.mark_busy(self)
        self._is_reserved = memory.reserve(self, size)
        self._is_waiting = not self._is_reserved
        return self._is_reserved

    def admit(self) -> None:
        """Continue the replay, whose memory has been reserved."""
        self._is_waiting, self._is_reserved = False, True
        self._subscription.schedule()

    def update(self) -> None:
        """Count what the replay holds now.

        Raises:
            Exhausted: This replay alone needs more than a user may have.
        """
        memory, replay = self._memory, self._subscription.replay
        size = replay.own_positions * POSITION_BYTES + replay.cursors * CURSOR_BYTES
        if replay.is_in_round and size > memory.user_max:
            raise Exhausted(
                f"streams: the topics that this subscription has to replay need more than "
                f"{memory.user_max} bytes; use a narrower pattern, or {VISITOR_HINT}",
                limit="visitor_stream_bytes_per_user",
            )
        self._is_reserved = replay.is_preparing
        if not (replay.is_in_round or memory.fits(self, size)):
            self.give_up()
        else:
            memory.resize(self, max(size, self.size) if self._is_reserved else size)
        if self._subscription.audience is not None:
            memory.mark_idle(self, 0)

    def wait_for_client(self) -> None:
        """Note that the replay has no credit, or that its connection is full."""
        self._memory.mark_idle(self, PATIENCE_SECONDS)

    def give_up(self) -> None:
        """Free the memory; the replay finds its positions again when it continues."""
        self._subscription.replay.suspend()
        self._is_reserved = False
        self._memory.resize(self, 0)

    def close(self) -> None:
        """Free the memory of a subscription that has ended."""
        self._memory.leave(self)
