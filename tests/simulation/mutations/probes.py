"""Mutations of health probes."""

from __future__ import annotations

from typing import Any

from coordinator.domains.services.model import instance_key
from coordinator_sdk.protocol.services import CRITICAL


def overrule_whoever_drains(apply_probe_result: Any) -> Any:
    """A probe that fails makes critical what somebody has taken out of traffic."""

    def mutant(instance: Any, reason: str) -> bool:
        if not reason or instance.status == CRITICAL:
            return bool(apply_probe_result(instance, reason))
        instance.status_after_probe, instance.status = instance.status, CRITICAL
        instance.status_reason = reason
        return True

    return mutant


def judge_whoever_is_there(probed_record: Any) -> Any:
    """What was found at one place is held against another one that is registered since."""
    return lambda txn, command: txn.get(
        instance_key(command.namespace, command.service, command.instance)
    )
