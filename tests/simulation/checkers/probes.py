"""Checks that a probe's result applies only to the probed address, and overrides no status."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from coordinator.domains.services.model import instance_view
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.services import CRITICAL, PASSING, WARNING
from tests.simulation.ports import trouble_at

if TYPE_CHECKING:
    from coordinator_sdk.protocol.services import Instance
    from tests.simulation.record import Record

MANUAL_REASON = "said so"
"""The reason of every status that a client sets."""


def check_probes(record: Record) -> list[str]:
    """Follow every instance through the history."""
    found: list[str] = []
    instances: dict[bytes, tuple[Instance, float]] = {}
    for revision in record.revisions:
        for space, event in revision.events:
            key = event.kv.key
            if space != SYSTEM or systemkey.unpack(key)[1:4] != ("services", "instance", "probed"):
                continue
            before, since = instances.pop(key, (None, revision.at))
            if event.kv.version:
                now = instance_view(event.kv)
                instances[key] = now, revision.at
                # A result applies only to the record that was current when its probe ended.
                ends = record.paused_probes.get((now.instance, now.port), [])
                was_paused = any(since <= end <= revision.at for end in ends)
                trouble = _excused_timeout(before, now, was_paused) or trouble_at(now.port)
                if complaint := _complaint(before, now, trouble):
                    found.append(f"revision {revision.number}: {now.instance} {complaint}")
    return found


def _excused_timeout(before: Instance | None, now: Instance, was_paused: bool) -> str:
    """Return the instance's timeout, if a pause has just caused it or it was recorded before.

    A new registration at the same port keeps the last result.
    """
    if before is None or before.port != now.port:
        return ""
    return _timeout(now) if was_paused or _timeout(before) else ""


def _timeout(instance: Instance) -> str:
    reason = instance.sources.probe_reason if instance.sources else instance.status_reason
    return _failure(reason) if reason.startswith("no answer within") else ""


def _failure(reason: str) -> str:
    """Return a probe's reason without the member that probed, which it must name."""
    named = re.fullmatch(r"(.+) \(probed by member '\w+'\)", reason)
    return named[1] if named else reason and f"{reason}, without a member"


def _complaint(before: Instance | None, now: Instance, trouble: str) -> str:
    if now.status_reason != MANUAL_REASON and _failure(now.status_reason) not in ("", trouble):
        return f"at port {now.port} is {now.status}, as {now.status_reason}"
    if (sources := now.sources) is not None:
        if sources.process not in (PASSING, WARNING) and now.status != sources.process:
            return f"said {sources.process}, is {now.status}"
        if sources.probe and now.status in (PASSING, WARNING):
            return f"fails its probe, is {now.status}"
        if _failure(sources.probe_reason) not in ("", trouble):
            return f"at port {now.port} fails its probe, as {sources.probe_reason}"
        if before is None or before.version != now.version or before.sources is None:
            return ""
        is_wrong = before.sources.probe != sources.probe and bool(sources.probe) != bool(trouble)
        return f"at port {now.port} has the probe result {sources.probe!r}" if is_wrong else ""
    if before is None or before.version != now.version or now.status_reason == MANUAL_REASON:
        return ""  # A client has done it.
    if now.status == CRITICAL:
        is_right = bool(trouble) and before.status in (PASSING, WARNING)
    else:
        is_right = (
            before.status == CRITICAL and before.status_reason != MANUAL_REASON and not trouble
        )
    return "" if is_right else f"was {before.status} ({before.status_reason}), is {now.status}"
