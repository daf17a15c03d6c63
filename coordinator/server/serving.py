"""The state that all connections of a member share: limits, quotas, decoders, open streams."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from coordinator.api.admission.partial_requests import PartialRequests
from coordinator.api.admission.quotas import QuotaUse
from coordinator.api.connection import Connection
from coordinator.api.http.params import ParamsReader
from coordinator.api.login.authentication import Authenticator
from coordinator.api.login.origin_check import OriginCheck
from coordinator.node.clients.time_budget import time_budget
from coordinator.server.leader_wait import LeaderWait
from coordinator.server.reauthorizer import Reauthorizer
from coordinator.server.websocket.counting_decoder import CountingDecoder
from coordinator_sdk.errors import CoordinatorError, NoLeader, Stopping
from coordinator_sdk.protocol.codec import CODECS

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterator

    from starlette.types import ASGIApp

    from coordinator.api.admission.connection_slots import ConnectionSlot, ConnectionSlots
    from coordinator.api.dispatch import Dispatcher
    from coordinator.api.login.caller import Caller
    from coordinator.net.tls.credentials import TlsCredentials
    from coordinator.server.http.shortcut import Shortcut
    from coordinator.server.websocket.connection import WebSocketConnection

    MakeHttp2 = Callable[[set[Any], tuple[str, int], ConnectionSlot], asyncio.Protocol]


class StreamedAnswer(Protocol):
    """A streaming HTTP response."""

    def stop(self, error: CoordinatorError) -> None:
        """End the response with an error."""

    def report_no_leader(self, leaderless_ms: int) -> None:
        """Report how long there has been no leader; 0 when there is one again."""


class Serving:
    """The objects that all connections share, and the registry of open connections.

    Attributes:
        node: The member.
        dispatcher: Serves the operations.
        connection_slots: Counts and limits the open connections.
        origin_check: Validates the ``Host`` and ``Origin`` headers.
        authenticator: Identifies callers.
        limits: The limits for clients.
        quotas: Counts the connections and streams of each user.
        decoders: Frame decoders by positional subprotocol.
        params: Reads the requests of the named subprotocol.
        websockets: Every WebSocket, as keys.
        http_streams: The open HTTP streams, each with its share of the user's quota.
        partial_requests: Limits the memory of partly received requests.
        large_change_budget: Limits the memory of large changes in flight.
        credentials: The TLS credentials of the client port; empty without TLS.
        reauthorizer: Ends streams whose callers have lost permission.
        http2: Creates the protocol for a connection that starts with the HTTP/2 preface, given the
            server's set of connections, the client's address and its slot; None if HTTP/2 is not
            served.
        shortcut: Serves repeated reads of cached lists without FastAPI; None if it serves all.
        etcd_v2: Serves a request for ``/v2``, given uvicorn's cycle and the ASGI arguments; None
            without ``--enable-v2``.
        etcd_v2_refusal: Encodes the refusal of such a request, given the error, the status and
            further headers; None without etcd's APIs.
        other_app_for: Returns the ASGI application of another product's API that serves a path.
        health_answers: How many ``/health`` requests were answered as healthy (True) and unhealthy
            (False).
        is_app_websocket: Returns whether the ASGI application handles the WebSockets at a path.
        leader_wait: Lets requests of etcd's clients wait for a leader.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        connection_slots: ConnectionSlots,
        authenticator: Authenticator,
    ) -> None:
        node, config, limits = dispatcher.node, dispatcher.node.config, dispatcher.limits
        self.node = node
        self.dispatcher = dispatcher
        self.connection_slots = connection_slots
        self.quotas = connection_slots.quotas
        self.origin_check = OriginCheck(config, self._member_urls)
        self.authenticator = authenticator
        self.limits = limits
        self.decoders = {
            name: CountingDecoder(tuple(dispatcher.operations), codec, limits.txn_ops)
            for name, codec in CODECS.items()
        }
        self.params = ParamsReader(dispatcher.operations, limits.txn_ops)
        self.websockets: dict[WebSocketConnection, None] = {}
        self.http_streams: dict[StreamedAnswer, QuotaUse] = {}
        self.large_change_budget = dispatcher.large_change_budget
        self.partial_requests = PartialRequests(limits.unfinished_bytes, self.large_change_budget)
        self.credentials: list[TlsCredentials] = []
        self.http2: MakeHttp2 | None = None
        self.is_app_websocket: Callable[[str], bool] = lambda path: False
        self.shortcut: Shortcut | None = None
        self.etcd_v2: Callable[..., object] | None = None
        self.etcd_v2_refusal: Callable[..., bytes] | None = None
        self.other_app_for: Callable[[str], ASGIApp | None] = lambda path: None
        self.health_answers = {True: 0, False: 0}
        self.leader_wait = LeaderWait(node.cluster.leader_watch, config.election_timeout)
        self._unnotified: Iterator[WebSocketConnection] = iter(())
        node.cluster.leader_watch.on_lost.append(self._on_leader_lost)
        node.on_refusal.append(self._on_refusal)
        node.cluster.leader_watch.on_found.append(self._on_leader_found)
        self.reauthorizer = Reauthorizer(authenticator, self.connections)
        node.on_tick.append(self.reauthorizer.tick)

    def connections(self) -> list[Connection]:
        """List every connection that may have streams."""
        answers = [answer for answer in self.http_streams if isinstance(answer, Connection)]
        return [*self.websockets, *answers]

    def _member_urls(self) -> list[str]:
        members = self.node.machine.members.values()
        return [url for member in members for url in member.client_urls]

    def _on_leader_lost(self) -> None:
        """Ask clients to connect to another member, as this one has lost the leader.

        They resend their unanswered requests there. Clients that can read without a leader are only
        notified, and stay until they have found a member with a leader; so do HTTP streams.
        """
        self._notify_all(_report_lost_leader)
        for stream in list(self.http_streams):
            stream.report_no_leader(self.node.cluster.leader_watch.leaderless_ms)

    def _on_refusal(self, error: CoordinatorError) -> None:
        """Disconnect all clients, as this member's state differs from the others'."""
        for websocket in list(self.websockets):
            websocket.send_away(error, "wrong state")
        for stream in list(self.http_streams):
            stream.stop(error)

    def _on_leader_found(self) -> None:
        """Notify the remaining clients that there is a leader again."""
        for stream in list(self.http_streams):
            stream.report_no_leader(0)
        self._notify_all(lambda websocket: websocket.output.announce())

    def _notify_all(self, notify: Callable[[WebSocketConnection], None]) -> None:
        """Notify all clients of a lost or found leader, in turns; an earlier notice is outdated."""
        self._unnotified = iter(list(self.websockets))
        self._notify_some(self._unnotified, notify)

    def _notify_some(
        self,
        websockets: Iterator[WebSocketConnection],
        notify: Callable[[WebSocketConnection], None],
    ) -> None:
        if websockets is not self._unnotified:
            return
        is_spent = time_budget()
        for websocket in websockets:
            if websocket in self.websockets:
                notify(websocket)
            if is_spent():
                self.node.turns.soon(partial(self._notify_some, websockets, notify))
                return

    def admit_stream(self, stream: StreamedAnswer, caller: Caller) -> None:
        """Register a streaming HTTP response, and count it against its user's quota.

        Raises:
            Exhausted: The limit of HTTP streams is reached.
        """
        quota_use = QuotaUse(self.quotas, self.quotas.http_streams_of(caller), caller)
        quota_use.check(caller)
        quota_use.hold(1)
        self.http_streams[stream] = quota_use

    def forget_stream(self, stream: StreamedAnswer) -> None:
        """Unregister a streaming HTTP response that has ended or was refused."""
        quota_use = self.http_streams.pop(stream, None)
        if quota_use is not None:
            quota_use.hold(0)

    def close_streams(self) -> None:
        """End all streaming HTTP responses."""
        for stream in list(self.http_streams):
            stream.stop(Stopping("the member is shutting down"))


def _report_lost_leader(websocket: WebSocketConnection) -> None:
    if websocket.slot.is_standby:  # Its client may need it because the leader has failed.
        return
    if websocket.greeting is None or not websocket.greeting.stay():
        websocket.send_away(NoLeader("the member has lost the leader"), "no leader")
