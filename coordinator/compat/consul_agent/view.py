"""The instances that queries see: this host's from the registry, the others from the catalog."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.compat.consul_agent.instances import NODE, registration_of
from coordinator_sdk.protocol.services import Instance

if TYPE_CHECKING:
    from coordinator.compat.consul_agent.catalog import Catalog
    from coordinator.compat.consul_agent.registry import LocalService, Registry
    from coordinator.compat.consul_agent.settings import Settings


class View:
    """Finds instances and nodes; names and tags match in any case."""

    def __init__(self, settings: Settings, registry: Registry, catalog: Catalog) -> None:
        self._settings = settings
        self._registry = registry
        self._catalog = catalog

    @property
    def has_catalog(self) -> bool:
        """Whether anything is known about other hosts."""
        return self._catalog.revision > 0

    def instances(
        self, name: str | None = None, tags: frozenset[str] = frozenset()
    ) -> list[Instance]:
        """Return the instances of one or all services that have these lowercase tags."""
        node = self._settings.node
        found = [i for i in self._catalog.instances(name) if i.metadata.get(NODE) != node]
        found += [
            self._instance_of(service)
            for service in self._registry.services.values()
            if name is None or service.definition.name.lower() == name.lower()
        ]
        return [i for i in found if not tags or tags <= {tag.lower() for tag in i.tags}]

    def node_address(self, name: str) -> str | None:
        """Return the address of the node with this lowercase name; None if there is none."""
        if name == self._settings.node.lower():
            return self._settings.advertise.value
        return self._catalog.node_address(name)

    def services(self) -> dict[str, list[str]]:
        """Return the names of all services, with the tags of their instances."""
        tags = self._catalog.tags()
        for service in self._registry.services.values():
            tags.setdefault(service.definition.name, set()).update(service.definition.tags)
        return {name: sorted(tags[name]) for name in sorted(tags)}

    def _instance_of(self, service: LocalService) -> Instance:
        request = registration_of(self._settings, service.definition, session=0)
        status, reason = service.sources().effective()
        return Instance(
            request.namespace,
            request.service,
            request.instance,
            request.session,
            address=request.address,
            port=request.port,
            tags=request.tags,
            metadata=request.metadata,
            weight=request.weight,
            status=status,
            status_reason=reason,
            revision=service.listed.revision if service.listed else self._catalog.revision,
        )
