"""The noun of each domain, such as ``lock``, which is also the module of its commands."""

from __future__ import annotations

from typing import Final

NOUNS: Final = {
    "service": "services",
    "lock": "locks",
    "election": "elections",
    "topic": "topics",
    "semaphore": "semaphores",
    "job": "jobs",
    "group": "groups",
    "latch": "latches",
    "schedule": "schedules",
    "discovery": "discovery",
    "limit": "limits",
}
"""The domain of each noun, in the order of the help."""
