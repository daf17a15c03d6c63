"""Decides whether a comparison with another system is a win, a loss or a tie."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

RUNS = 2
"""How many separate runs must agree."""
MARGIN = 0.1
"""The better figure must differ from the worse one by more than this share of the smaller."""
RULE = (
    f"A row is a *win* or a *loss* only if the same system was more than {MARGIN:.0%} faster in "
    f"each of {RUNS} separate runs. Otherwise, it is a *tie*."
)


class Verdict(StrEnum):
    """The result for Coordinator, as the pages name it."""

    WIN = "win"
    TIE = "tie"
    LOSS = "loss"
    UNCONFIRMED = "unconfirmed"


def _of_one_run(ours: float, theirs: float, *, lower_is_better: bool) -> Verdict:
    if max(ours, theirs) <= (1 + MARGIN) * min(ours, theirs):
        return Verdict.TIE
    return Verdict.WIN if (ours < theirs) == lower_is_better else Verdict.LOSS


def verdict(runs: Iterable[tuple[float, float]], *, lower_is_better: bool) -> Verdict:
    """Judge our figure and the peer's figure of each run. Too few runs give no verdict."""
    each = [_of_one_run(*figures, lower_is_better=lower_is_better) for figures in runs]
    if len(each) < RUNS:
        return Verdict.UNCONFIRMED
    return each[0] if len(set(each)) == 1 else Verdict.TIE
