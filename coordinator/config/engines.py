"""The engines that can keep the log, and which settings apply to which engine."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.wire.limits import COMMAND_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.config import Config

RAFT: Final = "raft"
SYSTEMS: Final = {"etcd": "etcd", "postgres": "PostgreSQL"}
"""The display names of the systems that can keep a shared log, by the value of ``--engine``."""
ENGINES: Final = (RAFT, *SYSTEMS)
"""The values of ``--engine``."""
SMALLER: Final = {"quota_backend_bytes": 256 << 20, "max_request_bytes": COMMAND_BYTES_MAX}
"""Lower defaults for a shared log.

The other system holds the state twice while a snapshot is written, and takes each change in a
single request.
"""
RAFT_FLAGS: Final = (
    *("listen-peer-urls", "initial-advertise-peer-urls", "peer-cert-file", "peer-key-file"),
    *("peer-trusted-ca-file", "peer-client-cert-auth", "peer-cert-allowed-cn"),
    *("peer-cert-allowed-hostname", "peer-crl-file", "peer-auto-tls"),
    *("initial-cluster", "initial-cluster-state", "initial-cluster-token"),
    *("strict-reconfig-check", "force-new-cluster", "max-learners"),
    *("discovery", "discovery-token", "discovery-endpoints", "discovery-srv", "discovery-srv-name"),
    *("election-timeout", "snapshot-count"),
)
"""Flags that apply only to ``--engine raft``."""


def system_of(engine: str) -> str:
    """Return the display name of an engine."""
    return SYSTEMS.get(engine, engine)


def problems(config: Config) -> Iterator[str]:
    """Report settings that belong to another engine, as they would silently have no effect."""
    for name, origin in config.origins.items():
        if origin == "default" or getattr(config, name) == getattr(type(config), name):
            continue  # A value equal to the default is harmless.
        flag = name.replace("_", "-")
        system = next((each for each in SYSTEMS if flag.startswith(f"{each}-")), "")
        if system and system != config.engine:
            yield f"--{flag} ({origin}): applies only to --engine {system}, not {config.engine}"
        elif flag in RAFT_FLAGS and config.engine != RAFT:
            yield (
                f"--{flag} ({origin}): applies only to --engine raft; on "
                f"{system_of(config.engine)} replicas find each other through the log"
            )
    if config.engine != RAFT and config.max_request_bytes > COMMAND_BYTES_MAX:
        yield (
            f"--max-request-bytes {config.max_request_bytes}: must be at most {COMMAND_BYTES_MAX} "
            f"with --engine {config.engine}"
        )
