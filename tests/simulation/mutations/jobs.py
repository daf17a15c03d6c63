"""Mutations of jobs."""

from __future__ import annotations

from typing import Any

from coordinator.recipes.jobs.model import RUNNERS
from coordinator.wire import systemkey
from coordinator_sdk.errors import NotHeld
from coordinator_sdk.protocol.jobs import PENDING


def end_whichever_run_lives(end_run: Any) -> Any:
    """A runner that has lost its job leaves an outcome all the same."""

    def mutant(txn: Any, claim: Any) -> Any:
        runner = txn.delete(RUNNERS.holder_key(claim.namespace, claim.name))
        if runner is None:
            raise NotHeld("nobody runs it")
        return runner

    return mutant


def forget_what_is_done(job_view: Any) -> Any:
    """Whoever asks for a job that is done runs it again."""

    def mutant(records: Any, namespace: str, name: str) -> Any:
        job = job_view(records, namespace, name)
        job.state = PENDING
        return job

    return mutant


def expire_early(set_timer: Any) -> Any:
    """The outcome of a job expires after a hundredth of its time."""

    def mutant(txn: Any, key: bytes, duration_ms: int) -> None:
        is_job = systemkey.unpack(key)[1] == RUNNERS.domain
        set_timer(txn, key, duration_ms // 100 if is_job else duration_ms)

    return mutant
