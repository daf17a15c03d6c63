"""Pluggable workloads and checkers, with one module for each domain or feature.

`make new-domain` generates such a module. Its `DOMAIN` describes it to the simulator.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from pkgutil import iter_modules
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tests.simulation.client import Client
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload


@dataclass(frozen=True)
class SimulatedDomain:
    """A domain in the simulation.

    Attributes:
        use: What a client does with it until the run ends.
        check: Names the promises that were broken, from what happened.
        mistakes: By its name, the owner of a function, the function's name there, and what gives a
            wrong one from the right one. `tests/simulation/README.md` has a row of each.
        clients: How many use it at once.
        share: Share of the seeds in which they do.
    """

    use: Callable[[Workload, Client], Awaitable[None]]
    check: Callable[[Record], list[str]]
    mistakes: Mapping[str, tuple[Any, str, Callable[[Any], Any]]] = field(default_factory=dict)
    clients: int = 2
    share: float = 0.15


@cache
def simulated_domains() -> dict[str, SimulatedDomain]:
    """Return the domains of this package, by name."""
    names = sorted(module.name for module in iter_modules(__path__))
    return {name: import_module(f"{__name__}.{name}").DOMAIN for name in names}
