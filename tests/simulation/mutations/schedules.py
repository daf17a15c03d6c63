"""Mutations of schedules."""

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


def pass_over_silently(record_passed: Any) -> Any:
    """The planned times of an outage leave no trace."""
    return lambda self, count, last_ms: None


def count_only_records(record_passed: Any) -> Any:
    """The planned times of an outage that do not fit into the history are not counted."""
    return lambda self, count, last_ms: record_passed(self, len(last_ms), last_ms)


def begin_unconfirmed(assign: Any) -> Any:
    """A run counts as begun as soon as it is offered."""
    return lambda self, held: self.begin_run(held)


def run_during_a_pause(skip_waiting: Any) -> Any:
    """Runs that were waiting at a pause still begin."""
    return lambda self: False
