"""Write the host's registrations to the cluster, and again whenever the cluster has lost them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from coordinator.api.item_limits import METADATA_MAX
from coordinator.compat.consul_agent.address import is_private_to_host
from coordinator.compat.consul_agent.definitions import ServiceDefinition
from coordinator.compat.consul_agent.errors import (
    CannotStart,
    NameTaken,
    Refusal,
    ServiceRefusal,
    is_outage,
    refusal_of,
    retry_pause,
)
from coordinator.compat.consul_agent.instances import (
    NODE,
    NODE_PORT,
    id_of,
    node_address_of,
    registration_of,
)
from coordinator_sdk import _internal
from coordinator_sdk.errors import (
    CoordinatorError,
    InvalidRequest,
    NotFound,
    NotHeld,
    PermissionDenied,
    SessionNotFound,
)
from coordinator_sdk.protocol.kv import LeaseKeepAlive
from coordinator_sdk.protocol.services import (
    MAINTENANCE,
    PASSING,
    WARNING,
    Instance,
    ServiceDeregister,
    ServiceSetStatus,
)

if TYPE_CHECKING:
    from coordinator.compat.consul_agent.catalog import Catalog, InstanceKey
    from coordinator.compat.consul_agent.cluster import Cluster
    from coordinator.compat.consul_agent.registry import LocalService, Registry
    from coordinator.compat.consul_agent.settings import Settings
    from coordinator_sdk import Client
    from coordinator_sdk.sessions import Session

RETRY_SECONDS: Final = 1.0
SETTLE_SECONDS: Final = 2.0
"""How long a request waits for its change to appear in the catalog."""
LEAVE_SECONDS: Final = 5.0
"""How long an unreachable cluster may delay the shutdown of the host."""
ANNOUNCE_SECONDS: Final = 0.25
"""After this time, local queries learn of a change that has not reached the cluster."""
BATCH: Final = 64
logger = logging.getLogger("coordinator.agent")


@dataclass
class _Written:
    """What the cluster has, or may have, of one service.

    Attributes:
        name: The name of the service.
        sessions: The sessions that it may be attached to.
        definition: What was registered; None if it has to be registered again.
        revision: The revision of the last write.
        incarnation: The incarnation that was registered.
        host_address: The address of the host that was registered.
        is_in_maintenance: Whether the agent has reported maintenance.
        is_overruled: Whether an operator has ended that maintenance.
    """

    name: str
    sessions: set[int]
    definition: ServiceDefinition | None = None
    revision: int = 0
    incarnation: str = ""
    host_address: str = ""
    is_in_maintenance: bool = False
    is_overruled: bool = False


def _warn_if_unreachable(service: ServiceDefinition, host_address: str) -> None:
    # If the host's own address is unusable too, the agent has warned about that.
    if is_private_to_host(service.address) and not is_private_to_host(host_address):
        logger.warning(
            "other hosts cannot reach the service %r at its address %s; omit the address to use %s",
            service.id,
            service.address,
            host_address,
        )


class Publisher:
    """Makes the cluster's instances of this host equal to the registry."""

    _title = "the registrations of this host"
    """What the SDK reports as lost with the session."""

    def __init__(
        self, settings: Settings, registry: Registry, cluster: Cluster, catalog: Catalog
    ) -> None:
        self._settings = settings
        self._registry = registry
        self._cluster = cluster
        self._catalog = catalog
        self._written: dict[str, _Written] = {}
        self._pending: dict[str, int] = {}
        """For each service that has to be written, the number of its last change."""
        self._changes = 0
        self._has_swept = self._has_reported_namesake = self._is_leaving = False
        self._refusals: dict[str, CoordinatorError] = {}
        self._session: Session | None = None
        self._client: Client | None = None
        self._moves: list[asyncio.Future[None]] = []
        self._revision = 0
        """The revision of the last write."""
        self._waiting_since: dict[str, float] = {}
        """For each service that waits for a namesake's instances to expire, when that began."""
        self._connecting_until = 0.0
        """Until then, requests wait for the first connection, which may reveal a refusal."""
        self._wakeup = asyncio.Event()
        self._progress = asyncio.Event()
        registry.on_change = self._on_local_change
        catalog.on_change = self._on_catalog_change

    async def settle(self, id: str) -> None:
        """Wait until the catalog shows a service's last change, unless the cluster is unreachable.

        Raises:
            ServiceRefusal: The cluster has refused the change.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_SECONDS):
                while id in self._pending and id not in self._refusals:
                    if not self._cluster.is_live and time.monotonic() >= self._connecting_until:
                        break
                    await self._progress.wait()
                if self._cluster.is_live:
                    await self._catalog.reached(self._revision)
        error = self._refusals.get(id) or self._cluster.problem
        if error is not None and not is_outage(error):
            if "namesake" in error.details:
                raise NameTaken(id, f"not published yet: {error}", 503)
            refusal = refusal_of(error)
            raise ServiceRefusal(id, str(refusal), refusal.status)

    async def renew(self) -> None:
        """Renew the session, so that the next agent has a whole TTL in which to start."""
        if self._session is not None and self._cluster.is_live:
            try:
                await self._cluster.call(LeaseKeepAlive([self._session.id]), SETTLE_SECONDS)
            except CoordinatorError as error:
                if not is_outage(error):
                    logger.warning("the session was not renewed for the next agent: %s", error)

    async def leave(self) -> None:
        """Deregister the host's instances; the registry keeps them for the next start."""
        self._is_leaving = True
        for id in self._written:
            self._mark(id)
        try:
            async with asyncio.timeout(LEAVE_SECONDS):
                while self._written:
                    await self._progress.wait()
        except TimeoutError:
            logger.warning("this host's instances could not be deregistered, so they will expire")
        else:
            logger.info("this host's instances are deregistered")

    def publish_all(self) -> None:
        """Publish every service again, because the host's address has changed."""
        for service in self._registry.services.values():
            self._on_local_change(service.definition, True)

    def session_lost(self, reason: str) -> asyncio.Future[None]:
        """Register everything again; the SDK closes the old session once the result is done."""
        self._start_over()
        self._moves.append(asyncio.get_running_loop().create_future())
        self._wakeup.set()  # The old session must also be closed if there is nothing to register.
        return self._moves[-1]

    async def run(self) -> None:
        """Write changes until cancelled.

        Raises:
            CannotStart: Another agent keeps the node name.
        """
        self._connecting_until = time.monotonic() + SETTLE_SECONDS
        refused_rounds = 0
        while True:
            self._wakeup.clear()
            ids, outages = list(self._pending), 0
            while ids and not outages:
                batch, ids = ids[:BATCH], ids[BATCH:]
                outages = sum(await asyncio.gather(*map(self._attempt, batch)))
                self._progress.set()
                self._progress = asyncio.Event()
            self._check_namesake(had_outage=bool(outages))
            if not self._has_untried_changes:
                while self._moves:
                    self._moves.pop().set_result(None)
            is_refused = self._pending and not self._has_untried_changes
            pause = retry_pause(RETRY_SECONDS, refused_rounds if is_refused else 0)
            refused_rounds = refused_rounds + 1 if is_refused else 0
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause if self._pending else None):
                    await self._wakeup.wait()

    def _check_namesake(self, *, had_outage: bool) -> None:
        """Give up if a namesake outlasts a predecessor's session, which an outage prolongs."""
        now = time.monotonic()
        self._waiting_since = {
            id: self._waiting_since.get(id, now)
            for id, error in self._refusals.items()
            if "namesake" in error.details and not had_outage
        }
        for id, since in self._waiting_since.items():
            # An exit would also end the services that this agent has published.
            if now > since + 2 * self._settings.session_ttl and not self._has_published:
                raise CannotStart(f"the service {id!r} cannot be published: {self._refusals[id]}")

    @property
    def _has_published(self) -> bool:
        return any(written.definition is not None for written in self._written.values())

    @property
    def _has_untried_changes(self) -> bool:
        """Whether any change waits that the cluster has not refused."""
        return not self._pending.keys() <= self._refusals.keys()

    def _mark(self, id: str) -> None:
        self._changes += 1
        self._pending[id] = self._changes
        self._wakeup.set()

    def _on_local_change(self, service: ServiceDefinition, matters: bool) -> None:
        self._catalog.refresh(service.name)
        if matters:
            if self._refusals.pop(service.id, None):  # Only local queries saw the refused state.
                self._catalog.announce(service.name)
            self._note_listing(service.id)
            self._mark(service.id)
            asyncio.get_running_loop().call_later(ANNOUNCE_SECONDS, self._announce, service)

    def _announce(self, service: ServiceDefinition) -> None:
        if service.id in self._pending:
            self._catalog.announce(service.name)

    def _start_over(self) -> None:
        self._session, self._revision = None, 0
        for id, written in self._written.items():
            written.definition = None
            self._mark(id)

    def _on_catalog_change(self, keys: list[InstanceKey] | None) -> None:
        if self._client is not self._cluster.client:
            self._client = self._cluster.client
            self._start_over()
        if keys is None:
            ids = [*self._registry.services.keys() | self._written.keys()]
        else:
            prefix = self._instance("")
            ids = [name.removeprefix(prefix) for _, name in keys if name.startswith(prefix)]
        for id in ids:
            self._note_listing(id)
            self._find_missing(id)
        if self._cluster.is_live and not self._has_swept:
            self._withdraw_leftovers()
        if (keys is None or ids) and self._pending:  # The cluster is back, or a namesake is gone.
            self._wakeup.set()

    def _find_missing(self, id: str) -> None:
        """Register a service again if the cluster no longer lists it, whatever has removed it."""
        written = self._written.get(id)
        if not written or written.definition is None or written.revision > self._catalog.revision:
            return
        listed = self._catalog.listed.get((written.name, self._instance(id)))
        if listed is None:
            written.definition = None
            self._mark(id)
        elif listed.session not in written.sessions and not self._has_reported_namesake:
            # Taking it back would make the two agents overwrite each other without end.
            self._has_reported_namesake = True
            logger.error(
                "another agent has replaced the instance %r: give each agent its own --node",
                listed.instance,
            )

    def _note_listing(self, id: str) -> None:
        """Take note of what operators have done to a service."""
        service, written = self._registry.services.get(id), self._written.get(id)
        if service is None:
            return
        listed = self._catalog.listed.get((service.definition.name, self._instance(id)))
        if listed is None:
            return
        service.listed = listed
        if written and written.is_in_maintenance and listed.revision > written.revision:
            status = listed.sources.process if listed.sources else listed.status
            if status != MAINTENANCE and listed.session in written.sessions:
                written.is_in_maintenance, written.is_overruled = False, True
                self._mark(id)

    async def _end_maintenance(self, service: LocalService) -> None:
        async with self._registry.changing:
            if self._registry.services.get(service.definition.id) is service:
                with contextlib.suppress(Refusal):  # On a full disk, it is reported again instead.
                    await self._registry.put(service.definition, None)

    def _withdraw_leftovers(self) -> None:
        """Remove the instances that an earlier run deregistered without reaching the cluster."""
        self._has_swept = True
        for instance in self._catalog.listed.values():
            node, _, id = instance.instance.partition(":")
            is_own = node == instance.metadata.get(NODE) == self._settings.node
            is_known = id in self._registry.services or id in self._written
            if is_own and not is_known and not self._is_from_namesake(instance):
                self._written[id] = _Written(instance.service, {instance.session})
                self._mark(id)

    def _is_from_namesake(self, instance: Instance) -> bool:
        """Return whether an instance has this node name, but another agent's address or port."""
        written = self._written.get(id_of(instance))
        is_written = written is not None and instance.session in written.sessions
        if is_written or instance.metadata.get(NODE) != self._settings.node:
            return False
        port = str(self._settings.port)
        origin = node_address_of(instance), instance.metadata.get(NODE_PORT, port)
        return origin != (self._settings.advertise.value, port)

    def _listed_session(self, key: InstanceKey) -> int:
        """Return the session of an instance; 0 if it is not listed, or is another agent's."""
        listed = self._catalog.listed.get(key)
        return listed.session if listed and not self._is_from_namesake(listed) else 0

    def _refuse_shared_name(self, key: InstanceKey) -> None:
        """Refuse to register while another agent has the node name, unless the instance is ours."""
        listed = self._catalog.listed
        rivals = [listed[key]] if key in listed else listed.values()
        if other := next(filter(self._is_from_namesake, rivals), None):
            raise InvalidRequest(
                f"an agent at {node_address_of(other)} has the node name {self._settings.node!r}: "
                "give each agent its own --node, or wait for --session-ttl if that one has stopped",
                namesake=other.instance,
            )

    def _instance(self, id: str) -> str:
        return f"{self._settings.node}:{id}"

    async def _attempt(self, id: str) -> bool:
        """Try to write one service; return whether the cluster was unreachable."""
        change = self._pending[id]
        try:
            await self._write(id)
        except SessionNotFound as error:
            if self._session is not None:
                _internal.mark_lost(self._session, str(error))
        except (NotFound, NotHeld) as error:
            logger.warning("registering %r again: %s", id, error)
            if id in self._written:
                self._written[id].definition = None
        except CoordinatorError as error:
            if is_outage(error):
                return True
            if self._pending[id] == change:
                if id not in self._refusals:
                    logger.error("the cluster rejected the service %r: %s", id, error)
                self._refusals[id] = error
        else:
            self._refusals.pop(id, None)
            if self._pending[id] == change:
                del self._pending[id]
        return False

    async def _write(self, id: str) -> None:
        service = None if self._is_leaving else self._registry.services.get(id)
        written = self._written.get(id)
        if service and written and written.is_overruled:
            written.is_overruled = False
            await self._end_maintenance(service)
            service = self._registry.services.get(id)
        if written and (service is None or service.definition.name != written.name):
            await self._withdraw(id, written)
        if service is not None:
            try:
                await self._publish(service)
            except PermissionDenied:
                # It would stay in traffic, and its owner needs no permission to remove it.
                if service.status()[0] not in (PASSING, WARNING):
                    await self._withdraw(id, self._written[id])
                raise

    async def _withdraw(self, id: str, written: _Written) -> None:
        key = written.name, self._instance(id)
        written.definition = None
        for session in written.sessions:
            with contextlib.suppress(NotFound, NotHeld):
                request = ServiceDeregister(self._settings.namespace, *key, session)
                result = await self._cluster.call(request)
                if result.changed:
                    self._revision = max(self._revision, result.revision)
        self._catalog.drop_carried([key])
        del self._written[id]

    async def _publish(self, service: LocalService) -> None:
        definition, namespace = service.definition, self._settings.namespace
        key = definition.name, self._instance(definition.id)
        written = self._written.setdefault(definition.id, _Written(definition.name, set()))
        if former_session := self._listed_session(key):  # It may still be the last run's.
            written.sessions.add(former_session)
        session = await self._open_session()
        if written.definition is None:
            if not definition.address:
                members = _internal.connection_of(self._cluster.client).endpoints
                await self._settings.advertise.check(tuple(member.url for member in members))
            # What this session has published returns if it is removed, even beside a namesake.
            if key in self._catalog.listed or session.id not in written.sessions:
                self._refuse_shared_name(key)
        (status, reason), report = service.status(), service.report()
        written.is_in_maintenance = False
        host_address = self._settings.advertise.value
        wanted = definition, service.incarnation, host_address
        if (written.definition, written.incarnation, written.host_address) != wanted:
            former = set(written.sessions)
            written.sessions.add(session.id)
            request = registration_of(self._settings, definition, session.id)
            request.status, request.incarnation = status, [service.incarnation]
            # So the cluster replaces no instance that the catalog does not show yet.
            request.renews = self._listed_session(key) or session.id
            if len(request.metadata) < METADATA_MAX:
                request.metadata[NODE_PORT] = str(self._settings.port)
            request.report = report  # Formats before 6 use the status instead.
            try:
                result = await self._cluster.call(request)
            except CoordinatorError as error:
                if not is_outage(error):  # A refused registration needs no deregistration.
                    written.sessions = former
                raise
            written.sessions, written.revision = {session.id}, result.revision
            if not written.host_address:
                _warn_if_unreachable(definition, host_address)
            written.incarnation, written.host_address = service.incarnation, host_address
            written.definition = definition if session is self._session else None
            self._revision = max(self._revision, result.revision)
        change = await self._cluster.call(
            ServiceSetStatus(namespace, *key, status, reason, session.id, report)
        )
        if change.changed:
            self._revision = max(self._revision, change.revision)
        written.revision = change.revision
        written.is_in_maintenance = report.status == MAINTENANCE
        self._note_listing(definition.id)

    async def _open_session(self) -> Session:
        session = await self._cluster.client.sessions.shared(self._settings.session_ttl)
        if session is not self._session:
            self._session = session
            session.attach(self)
            for written in self._written.values():
                written.definition = None
        return session
