"""Counts how the runs of schedules ended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.totals.tally import RunTally
from coordinator.recipes.schedules import model
from coordinator_sdk.protocol.schedules import DONE, FAILED, LOST, MISSED, RUNNING, SKIPPED, WAITING

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue


class ScheduleTally(RunTally):
    """Counts planned times by the final state of their run."""

    domain = model.DOMAIN
    followed = ("run",)

    def __init__(self) -> None:
        self.outcomes = dict.fromkeys((DONE, FAILED, LOST, MISSED, SKIPPED), 0)

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count a run that has ended, or was missed or skipped."""
        if after is None:
            return
        run = model.decode_run(after.value)
        state = run.state
        is_over = state not in (WAITING, RUNNING)
        if is_over and (before is None or model.decode_run(before.value).state != state):
            self.outcomes[state] = self.outcomes.get(state, 0) + run.times
