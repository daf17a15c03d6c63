"""Checks that the total use of a rate limit never exceeds its burst plus its refills.

The semaphore checker covers the queue order and the accounting of batches.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.recipes.rate_limits.budgets import decode_budget
from coordinator.state.grants.grant_records import decode_permit_holder
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from tests.simulation.record import Record

RATE, BURST = 5, 40
"""Units a second, and how many gather."""
SLACK_SECONDS = 1.0
"""So much longer than it was the time may count in which units came back."""


def check_limits(record: Record) -> list[str]:
    """Follow the one limit that is used through the history."""
    found: list[str] = []
    total = least = 0.0
    used = 0
    for revision in record.revisions:
        events = [
            (systemkey.unpack(event.kv.key)[1:3], event)
            for space, event in revision.events
            if space == SYSTEM and "spare" not in systemkey.unpack(event.kv.key)[3:4]
        ]
        taken = returned = 0
        was_used = used
        for parts, event in events:
            if parts == ("limits", "limit"):
                budget = decode_budget(event.kv.value) if event.kv.version else None
                used = budget.used if budget else 0
                if budget and budget.limit > BURST:
                    found.append(f"revision {revision.number}: {budget.limit} units have gathered")
            elif parts == ("limits", "holder") and event.kv.version:
                taken += decode_permit_holder(event.kv.value).permits
            elif parts == ("limits", "holder") and event.prev_kv is not None:
                returned += decode_permit_holder(event.prev_kv.value).permits
        if returned:
            # Nobody knows how much a client has used that is gone: it may be all.
            is_lost = any(parts[0] == "sessions" for parts, _ in events)
            returned = 0 if is_lost else returned - (used - was_used)
        # How far all clients are ahead of the rate, and how far they were behind it at most.
        ahead = total - RATE * revision.at
        least = min(least, ahead) if total else ahead
        total += taken - returned
        if ahead + taken - returned - least > BURST + RATE * SLACK_SECONDS:
            found.append(f"revision {revision.number} takes more units than have come back")
    return found
