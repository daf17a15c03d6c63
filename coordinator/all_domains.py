"""The list of all domains: the four main features, the recipes, and etcd's discovery tokens.

Importing this loads only their models and commands, which are pure. `apis` loads their routes.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

from coordinator.compat.bootstrap_tokens import commands as bootstrap_tokens
from coordinator.domains.elections import commands as elections
from coordinator.domains.locks import commands as locks
from coordinator.domains.services import commands as services
from coordinator.domains.topics import commands as topics
from coordinator.recipes.groups import commands as groups
from coordinator.recipes.jobs import commands as jobs
from coordinator.recipes.latches import commands as latches
from coordinator.recipes.rate_limits import commands as rate_limits
from coordinator.recipes.schedules import commands as schedules
from coordinator.recipes.semaphores import commands as semaphores

if TYPE_CHECKING:
    from coordinator.api.domain_api import DomainApi
    from coordinator.state.domain import Domain

_COMMAND_MODULES = (
    services,
    topics,
    locks,
    elections,
    bootstrap_tokens,
    rate_limits,
    semaphores,
    schedules,
    jobs,
    groups,
    latches,
)
"""A new domain is added at the end, because hooks run in this order when an entry is applied."""

DOMAINS: tuple[Domain, ...] = tuple(module.DOMAIN for module in _COMMAND_MODULES)


def apis() -> tuple[DomainApi, ...]:
    """Load the operations and routes of every domain."""
    return tuple(import_module(".api", module.__package__).API for module in _COMMAND_MODULES)
