"""Mutations of deadlock detection."""

from __future__ import annotations

from typing import Any

from coordinator.state.grants.deadlocks import Step


def let_circles_be(circle: Any) -> Any:
    """Nobody is refused, and those in a circle wait for ever."""
    return lambda self, start: []


def refuse_whoever_meets_a_waiter(circle: Any) -> Any:
    """Who waits for somebody that waits is refused, circle or not."""

    def mutant(self: Any, start: Any) -> Any:
        found = circle(self, start)
        waiting = self._waiting(start)
        place = waiting.places[0]
        return found or ([Step(waiting.waiter, place, True)] if place.queue.blocked else [])

    return mutant
