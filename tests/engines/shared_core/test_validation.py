"""All readers of a shared log agree on which batches are valid, wherever they start."""

import random

import pytest

from coordinator.engines.shared.core import validation
from coordinator.engines.shared.core.batch import BatchContents, LogPlace
from coordinator.engines.shared.core.ports import LoggedBatch
from coordinator.engines.shared.core.validation import BatchValidator

WINDOW = 8
BATCHES = 80


def drawn_log(rng: random.Random) -> list[tuple[LoggedBatch, BatchContents]]:
    """Draw a log in which batches are late or repeated, leases renewed, and duties change hands."""
    log: list[tuple[LoggedBatch, BatchContents]] = []
    for position in range(1, BATCHES + 1):
        seen = max(0, position - rng.randrange(1, WINDOW + 3))
        if log and rng.random() < 0.2:
            former, batch = rng.choice(log[-2 * WINDOW :])
            log.append((LoggedBatch(position, former.name, former.seen), batch))
            continue
        batch = BatchContents(rng.randrange(3), 0, [b"command"] * rng.randrange(3))
        batch.renewals = rng.sample(range(6), rng.randrange(3))
        batch.term = position // 10 + rng.randrange(2)
        batch.duties = [b"duty!"] * rng.randrange(2)
        batch.duty_replica = rng.choice((0, 0, 0, 1, 2))
        batch.applied_position = max(0, position - rng.randrange(1, WINDOW + 3))
        batch.expiries = [(lease, b"end") for lease in rng.sample(range(6), rng.randrange(4))]
        batch.is_leaving = rng.random() < 0.1
        log.append((LoggedBatch(position, f"{position}", seen), batch))
    return log


@pytest.mark.parametrize("seed", range(20))
def test_a_late_reader_validates_batches_like_a_full_reader(
    seed: int, monkeypatch: pytest.MonkeyPatch
):
    """A replica that starts anywhere, and has looked back, judges each batch like one that has read
    them all; the entry counts add up."""
    monkeypatch.setattr(validation, "WINDOW", WINDOW)
    rng = random.Random(seed)
    log = drawn_log(rng)
    judge = BatchValidator(LogPlace())
    verdicts = []
    for logged, batch in log:
        former = judge.place
        verdict = judge.judge(logged, batch)
        assert verdict.place.index == former.index + len(verdict.data(batch))
        verdicts.append(verdict)
    assert {verdict.commands for verdict in verdicts} == {True, False}
    assert any(verdict.begins_term for verdict in verdicts)
    for start in rng.sample(range(1, BATCHES), 5):
        newcomer = BatchValidator(verdicts[start - 1].place)
        while not newcomer.is_ready:
            newcomer.remember(*log[newcomer.next_position - 1])
        assert [newcomer.judge(*each) for each in log[start:]] == verdicts[start:]
