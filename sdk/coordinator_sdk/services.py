"""Services: register instances, find them, follow them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._arguments import check_ttl, facts, texts, to_milliseconds
from ._grants.grants import Listing
from ._instances.health import CHECK_EVERY, CHECK_FAILURES, health_check
from ._instances.registration import Registration
from ._pages import whole_list
from ._reader import Reader
from ._streams import InstancesStream
from ._unused import made_here
from .protocol.services import (
    PASSING,
    STATUSES,
    WARNING,
    Instance,
    ServiceDiscover,
    ServiceList,
    ServiceRegister,
    ServiceResult,
    ServiceSetStatus,
    ServiceSummary,
)
from .sessions import DEFAULT_TTL

if TYPE_CHECKING:
    import os
    from collections.abc import Callable, Mapping, Sequence

    import grpc.aio
    import httpx

    from ._connection.connection import ClusterConnection
    from ._instances.health import Check
    from .client import Client
    from .probes import Grpc, Http, Tcp

__all__ = ["STATUSES", "Registration", "ServiceWatch", "Services"]

_SERVING = (PASSING, WARNING)


class ServiceWatch(Reader[list[Instance]]):
    """The instances of a service, whole, after every change; made by `Services.watch`.

    Attributes:
        revision: The revision that the last list is of.
    """

    def __init__(self, link: ClusterConnection, stream: InstancesStream) -> None:
        super().__init__(link, stream)
        self.revision: int = 0

    async def __anext__(self) -> list[Instance]:
        self.revision, instances = await self._next()
        return list(instances)


class Services(Listing[ServiceSummary]):
    """The registry; `Client.services`."""

    _kind = "services"
    _list_request = ServiceList
    _client: Callable[[], Client]

    def register(
        self,
        service: str,
        *,
        address: str = "",
        port: int = 0,
        ttl: float = DEFAULT_TTL,
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        zone: str = "",
        version: str = "",
        weight: int = 1,
        instance: str = "",
        status: str = PASSING,
        check: Check | None = None,
        every: float = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
        probe: Http | Tcp | Grpc | None = None,
    ) -> Registration:
        """Register an instance of a service.

        Example::

            async with client.services.register("orders", address="10.0.0.5", port=8080):
                await serve()

        Args:
            service: Name of the service.
            address: Where it listens.
            port: On which port.
            ttl: Seconds after which the cluster removes an instance whose process is gone.
            tags: Labels to find it by.
            metadata: Further facts, text to text.
            zone: Where it runs.
            version: Of the software.
            weight: Its share of traffic relative to others.
            instance: Its id; the cluster gives one unless given. Registering the same id
                again replaces the registration.
            status: Its status to begin with.
            check: Tells whether the instance can do its work: a function without arguments, which
                fails if it raises, returns False or takes longer than half of ``every``. While it
                fails, the instance is ``critical``, and nobody is sent to it. One that is not
                asynchronous runs in a thread.
            every: Seconds from one check to the next.
            failures: How many checks in a row have to fail; the one before it is registered counts
                alone.
            probe: How the cluster itself finds out whether the instance works, from
                `coordinator_sdk.probes`; its operator has to allow that. Registered as
                ``critical``, an instance takes traffic once that passes.

        Returns:
            The registration, to be awaited, or used in ``async with``, which deregisters it
            at the end.

        Raises:
            InvalidRequest: One of the arguments is not acceptable.
        """
        check_ttl(ttl)
        body = ServiceRegister(
            self._namespace,
            service,
            0,
            instance,
            address,
            port,
            texts(tags, "tags"),
            facts(metadata, "metadata"),
            zone,
            version,
            weight,
            status,
        )
        if probe is not None:
            from .probes import request_of

            body.probe = request_of(probe)
        health = health_check(check, every, failures)
        return made_here(Registration(self._link, self._sessions, body, ttl, health))

    async def discover(
        self,
        service: str,
        *,
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        zone: str = "",
        version: str = "",
        statuses: Sequence[str] = (),
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> list[Instance]:
        """Find the instances of a service.

        Args:
            service: Name of the service.
            tags: Only instances that have all of them.
            metadata: Only instances that have all of these facts.
            zone: Only instances there.
            version: Only instances of it.
            statuses: Only instances in one of them, ``["*"]`` for all; those that can take
                traffic, that is ``passing`` and ``warning``, unless given.
            revision: As it was at this revision; 0 for now.
            serializable: Let any member answer from what it has, with or without a leader;
                `Client.age` tells how old that may be.
            max_staleness: With ``serializable``, how old the answer may be, in seconds; 0 for
                no bound.

        Returns:
            The instances; empty if there are none.

        Raises:
            Compacted: History at ``revision`` is gone.
        """
        body = ServiceDiscover(
            self._namespace,
            service,
            texts(tags, "tags"),
            facts(metadata, "metadata"),
            zone,
            version,
            texts(statuses, "statuses"),
            revision,
            serializable,
            to_milliseconds(max_staleness, "max_staleness"),
        )
        instances: list[Instance] = await whole_list(self._link, body, "instances")
        return instances

    def watch(self, service: str = "", *, statuses: Sequence[str] = _SERVING) -> ServiceWatch:
        """Follow the instances of a service.

        Example::

            async for instances in client.services.watch("orders"):
                balancer.replace(instances)

        Args:
            service: Name of the service; empty for every service of the namespace.
            statuses: Only instances in one of them; ``["*"]`` for all.

        Returns:
            An asynchronous iterator that gives the whole current list, first at once and then
            after every change.
        """
        wanted = texts(statuses, "statuses")
        stream = InstancesStream(self._namespace, service, wanted)
        return made_here(ServiceWatch(self._link, stream))

    def transport(
        self,
        *,
        zone: str = "",
        disk: str | os.PathLike[str] | None = None,
        inner: httpx.AsyncBaseTransport | None = None,
    ) -> httpx.AsyncBaseTransport:
        """Call services by name with `httpx`, which has to be installed.

        Example::

            async with httpx.AsyncClient(transport=client.services.transport()) as http:
                await http.get("http://payments/v1/balance")

        A host without dot and port is the name of a service, but for ``localhost``. `Cache.picker`
        chooses among its instances; a request goes to another one if no connection came about, or
        if its method is safe. Other hosts are what they always are.

        Args:
            zone: Where this process runs: instances there come first.
            disk: A folder that keeps the instances, for starts while the cluster is away; see
                `Client.cache`.
            inner: What makes the connections; ``httpx.AsyncHTTPTransport()`` unless given.

        Returns:
            The transport; its requests raise `NoInstance`, a ``httpx.ConnectError``, if no instance
            takes them.
        """
        from .transports import ServiceTransport

        return ServiceTransport(self._client(), zone, disk, inner)

    def channel(
        self,
        service: str,
        *,
        zone: str = "",
        disk: str | os.PathLike[str] | None = None,
        connect: Callable[[str], grpc.aio.Channel] | None = None,
    ) -> grpc.aio.Channel:
        """Call a service with gRPC; `grpcio` has to be installed.

        Example::

            async with client.services.channel("payments") as channel:
                await PaymentsStub(channel).GetBalance(request)

        `Cache.picker` chooses an instance for each call, and another one if that can't be reached.

        Args:
            service: Name of the service.
            zone: Where this process runs: instances there come first.
            disk: A folder that keeps the instances, for starts while the cluster is away; see
                `Client.cache`.
            connect: Makes the channel to one instance, given its ``host:port``, such as one with
                TLS; ``grpc.aio.insecure_channel`` unless given.

        Returns:
            The channel; its calls end with ``UNAVAILABLE`` if no instance can be reached.
        """
        from ._instances.channels import ServiceChannel

        return ServiceChannel(self._client(), service, zone, disk, connect)

    async def set_status(
        self, service: str, instance: str, status: str, reason: str = ""
    ) -> ServiceResult:
        """Set the status of an instance, whoever registered it.

        Args:
            service: Name of the service.
            instance: Id of the instance.
            status: ``passing``, ``warning``, ``critical``, ``draining`` or ``maintenance``.
            reason: Why, for people.

        Raises:
            InvalidRequest: There is no such status.
            NotFound: There is no such instance.
        """
        body = ServiceSetStatus(self._namespace, service, instance, status, reason)
        return await self._link.call(body)
