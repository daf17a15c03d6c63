"""Whether a member has a leader, as the API sees it on Raft and on a shared log alike."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

from coordinator.node.containment import Containment

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator_sdk.errors import NoLeader


class LeaderState(ABC):
    """Tracks whether this member has a leader or, with a shared log, whether the log answers.

    Otherwise the member can serve neither writes nor linearizable reads.

    Attributes:
        on_lost: Called once each time `is_leaderless` becomes true.
        on_found: Called once each time it becomes false again.
        containment: Receives the exceptions of these callbacks.
        leaders_seen: Number of leader changes seen, including from no leader to one.
    """

    def __init__(self) -> None:
        self.on_lost: list[Callable[[], None]] = []
        self.on_found: list[Callable[[], None]] = []
        self.containment = Containment()
        self.leaders_seen = 0

    @property
    @abstractmethod
    def is_leaderless(self) -> bool:
        """Whether there has been no leader for so long that requests are refused."""

    @property
    @abstractmethod
    def leaderless_ms(self) -> int:
        """Time without a leader as of the last tick; 0 unless `is_leaderless`."""

    @property
    @abstractmethod
    def error(self) -> NoLeader:
        """The error that requests get while `is_leaderless`."""

    def _notify(self, *, is_lost: bool) -> None:
        self.containment.call_each(self.on_lost if is_lost else self.on_found)
