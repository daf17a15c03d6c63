"""The health service of gRPC, for probes and load balancers.

The status describes only this member. A member without a leader counts as serving, because a
restart would not help.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.compat.etcd_v3.calls import Served
from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import encoded
from coordinator.net.grpc.codes import Code

if TYPE_CHECKING:
    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.net.grpc.classes import Message

_SERVING, _NOT_SERVING, _SERVICE_UNKNOWN = 1, 2, 3
WHOLE_SERVER: Final = ""
"""The only service name with a status: like etcd, we don't report on single services."""


class HealthService(EtcdService):
    """Serves gRPC's health checks."""

    NAME = "grpc.health.v1.Health"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [
            Served(self.method("Check"), self._check),
            Served(self.method("List"), self._list),
            self.server_stream("Watch", self._watch),
        ]

    def _status(self, service: str) -> int:
        if service != WHOLE_SERVER:
            return _SERVICE_UNKNOWN
        return _SERVING if self.node.failure is None else _NOT_SERVING

    def _check(self, call: Call, m: Message) -> None:
        status = self._status(m.service)
        if status == _SERVICE_UNKNOWN:
            raise StatusError(Code.NOT_FOUND, "unknown service")
        call.reply(encoded(self.method("Check").response(status=status)))

    def _list(self, call: Call, m: Message) -> None:
        answer = self.method("List").response()
        answer.statuses.add(key=WHOLE_SERVER).value.status = self._status(WHOLE_SERVER)
        call.reply(encoded(answer))

    def _watch(self, call: Call, m: Message) -> None:
        """Send the status once; the stream stays open until the member stops."""
        call.send(encoded(self.method("Watch").response(status=self._status(m.service))))
