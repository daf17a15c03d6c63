"""The domains: the features that users call, each in a folder of its own.

Pure (no I/O, no clock): importing this loads the models and commands. `apis` loads the routes.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from coordinator.domains.discovery.commands import DOMAIN as _discovery
from coordinator.domains.elections.commands import DOMAIN as _elections
from coordinator.domains.groups.commands import DOMAIN as _groups
from coordinator.domains.jobs.commands import DOMAIN as _jobs
from coordinator.domains.latches.commands import DOMAIN as _latches
from coordinator.domains.limits.commands import DOMAIN as _limits
from coordinator.domains.locks.commands import DOMAIN as _locks
from coordinator.domains.schedules.commands import DOMAIN as _schedules
from coordinator.domains.semaphores.commands import DOMAIN as _semaphores
from coordinator.domains.services.commands import DOMAIN as _services
from coordinator.domains.topics.commands import DOMAIN as _topics

if TYPE_CHECKING:
    from coordinator.api.domain_api import DomainApi
    from coordinator.state.domain import Domain

DOMAINS: tuple[Domain, ...] = (
    _services,
    _topics,
    _locks,
    _elections,
    _discovery,
    _limits,
    _semaphores,
    _schedules,
    _jobs,
    _groups,
    _latches,
)
"""Every domain. A new one is registered here."""


def apis() -> tuple[DomainApi, ...]:
    """Load the operations and routes of every domain."""
    return tuple(import_module(f"{__name__}.{domain.name}.api").API for domain in DOMAINS)
