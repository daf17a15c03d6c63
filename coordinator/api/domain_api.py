"""The declaration through which a domain plugs into the API."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

from coordinator.api.http.routes import router_of
from coordinator.api.monitoring.domain_events import DomainEvents

if TYPE_CHECKING:
    from fastapi import APIRouter

    from coordinator.api.registry import Operation
    from coordinator.api.totals.tally import Tally
    from coordinator.node.node import Node
    from coordinator.state.domain import Domain
    from coordinator.state.permissions.rules import Requester

_NO_EVENTS = DomainEvents()


@dataclass(frozen=True)
class DomainApi:
    """A domain's operations by request type, and its hooks into the member.

    Attributes:
        leader_task: The domain's background work, such as proposing what is due. Given the member,
            it returns a function that is called several times a second. It reports a record that
            makes it raise to `Node.containment`, and continues with the next one.
        other_routes: HTTP routes that are written by hand.
        tallies: Factories of the tallies that count its records for metrics.
        searchable_kinds: The record kinds whose names are searchable.
        events: Its contribution to the member's event log and findings.
        parts: Its sub-resources that have their own list and page, such as consumer groups. Maps
            each one's name to its record kinds; the first kind holds the objects' names.
        history_starts: For the parts that are not authorized by their names: given a requester, a
            namespace and a name, returns the first revision of the history that it may see, if any.
    """

    domain: Domain
    operations: Mapping[type[Any], Operation]
    leader_task: Callable[[Node], Callable[[], None]] | None = None
    other_routes: Sequence[APIRouter] = ()
    tallies: Sequence[Callable[[], Tally]] = ()
    searchable_kinds: Sequence[str] = ()
    events: DomainEvents = _NO_EVENTS
    parts: Mapping[str, Sequence[str]] = field(default_factory=dict)
    history_starts: Mapping[str, Callable[[Requester, str, str], int | None]] = field(
        default_factory=dict
    )

    @cached_property
    def routers(self) -> tuple[APIRouter, ...]:
        """All its HTTP routes."""
        tag = self.domain.name.capitalize()
        return (*self.other_routes, router_of(tag, self.operations))


Titles = Mapping[tuple[str, str], str]
"""The user-facing name of a sub-resource, by domain and record kind."""


def titles_of(domains: Iterable[DomainApi]) -> Titles:
    """Return the names of all `DomainApi.parts`, such as consumer groups."""
    return {
        (domain.domain.name, kind): part
        for domain in domains
        for part, kinds in domain.parts.items()
        for kind in kinds
    }
