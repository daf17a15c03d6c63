"""What all connections of a member share: limits, quotas, decoders and lists of open streams."""

from __future__ import annotations

from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Protocol

from coordinator.api.auth.authentication import Authenticator
from coordinator.api.auth.origin_check import OriginCheck
from coordinator.api.auth.reauthorization import Reauthorizer
from coordinator.api.connection import Connection
from coordinator.api.leader_wait import LeaderWait
from coordinator.api.limits.partial_requests import PartialRequests
from coordinator.api.limits.quotas import QuotaUse
from coordinator_sdk.errors import CoordinatorError, NoLeader, Stopping
from coordinator_sdk.protocol.codec import CODECS, RequestDecoder

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterator

    from coordinator.api.auth.caller import Caller
    from coordinator.api.dispatch import Dispatcher
    from coordinator.api.limits.connection_slots import ConnectionSlot, ConnectionSlots
    from coordinator.api.websocket.connection import WebSocketConnection
    from coordinator.tls.credentials import TlsCredentials

    MakeHttp2 = Callable[[set[Any], tuple[str, int], ConnectionSlot], asyncio.Protocol]


TOLD_PER_TURN: Final = 250
"""Clients that are told of a new leader before others get their turn."""


class StreamedAnswer(Protocol):
    """A streaming HTTP response."""

    def stop(self, error: CoordinatorError) -> None:
        """End the response with an error."""

    def stand_still(self, leaderless_ms: int) -> None:
        """Report how long there has been no leader; 0 when there is one again."""


class Serving:
    """The objects that all connections share, and the registry of open connections.

    Attributes:
        node: The member.
        dispatcher: Its operations.
        connection_slots: Who is connected.
        origin_check: Who may talk to it.
        authenticator: Who they are.
        limits: What each may ask.
        quotas: What each user takes.
        decoders: Frame decoders by subprotocol.
        websockets: Every WebSocket, as keys.
        http_streams: Every stream over HTTP, and what it has of its user's share.
        partial_requests: What they hold of requests to come.
        large_change_budget: What they hold of large changes that are not decided yet.
        credentials: What the client port shows and accepts, if it speaks TLS.
        reauthorizer: Ends the streams that their callers may not have any more.
        http2: Makes the protocol of a connection that begins with HTTP/2's preface, of the set
            in which the server keeps its connections, the client's host and port, and its place;
            None if it is not spoken.
        health_answers: How often ``/health`` said that the member is well, and that it is not.
        covers_sockets: Tells whether the application answers the WebSockets of a path itself.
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
            name: RequestDecoder(tuple(dispatcher.operations), codec)
            for name, codec in CODECS.items()
        }
        self.websockets: dict[WebSocketConnection, None] = {}
        self.http_streams: dict[StreamedAnswer, QuotaUse | None] = {}
        self.large_change_budget = dispatcher.large_change_budget
        self.partial_requests = PartialRequests(limits.unfinished_bytes, self.large_change_budget)
        self.credentials: list[TlsCredentials] = []
        self.http2: MakeHttp2 | None = None
        self.covers_sockets: Callable[[str], bool] = lambda path: False
        self.health_answers = {True: 0, False: 0}
        self.leader_wait = LeaderWait(node.group.leader_watch, config.election_timeout)
        node.group.leader_watch.on_lost.append(self._send_away)
        node.on_refusal.append(self._answer_nobody)
        node.group.leader_watch.on_found.append(self._tell_of_leader)
        self.reauthorizer = Reauthorizer(node, authenticator, self.connections)
        node.on_tick.append(self.reauthorizer.tick)

    def connections(self) -> list[Connection]:
        """List every connection that may have streams."""
        answers = [answer for answer in self.http_streams if isinstance(answer, Connection)]
        return [*self.websockets, *answers]

    def _member_urls(self) -> list[str]:
        members = self.node.machine.members.values()
        return [url for member in members for url in member.client_urls]

    def _send_away(self) -> None:
        """Ask clients to connect to another member, as this one has lost the leader.

        They send unanswered requests again there. Clients that can read without a leader get a
        notice and stay until they have found a member with a leader; so do streams over HTTP.
        """
        error = NoLeader("the member has lost the leader")
        for websocket in list(self.websockets):
            if websocket.greeting is None or not websocket.greeting.stay():
                websocket.send_away(error, "no leader")
        for stream in list(self.http_streams):
            stream.stand_still(self.node.group.leader_watch.leaderless_ms)

    def _answer_nobody(self, error: CoordinatorError) -> None:
        """Disconnect all clients, as this member's state differs from the others'."""
        for websocket in list(self.websockets):
            websocket.send_away(error, "wrong state")
        for stream in list(self.http_streams):
            stream.stop(error)

    def _tell_of_leader(self) -> None:
        """Tell the clients that have stayed that there is a leader again."""
        for stream in list(self.http_streams):
            stream.stand_still(0)
        self._announce(iter(list(self.websockets)))

    def _announce(self, websockets: Iterator[WebSocketConnection]) -> None:
        """Tell some clients how the member stands, and the others when others had their turn."""
        some = list(islice(websockets, TOLD_PER_TURN))
        for websocket in some:
            websocket.announce()
        if len(some) == TOLD_PER_TURN:
            self.node.turns.soon(partial(self._announce, websockets))

    def admit_stream(self, stream: StreamedAnswer, caller: Caller) -> None:
        """Register a streaming HTTP response, and count it against its user's quota.

        Raises:
            Exhausted: There are too many.
        """
        quota_use = QuotaUse(self.quotas, self.quotas.http_streams, caller)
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
