"""The routes below ``catalog``, ``health`` and ``status``."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

import msgspec

from coordinator.compat.consul_agent.catalog import EVERYTHING, NAMES, Catalog, topic_of
from coordinator.compat.consul_agent.cluster import Cluster
from coordinator.compat.consul_agent.definitions import SEVERITY
from coordinator.compat.consul_agent.errors import Refusal
from coordinator.compat.consul_agent.http.queries import (
    READ_PARAMETERS,
    UNKNOWN_INDEX_SECONDS,
    Endpoint,
    IndexedAnswer,
    json_answer,
)
from coordinator.compat.consul_agent.http.rendering import Json, Renderer
from coordinator.compat.consul_agent.instances import id_of, node_of
from coordinator.compat.consul_agent.settings import Settings
from coordinator.compat.consul_agent.view import View
from coordinator.compat.consul_agent.waiting import Waiters
from coordinator_sdk.errors import CoordinatorError, PermissionDenied
from coordinator_sdk.protocol.services import PASSING

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from starlette.responses import Response

    from coordinator.compat.consul_agent.http.queries import Query
    from coordinator_sdk.protocol.cluster import MemberInfo
    from coordinator_sdk.protocol.services import Instance

LEADER_SECONDS: Final = 1.0
"""How long the lookup of the leader may delay a caller's health check."""
logger = logging.getLogger("coordinator.agent")


