"""Counts how the runs of jobs ended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.totals.tally import RunTally
from coordinator.recipes.jobs import model
from coordinator_sdk.protocol.jobs import DONE, FAILED

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue

LOST = "lost"
"""The runner's session ended, or it gave the run up."""


class JobTally(RunTally):
    """Counts the runs of jobs that ended, by outcome."""

    domain = model.RUNNERS.domain
    followed = ("holder", "job")

    def __init__(self) -> None:
        self.outcomes = dict.fromkeys((DONE, FAILED, LOST), 0)
        self._ended = self._with_outcome = 0

    def change(self, kind: str, before: KeyValue | None, after: KeyValue | None) -> None:
        """Count the end of a run, or its stored outcome."""
        if kind == "holder":
            self._ended += before is not None and after is None
        elif after is not None:
            self._with_outcome += 1
            self.outcomes[FAILED if model.decode(after.value).error else DONE] += 1

    def end_revision(self) -> None:
        """Count the runs that ended without an outcome as lost."""
        self.outcomes[LOST] += self._ended - self._with_outcome
        self._ended = self._with_outcome = 0
