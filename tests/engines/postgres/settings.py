"""The settings of a replica on PostgreSQL."""

from __future__ import annotations

from coordinator.config import Config, resolve


def settings(url: str, **flags: str) -> Config:
    """Resolve the settings of a replica."""
    given = {"engine": "postgres", "postgres-url": url}
    return resolve(given | {name.replace("_", "-"): text for name, text in flags.items()}, {})