@dataclass
class CatalogRoutes:
    """Answers queries about all services from the catalog."""

    settings: Settings
    cluster: Cluster
    catalog: Catalog
    waiters: Waiters
    renderer: Renderer
    view: View
    _may_read_cluster = True

    def routes(self) -> list[Endpoint]:
        """Return the routes."""
        read = READ_PARAMETERS
        return [
            Endpoint("GET", "health/service/{name:path}", self._health, (*read, "tag", "passing")),
            Endpoint("GET", "health/checks/{name:path}", self._service_checks, read),
            Endpoint("GET", "health/state/{name}", self._checks_in_state, read),
            Endpoint("GET", "health/node/{name:path}", self._node_checks, read),
            Endpoint("GET", "catalog/services", self._services, read),
            Endpoint("GET", "catalog/service/{name:path}", self._service, (*read, "tag")),
            Endpoint("GET", "catalog/nodes", self._nodes, read),
            Endpoint("GET", "catalog/node/{name:path}", self._node, read),
            Endpoint("GET", "catalog/datacenters", self._datacenters, read),
            Endpoint("GET", "status/leader", self._leader, read),
            Endpoint("GET", "status/peers", self._peers, read),
        ]

    async def _answer(
        self, query: Query, topic: Hashable, build: Callable[[], object], *options: Hashable
    ) -> Response:
        """Block if the caller is up to date, then answer; ``options`` select the answer."""
        catalog, index, seconds = self.catalog, query.index, query.wait_seconds
        consistent, form = query.is_consistent, (query.scope["path"], *options)
        if consistent or not catalog.revision:
            await self.cluster.require_catalog(consistent=consistent)
        if index > catalog.index:
            seconds = min(seconds, UNKNOWN_INDEX_SECONDS)
        if index >= catalog.index_of(topic):
            await self.waiters.wait(topic, seconds, query.caller_left)
            if consistent:
                await self.cluster.require_catalog(consistent=True)
        body = catalog.answer(topic, form, lambda: msgspec.json.encode(build()))
        return IndexedAnswer(body, catalog.index_of(topic), self.cluster.age)

    def _instances(self, name: str | None, tags: frozenset[str] = frozenset()) -> list[Instance]:
        tagged = self.view.instances(name, tags)
        return sorted(tagged, key=lambda instance: (node_of(instance), id_of(instance)))

    def _checks(self, instances: list[Instance]) -> list[Json]:
        return [check for instance in instances for check in self.renderer.checks(instance)]

    def _all_checks(self) -> list[Json]:
        instances = self._instances(None)
        nodes = [self.renderer.node_check(node["Node"]) for node in self.renderer.nodes(instances)]
        return nodes + self._checks(instances)

    async def _health(self, query: Query) -> Response:
        name, tags, only_passing = _service_name(query), _tags(query), query.flag("passing")

        def build() -> list[Json]:
            render, entries = self.renderer, []
            for instance in self._instances(name, tags):
                if only_passing and not instance._receives_traffic():
                    continue
                checks = [render.node_check(node_of(instance)), *render.checks(instance)]
                if not only_passing or all(check["Status"] == PASSING for check in checks):
                    node, service = render.node(instance), render.service(instance)
                    entries.append({"Node": node, "Service": service, "Checks": checks})
            return entries

        return await self._answer(query, topic_of(name), build, tags, only_passing)

    async def _service_checks(self, query: Query) -> Response:
        name = _service_name(query)
        return await self._answer(
            query, topic_of(name), lambda: self._checks(self._instances(name))
        )

    async def _checks_in_state(self, query: Query) -> Response:
        state = query.path_params["name"]
        if state != "any" and state not in SEVERITY:
            raise Refusal("state: must be any, passing, warning or critical")
        return await self._answer(
            query,
            EVERYTHING,
            lambda: [c for c in self._all_checks() if state in ("any", c["Status"])],
        )

    async def _node_checks(self, query: Query) -> Response:
        name = query.path_params["name"].lower()
        return await self._answer(
            query, EVERYTHING, lambda: [c for c in self._all_checks() if c["Node"].lower() == name]
        )

    async def _services(self, query: Query) -> Response:
        return await self._answer(query, NAMES, self.view.services)

    async def _service(self, query: Query) -> Response:
        name, tags = _service_name(query), _tags(query)

        def build() -> list[Json]:
            return [self.renderer.catalog_entry(i) for i in self._instances(name, tags)]

        return await self._answer(query, topic_of(name), build, tags)

    async def _nodes(self, query: Query) -> Response:
        return await self._answer(
            query, EVERYTHING, lambda: self.renderer.nodes(self.view.instances())
        )

    async def _node(self, query: Query) -> Response:
        name = query.path_params["name"].lower()

        def build() -> Json | None:
            instances = [i for i in self._instances(None) if node_of(i).lower() == name]
            nodes = [n for n in self.renderer.nodes(instances) if n["Node"].lower() == name]
            services: Json = {}
            for instance in instances:
                # Without an agent, ids are unique only within their service.
                id = id_of(instance)
                key = f"{instance.service}:{id}" if id in services else id
                services[key] = self.renderer.service(instance)
            return {"Node": nodes[0], "Services": services} if nodes else None

        return await self._answer(query, EVERYTHING, build)

    async def _datacenters(self, query: Query) -> Response:
        return json_answer([self.settings.datacenter])

    async def _leader(self, query: Query) -> Response:
        """Never fail, because Spring reports its own service as down if this request does."""
        leader = None
        if self.cluster.is_live and self._may_read_cluster:
            leader = await self._find_leader()
        if leader is None and self.cluster.is_live:
            leader = urlsplit(self.cluster.client.endpoint).netloc
        return json_answer(leader or "")

    async def _find_leader(self) -> str | None:
        """Return the leader's address; empty without a leader, and None if the lookup fails."""
        cluster = self.cluster.client.cluster
        try:
            async with asyncio.timeout(LEADER_SECONDS):
                leader = (await cluster.status()).leader
                members = await cluster.members()
        except PermissionDenied as error:
            if self._may_read_cluster:  # Several lookups may be in flight.
                logger.info("status/leader names the connected member instead: %s", error)
            # Otherwise, the cluster would record a denial for every health check.
            self._may_read_cluster = False
            return None
        except (CoordinatorError, TimeoutError):
            return None
        return next((_address(m) for m in members if m.member == leader), "")

    async def _peers(self, query: Query) -> Response:
        members = await self.cluster.client.cluster.members()
        return json_answer([_address(member) for member in members if not member.is_learner])


def _service_name(query: Query) -> str:
    name: str = query.path_params["name"]
    if not name:
        raise Refusal("the path must include a service name")
    return name


def _tags(query: Query) -> frozenset[str]:
    return frozenset(tag.lower() for tag in query.query_params.getlist("tag") if tag)


def _address(member: MemberInfo) -> str:
    urls = member.client_urls or member.peer_urls
    return urlsplit(urls[0]).netloc if urls else member.name
