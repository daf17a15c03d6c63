"""The Cluster service."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from coordinator.compat.etcd_v3.calls import Served
from coordinator.compat.etcd_v3.errors import etcd_error
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import encoded
from coordinator.operations.cluster import check_urls
from coordinator.wire.etcd_texts import BAD_URLS
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.cluster import (
    MemberAdd,
    MemberChangeResult,
    MemberInfo,
    MemberPromote,
    MemberRemove,
    MemberUpdate,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.net.grpc.classes import Message


class MemberService(EtcdService):
    """Serves etcd's Cluster calls. As with etcd, their response headers have no revision."""

    NAME = "etcdserverpb.Cluster"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [
            self._row("MemberAdd", lambda m: MemberAdd(list(m.peerURLs), is_learner=m.isLearner)),
            self._row("MemberRemove", lambda m: MemberRemove(m.ID)),
            self._row("MemberUpdate", lambda m: MemberUpdate(m.ID, list(m.peerURLs))),
            self._row("MemberPromote", lambda m: MemberPromote(m.ID)),
            Served(self.method("MemberList"), self._list),
        ]

    def _row(self, name: str, request: Callable[[Message], Any]) -> Served:
        def checked(m: Message) -> Any:
            body = request(m)
            if isinstance(body, MemberAdd | MemberUpdate):
                try:
                    check_urls(body)
                except InvalidRequest:
                    raise etcd_error(BAD_URLS) from None
            return body

        def encode(revision: int, result: MemberChangeResult) -> bytes:
            answer = self.method(name).response()
            if name == "MemberAdd":
                _fill(answer.member, result.member)
            return self._encode(answer, result.members)

        return self.operation(name, checked, encode)

    def _list(self, call: Call, m: Message) -> None:
        def reply() -> None:
            answer = self.method("MemberList").response()
            call.reply(self._encode(answer, self.node.members()))

        # Needs no permission, as with etcd. etcd 3.4 lists the member's local view; newer clients
        # may ask for a linearizable read.
        self.node.read(partial(call.after_read, 0, reply), serializable=not m.linearizable)

    def _encode(self, answer: Message, members: list[MemberInfo]) -> bytes:
        for member in members:
            _fill(answer.members.add(), member)
        return self.headers.at(0) + encoded(answer)


def _fill(message: Message, member: MemberInfo) -> None:
    message.ID = member.member
    message.name = member.name if member.is_started else ""
    message.peerURLs.extend(member.peer_urls)
    message.clientURLs.extend(member.client_urls)
    message.isLearner = member.is_learner
