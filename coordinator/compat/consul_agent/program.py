"""Assemble an agent, and run it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from coordinator.compat.consul_agent.catalog import Catalog
from coordinator.compat.consul_agent.cluster import Cluster
from coordinator.compat.consul_agent.errors import CannotStart, Refusal
from coordinator.compat.consul_agent.http.agent_routes import AgentRoutes
from coordinator.compat.consul_agent.http.application import Application
from coordinator.compat.consul_agent.http.catalog_routes import CatalogRoutes
from coordinator.compat.consul_agent.http.key_routes import KeyRoutes
from coordinator.compat.consul_agent.http.rendering import Renderer
from coordinator.compat.consul_agent.http.server import HttpServer, listen
from coordinator.compat.consul_agent.indexes import INDEX_MAX, index_at
from coordinator.compat.consul_agent.keys import Keys
from coordinator.compat.consul_agent.publisher import Publisher
from coordinator.compat.consul_agent.registry import Registry
from coordinator.compat.consul_agent.reloading import Reloader
from coordinator.compat.consul_agent.store import Store, StoredCatalog
from coordinator.compat.consul_agent.view import View
from coordinator.compat.consul_agent.waiting import Waiters

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from coordinator.compat.consul_agent.settings import Settings

UPKEEP_SECONDS: Final = 1.0
COPY_AGE_SECONDS: Final = 60.0
"""How often an unchanged catalog is written again, to refresh its age."""
COPY_DISK_RATE: Final = 8_000
"""Bytes per second that saving the catalog writes on average. It is always written whole, so a
large one is saved less often, and the cost of a change does not grow with the size."""
START_INDEX_STEP: Final = 100_000
"""How far a start advances the index: past any that the last run served but did not save."""
logger = logging.getLogger("coordinator.agent")


class Commands(NamedTuple):
    """The events through which signals control an agent.

    Attributes:
        stop: Exit, and leave the host's instances registered for the next agent.
        leave: Deregister the host's instances, and exit.
        reload: Reload the definition files.
    """

    stop: asyncio.Event
    leave: asyncio.Event
    reload: asyncio.Event


async def run(settings: Settings, commands: Commands, on_ready: Callable[[], None]) -> None:
    """Run an agent until it is told to stop or to leave.

    Raises:
        CannotStart: The data directory, a definition file, a port or the node name can't be used.
        InvalidRequest: An endpoint or a credential is invalid.
    """
    with (
        contextlib.closing(Store(settings.data_dir)) as store,
        listen(settings.host, settings.port) as listener,
    ):
        await _Agent(settings, store).serve(listener, commands, on_ready)


class _Agent:
    """The parts of a running agent."""

    def __init__(self, settings: Settings, store: Store) -> None:
        self._settings, self._store = settings, store
        self._waiters = Waiters()
        self._catalog = catalog = Catalog(self._waiters, settings.node)
        self._cluster = cluster = Cluster(settings, catalog)
        self._registry = registry = Registry(store)
        self._publisher = Publisher(settings, registry, cluster, catalog)
        self._keys = Keys(cluster, self._waiters)
        self._view = view = View(settings, registry, catalog)
        self._reloader = Reloader(settings, registry, self._publisher)
        renderer = Renderer(settings, registry)
        routes = [
            *CatalogRoutes(settings, cluster, catalog, self._waiters, renderer, view).routes(),
            *AgentRoutes(settings, registry, self._publisher, renderer, self._reloader).routes(),
            *KeyRoutes(cluster, self._keys, self._waiters).routes(),
        ]
        self._server = HttpServer(Application(routes, settings.datacenter))
        self._saved_index = 0
        self._saved_copy = 0, 0.0
        """The revision of the catalog on disk, and when the cluster had last confirmed it."""
        self._next_copy_at = 0.0
        self._is_disk_failing = False

    async def serve(
        self, listener: socket.socket, commands: Commands, on_ready: Callable[[], None]
    ) -> None:
        """Serve until told to exit; an unexpected failure of any part ends the agent."""
        await self._load()
        async with self._serving_dns():
            await self._run(listener, commands, on_ready)

    async def _run(
        self, listener: socket.socket, commands: Commands, on_ready: Callable[[], None]
    ) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                await self._save()  # The new index is durable before any client sees it.
                loops = (
                    self._cluster.run(),
                    self._publisher.run(),
                    self._reloader.run(commands.reload),
                    self._settings.advertise.follow(self._publisher.publish_all),
                    self._keep_up(),
                    self._remove_overdue(),
                )
                background = [tasks.create_task(loop) for loop in loops]
                serving = tasks.create_task(self._server.serve([listener]))
                exits = [tasks.create_task(each.wait()) for each in (commands.stop, commands.leave)]
                on_ready()
                await asyncio.wait(exits, return_when=asyncio.FIRST_COMPLETED)
                if commands.leave.is_set():
                    await self._publisher.leave()
                self._waiters.close()
                self._server.should_exit = True
                await serving
                for task in (*background, *exits):
                    task.cancel()
        except* CannotStart as errors:
            raise errors.exceptions[0] from None
        finally:
            self._keys.close()
            self._registry.stop()
            self._next_copy_at = 0.0
            await self._save()
            if commands.leave.is_set():
                self._store.mark_left()
            else:
                await self._publisher.renew()
            await self._cluster.close()

    def _serving_dns(self) -> contextlib.AbstractAsyncContextManager[None]:
        if self._settings.dns_address is None:
            return contextlib.nullcontext()
        # The imports are late, so that an agent without DNS does not load dnspython.
        from coordinator.compat.consul_agent.dns.server import serving
        from coordinator.compat.consul_agent.dns.zone import Zone

        return serving(Zone(self._view, self._settings.datacenter), *self._settings.dns_address)

    async def _load(self) -> None:
        # After a longer stop the instances have left the cluster, and have to prove their health.
        self._registry.load(trusts_statuses=self._store.downtime < self._settings.session_ttl)
        copy = self._store.read_catalog()
        if copy is not None and copy.namespace == self._settings.namespace:
            index = max(copy.index, self._store.read_index()) + START_INDEX_STEP
            self._catalog.index = index if index <= INDEX_MAX else index_at(index)  # From 0.15.
            self._catalog.replace(copy.cluster, copy.revision, copy.instances)
            self._saved_copy = copy.revision, copy.confirmed_at
            self._cluster.confirmed_at = copy.confirmed_at
        try:
            await self._reloader.load()
        except Refusal as error:
            raise CannotStart(str(error)) from None

    async def _remove_overdue(self) -> None:
        while True:
            await asyncio.sleep(UPKEEP_SECONDS)
            with contextlib.suppress(Refusal):  # `_save` reports a failing disk.
                await self._registry.remove_overdue()

    async def _keep_up(self) -> None:
        while True:
            await asyncio.sleep(UPKEEP_SECONDS)
            await self._save()

    async def _save(self) -> None:
        try:
            await self._registry.save_statuses()
            self._store.mark_running()
            if (index := self._catalog.index) >= self._saved_index + START_INDEX_STEP // 2:
                await self._store.write_index(index)
                self._saved_index = index
            await self._save_copy()
        except OSError as error:
            if not self._is_disk_failing:
                logger.error("the agent's state is not being saved: %s", error)
            self._is_disk_failing = True
        else:
            self._is_disk_failing = False

    async def _save_copy(self) -> None:
        catalog, confirmed_at = self._catalog, self._cluster.confirmed_at
        revision, at = self._saved_copy
        is_outdated = catalog.revision != revision or confirmed_at > at + COPY_AGE_SECONDS
        if not catalog.revision or not is_outdated or time.monotonic() < self._next_copy_at:
            return
        copy = StoredCatalog(
            self._settings.namespace,
            catalog.cluster,
            catalog.revision,
            catalog.index,
            confirmed_at,
            list(catalog.listed.values()),
        )
        data = msgspec.msgpack.encode(copy)
        self._next_copy_at = time.monotonic() + len(data) / COPY_DISK_RATE
        await self._store.write_catalog(data)
        self._saved_copy = copy.revision, confirmed_at
