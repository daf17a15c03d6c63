"""Mistakes with schedules."""

from __future__ import annotations

from typing import Any


def forget_turns(handled_until: Any) -> Any:
    """Planned times that a clock which was ahead has told already come once more."""
    return lambda self, planned_ms: 0


def begin_again_for_ever(end_run: Any) -> Any:
    """A run whose worker was lost begins again, although it has no try left."""

    def mutant(self: Any, state: str, text: str, *, has_begun: bool = True) -> None:
        tries, self.record.tries = self.record.tries, 99
        end_run(self, state, text, has_begun=has_begun)
        self.record.tries = tries

    return mutant


def believe_the_last_leader(plan_back: Any) -> Any:
    """What a clock that was ahead has planned far away stays there."""
    return lambda self, namespace, name, schedule, wall_ms: None
