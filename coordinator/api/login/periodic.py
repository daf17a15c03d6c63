"""The base of the login tasks that a member runs periodically, driven by its ticks."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.node import Node

CHECK_MS: Final = 1000


class PeriodicTask(ABC):
    """Runs at most once per `CHECK_MS`, while it is needed.

    Args:
        node: The member.
        clock_ms: Returns Unix time.
    """

    def __init__(self, node: Node, clock_ms: Callable[[], int]) -> None:
        self._node = node
        self._clock_ms = clock_ms
        self._next_check_ms = 0

    def tick(self) -> None:
        """Run the task if it is needed and due."""
        now_ms = self._node.replica.now_ms
        if now_ms >= self._next_check_ms and self._is_needed():
            self._next_check_ms = now_ms + CHECK_MS
            self._run()

    @abstractmethod
    def _is_needed(self) -> bool:
        """Return whether this member should run the task; may be called on every tick."""

    @abstractmethod
    def _run(self) -> None:
        """Do the work; whatever fails or is lost comes due again."""
