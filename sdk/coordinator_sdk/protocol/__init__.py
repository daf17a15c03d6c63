"""The contract between servers and clients: frames, operations, results.

Pure: no I/O, no clock. The server and the SDK both import it, so that it is defined only once.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from . import (
        audit,
        auth,
        cluster,
        consumers,
        discovery,
        elections,
        frames,
        groups,
        jobs,
        kv,
        latches,
        limits,
        locks,
        maintenance,
        monitoring,
        namespaces,
        publishing,
        quotas,
        schedules,
        search,
        semaphores,
        services,
        sessions,
        signals,
        topics,
    )

    REQUESTS: tuple[type[Any], ...]
    """Every operation a client may send."""

__all__ = [
    "REQUESTS",
    "audit",
    "auth",
    "cluster",
    "consumers",
    "discovery",
    "elections",
    "frames",
    "groups",
    "jobs",
    "kv",
    "latches",
    "locks",
    "maintenance",
    "monitoring",
    "namespaces",
    "publishing",
    "quotas",
    "semaphores",
    "services",
    "sessions",
    "signals",
    "topics",
    "limits",
    "schedules",
    "search",
]


def __getattr__(name: str) -> Any:
    """Import a module on first use (PEP 562); most clients use few."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    if name != "REQUESTS":
        return import_module(f".{name}", __name__)
    for module in __all__[1:]:
        import_module(f".{module}", __name__)
    from .requests import tagged_requests

    globals()[name] = requests = tuple(tagged_requests())
    return requests
