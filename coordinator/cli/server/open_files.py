"""Raise the process's limit of open files, as each connection needs one."""

from __future__ import annotations

import logging
import resource
from dataclasses import replace
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from coordinator.config import Config

OWN_FILES: Final = 1536
"""Descriptors reserved for everything but admitted clients.

These are the log, the state database, peers, and connections that are rejected or not yet admitted,
which `coordinator.api.admission.settings.limits_of` bounds.
"""
OWN_FILES_MIN: Final = 96
"""The smallest reserve, including the connections kept for this machine and for root."""
logger = logging.getLogger("coordinator")


def fit_connections(config: Config) -> Config:
    """Raise the open-file limit for ``max_connections``, or return the settings with it lowered."""
    allowed = raise_limit(config.max_connections + OWN_FILES)
    # Under a low limit, reserve only half: enough for a quiet member, and clients can connect.
    reserved = min(OWN_FILES, max(OWN_FILES_MIN, allowed // 2))
    limit = max(1, allowed - reserved)
    if config.max_connections <= limit:
        return config
    logger.warning(
        "--max-connections %d needs %d open files, but the limit is %d, so at most %d clients are "
        "accepted; raise the limit with `ulimit -Hn` or LimitNOFILE=",
        config.max_connections,
        config.max_connections + OWN_FILES,
        allowed,
        limit,
    )
    return replace(config, max_connections=limit)


def raise_limit(wanted: int) -> int:
    """Raise the open-file limit toward ``wanted``; return how many of those files may be open."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    limit = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
    except (OSError, ValueError):  # Some systems have other limits as well.
        return soft
    return limit
