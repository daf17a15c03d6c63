"""Make the registry agree with the definition files."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING

from coordinator.compat.consul_agent.config_files import read_definitions
from coordinator.compat.consul_agent.definitions import with_checks
from coordinator.compat.consul_agent.errors import NameTaken, Refusal, ServiceRefusal

if TYPE_CHECKING:
    from coordinator.compat.consul_agent.config_files import FileService
    from coordinator.compat.consul_agent.publisher import Publisher
    from coordinator.compat.consul_agent.registry import Registry
    from coordinator.compat.consul_agent.settings import Settings
    from coordinator.compat.consul_agent.store import StoredService

logger = logging.getLogger("coordinator.agent")


class Reloader:
    """Loads the definition files, and leaves alone what was registered through the API."""

    def __init__(self, settings: Settings, registry: Registry, publisher: Publisher) -> None:
        self._settings = settings
        self._registry = registry
        self._publisher = publisher
        self._loading = asyncio.Lock()

    async def run(self, requested: asyncio.Event) -> None:
        """Reload whenever an event is set, until cancelled."""
        while await requested.wait():
            requested.clear()
            with contextlib.suppress(Refusal):
                await self.reload()

    async def reload(self) -> None:
        """Do as `load`, and log the outcome."""
        try:
            await self.load()
        except Refusal as error:
            logger.error("the reload failed, and the previous definitions stay: %s", error)
            raise
        logger.info("reloaded the definition files")

    async def load(self) -> None:
        """Apply all files, or raise a `Refusal` and apply none."""
        async with self._loading:
            files = await asyncio.to_thread(read_definitions, self._settings)
            try:
                await self._apply(files)
            except ServiceRefusal as error:
                origin = files[error.id].origin if error.id in files else error.id
                raise Refusal(f"{origin}: {error}", error.status) from None

    async def _apply(self, files: dict[str, FileService]) -> None:
        registry, services = self._registry, self._registry.services
        async with registry.changing:
            changes = self._changes(files)
            before = {id: services[id].stored() if id in services else None for id in changes}
            await registry.apply(changes)
            applied = {id: services.get(id) for id in changes}
        try:
            await asyncio.gather(*map(self._publisher.settle, changes))
        except NameTaken:
            raise
        except Refusal:  # Only the cluster knows the agent's permissions and quotas.
            async with registry.changing:
                untouched = [id for id in changes if services.get(id) is applied[id]]
                await registry.apply({id: before[id] for id in untouched})
            await asyncio.gather(*map(self._publisher.settle, changes), return_exceptions=True)
            raise

    def _changes(self, files: dict[str, FileService]) -> dict[str, StoredService | None]:
        services = self._registry.services
        changes: dict[str, StoredService | None] = {
            id: None for id, s in services.items() if s.file_checks is not None and id not in files
        }
        for id, (_, definition) in files.items():
            former, wanted = services.get(id), self._registry.draft(definition)
            wanted.file_checks = [check.id for check in definition.checks]
            if former and former.file_checks is not None:
                added = [c for c in former.definition.checks if c.id not in former.file_checks]
                wanted.definition = with_checks(definition, added, definition.checks)
            if former is None or former.stored() != wanted:
                changes[id] = wanted
        return changes
