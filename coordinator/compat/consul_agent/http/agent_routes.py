"""The routes below ``agent``: this host's services, their checks and their maintenance."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from functools import partial
from typing import Final

from starlette.responses import Response

from coordinator import __version__
from coordinator.compat.consul_agent.definitions import (
    SEVERITY,
    TTL,
    parse_added_check,
    parse_service,
    with_checks,
)
from coordinator.compat.consul_agent.errors import NameTaken, Refusal
from coordinator.compat.consul_agent.fields import Fields
from coordinator.compat.consul_agent.http.queries import (
    READ_PARAMETERS,
    Endpoint,
    Query,
    json_answer,
)
from coordinator.compat.consul_agent.http.rendering import Renderer
from coordinator.compat.consul_agent.publisher import Publisher
from coordinator.compat.consul_agent.registry import Registry
from coordinator.compat.consul_agent.reloading import Reloader
from coordinator.compat.consul_agent.settings import Settings
from coordinator_sdk.protocol.services import CRITICAL, PASSING, WARNING

_BEATS: Final = {"pass": PASSING, "warn": WARNING, "fail": CRITICAL}


@dataclass
class AgentRoutes:
    """Changes and lists the registry."""

    settings: Settings
    registry: Registry
    publisher: Publisher
    renderer: Renderer
    reloader: Reloader

    def routes(self) -> list[Endpoint]:
        """Return the routes."""
        # Clients add these to every read. Local state is always current, and has no index.
        read, service, check = READ_PARAMETERS, "agent/service", "agent/check"
        return [
            *(
                Endpoint(
                    "PUT", f"{check}/{verb}/{{id:path}}", partial(self._beat, status), ("note",)
                )
                for verb, status in _BEATS.items()
            ),
            Endpoint("PUT", check + "/update/{id:path}", self._update_check),
            Endpoint("PUT", check + "/register", self._add_check),
            Endpoint("PUT", check + "/deregister/{id:path}", self._remove_check),
            Endpoint("PUT", service + "/register", self._register, ("replace-existing-checks",)),
            Endpoint("PUT", service + "/deregister/{id:path}", self._deregister),
            Endpoint(
                "PUT", service + "/maintenance/{id:path}", self._maintain, ("enable", "reason")
            ),
            Endpoint("GET", service + "/{id:path}", self._service, ("stale", "consistent")),
            Endpoint("GET", "agent/services", self._services, read),
            Endpoint("GET", "agent/checks", self._checks, read),
            Endpoint("GET", "agent/self", self._self, read),
            Endpoint("PUT", "agent/reload", self._reload),
        ]

    async def _self(self, query: Query) -> Response:
        settings = self.settings
        config = {
            "Datacenter": settings.datacenter,
            "NodeName": settings.node,
            "NodeID": self.renderer.own_node()["ID"],
            "Server": False,
            "Version": __version__,
        }
        member = {"Name": settings.node, "Addr": settings.advertise.value, "Port": settings.port}
        member |= {"Tags": {"dc": settings.datacenter}, "Status": 1}
        return json_answer({"Config": config, "Member": member, "Meta": {}})

    async def _reload(self, query: Query) -> Response:
        await self.reloader.reload()
        return Response()

    async def _services(self, query: Query) -> Response:
        services = self.registry.services.items()
        return json_answer({id: self.renderer.local_service(s.definition) for id, s in services})

    async def _service(self, query: Query) -> Response:
        service = self.registry.service(query.path_params["id"])
        return json_answer(self.renderer.local_service(service.definition))

    async def _checks(self, query: Query) -> Response:
        lists = map(self.renderer.local_checks, self.registry.services.values())
        return json_answer({check["CheckID"]: check for checks in lists for check in checks})

    async def _register(self, query: Query) -> Response:
        definition, registry = parse_service(await query.document()), self.registry
        replaces_checks, given = query.flag("replace-existing-checks"), definition.checks
        async with registry.changing:
            former = registry.services.get(definition.id)
            if former is not None and not replaces_checks:
                definition = with_checks(definition, former.definition.checks, given)
            before = former.stored() if former else None
            await registry.register(definition)
            # A program that has just restarted must not be removed for its predecessor's silence.
            for check in given:
                registry.service(definition.id).checks[check.id].restart_timers()
        try:
            await self.publisher.settle(definition.id)
        except NameTaken:
            raise
        except Refusal:
            async with registry.changing:
                current = registry.services.get(definition.id)
                if current is not None and current.definition is definition:
                    if before is not None:
                        before.maintenance = current.maintenance
                    await registry.apply({definition.id: before})
            if former is not None:  # A change of name has already withdrawn the former instance.
                await self._settled(definition.id)
            raise
        return Response()

    async def _deregister(self, query: Query) -> Response:
        id = query.path_params["id"]
        async with self.registry.changing:
            await self.registry.remove(id)
        return await self._settled(id)

    async def _maintain(self, query: Query) -> Response:
        if not query.text("enable"):
            raise Refusal("enable: expected true or false")
        reason = (query.text("reason") or "maintenance") if query.flag("enable") else None
        async with self.registry.changing:
            definition = self.registry.service(query.path_params["id"]).definition
            await self.registry.put(definition, reason)
        return await self._settled(definition.id)

    async def _add_check(self, query: Query) -> Response:
        id, check = parse_added_check(await query.document())
        async with self.registry.changing:
            service = self.registry.service(id)
            definition = with_checks(service.definition, service.definition.checks, [check])
            await self.registry.put(definition, service.maintenance)
        return await self._settled(id)

    async def _remove_check(self, query: Query) -> Response:
        id = query.path_params["id"]
        async with self.registry.changing:
            service = self.registry.owner_of(id)
            kept = [check for check in service.definition.checks if check.id != id]
            await self.registry.put(with_checks(service.definition, kept), service.maintenance)
        return await self._settled(service.definition.id)

    async def _update_check(self, query: Query) -> Response:
        fields = Fields(await query.document(), "an update of a check")
        status, output = fields.text("Status"), fields.text("Output")
        fields.refuse_rest()
        if status not in SEVERITY:
            raise Refusal("Status: expected passing, warning or critical")
        return await self._beat(status, query, output)

    async def _beat(self, status: str, query: Query, output: str = "") -> Response:
        id = query.path_params["id"]
        service = self.registry.owner_of(id)
        check = service.checks[id]
        if check.definition.kind != TTL:
            raise Refusal(f"check {id!r} is run by the agent; only TTL checks can be updated")
        is_change = status != check.status
        check.beat(status, output or query.text("note"))
        return await self._settled(service.definition.id) if is_change else Response()

    async def _settled(self, id: str) -> Response:
        """Answer a change that stands even if the cluster refuses it; the publisher logs that."""
        with contextlib.suppress(Refusal):
            await self.publisher.settle(id)
        return Response()
