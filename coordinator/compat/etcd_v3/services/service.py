"""The base class of etcd's services, with the three common ways to serve a method."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple

from coordinator.compat.etcd_v3.calls import CallHandler, Served
from coordinator.compat.etcd_v3.errors import MORE_MESSAGES, etcd_error
from coordinator.net.grpc.classes import METHODS

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from coordinator.api.dispatch import Dispatcher
    from coordinator.compat.etcd_v3.calls import Call, Encode, Headers, Unary
    from coordinator.compat.etcd_v3.service_records import ServiceRecords
    from coordinator.net.grpc.classes import Message, Method
    from coordinator.operations.maintenance import Backups
    from coordinator.server.serving import Serving


class Shared(NamedTuple):
    """What all services use.

    Attributes:
        serving: The member, with its limits, quotas and authentication.
        headers: Encodes response headers.
        operations: Serves our operations without our checks: the services apply etcd's.
        backups: Makes the files that the Snapshot call sends.
        service_records: Shows service instances as keys; None unless the member has DNS zones.
    """

    serving: Serving
    headers: Headers
    operations: Dispatcher
    backups: Backups
    service_records: ServiceRecords | None


class EtcdService:
    """One gRPC service of etcd's API.

    Attributes:
        NAME: Its full name, as in the paths of its methods.
    """

    NAME: ClassVar[str]

    def __init__(self, shared: Shared) -> None:
        self.shared = shared
        self.node = shared.serving.node
        self.headers = shared.headers
        self.operations = shared.operations

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        raise NotImplementedError

    def method(self, name: str) -> Method:
        """Look up a method of this service."""
        return METHODS[f"/{self.NAME}/{name}"]

    def operation(self, name: str, translate: Callable[[Message], Any], encode: Encode) -> Served:
        """Serve a method as one of our operations.

        Args:
            name: The method.
            translate: Converts the message to the operation's request; raises where etcd refuses.
            encode: Encodes the operation's result as the response.
        """
        table = self.operations.table

        def unary(call: Call, message: Message) -> None:
            request = translate(message)
            table[type(request)](call, 0, request)

        return Served(self.method(name), unary, encode)

    def task(self, name: str, respond: Callable[[Call, Message], Awaitable[bytes]]) -> Served:
        """Serve a unary method in a task; `respond` returns the encoded response."""

        async def reply(call: Call, message: Message) -> None:
            call.reply(await respond(call, message))

        return Served(self.method(name), lambda call, message: call.spawn(0, reply(call, message)))

    def server_stream(self, name: str, start: Unary) -> Served:
        """Serve a method that answers a single request with a stream, which `start` begins."""
        return Served(self.method(name), open_handler=partial(_SingleRequest, start))


class _SingleRequest(CallHandler):
    """Passes the first request of a call on, and refuses a second one."""

    def __init__(self, start: Unary, call: Call) -> None:
        self._start = start
        self._call = call
        self._has_request = False

    def received(self, message: Message) -> None:
        if self._has_request:
            raise etcd_error(MORE_MESSAGES)
        self._has_request = True
        self._start(self._call, message)
