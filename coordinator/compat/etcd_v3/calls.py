"""The interface through which etcd's services answer a call, over gRPC or the JSON gateway.

A unary call gets one `Call.reply` or `Call.fail`. For a streaming call the service makes a
`CallHandler`, which receives the client's messages, answers with `Call.send`, and ends the call
with `Call.finish` or `Call.fail`. Payloads are encoded messages, so that an event for many clients
is encoded only once.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from coordinator.api.connection import Responder
from coordinator.api.tracebacks import drop_tracebacks
from coordinator.compat.etcd_v3.call_metrics import CallMetrics
from coordinator.compat.etcd_v3.errors import StatusError, etcd_error, status_of
from coordinator.net.grpc.classes import HeaderMessage, Message, Method
from coordinator.wire.etcd_texts import NO_LEADER
from coordinator_sdk.errors import CoordinatorError, NoLeader
from coordinator_sdk.protocol.auth import Login
from coordinator_sdk.protocol.kv import DeleteResult, LeaseListResult, RangeResult

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node
    from coordinator.server.leader_wait import LeaderWait

logger = logging.getLogger("coordinator.etcd")
MAY_BE_LARGE = frozenset(("/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn"))
"""Methods whose large requests count against the memory budget for changes until answered."""

MESSAGE_BYTES_MIN = 32
"""The messages of an untrusted call share one size limit, and each counts as at least this."""
ITEMS_PER_TURN = 1000
"""Keys or leases of a long response that are encoded in one turn of the event loop."""
PORTION_BYTES = 128 << 10
"""Size of one message of a long streamed response. This much can wait for a slow reader without the
whole connection counting as slow, which would stall its watches."""


class CallHandler:
    """The base class of a service's side of a streaming call."""

    def received(self, message: Message) -> None:
        """Handle the next message of the client."""
        raise NotImplementedError

    def half_closed(self) -> None:
        """Handle the end of the client's messages; the client still receives."""

    def cancelled(self) -> None:
        """Release the handler's resources; called when the call ends, however it ends."""


class Call(Responder):
    """The base class of calls: one unary request or stream of a client.

    A call multiplexes no requests, so the `id` that `Responder`'s methods take is always 0.

    Attributes:
        served: The method that is called.
        token_error: Why the caller's token was refused, if the call continues regardless.
        pending_request: The request of a unary call that arrived without a leader; else None.
    """

    __slots__ = ("caller", "is_closed", "pending_request", "served", "token_error")

    served: Served
    pending_request: Message | None
    token_error: StatusError | None

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly to be sent more for now."""
        return False

    def identify_again(self) -> Caller:
        """Identify the caller again, by the credential that came with the call.

        Raises:
            CoordinatorError: The credential is no longer valid.
        """
        raise NotImplementedError

    def answer(self, id: int, revision: int, result: Any) -> None:
        """Answer a unary call with the result of the operation that it was translated to."""
        self.reply(self.served.encode(revision, result))

    async def answer_long(self, id: int, revision: int, result: Any) -> None:
        """Answer a unary call with a long list of keys or leases, encoded over several turns.

        Concatenated protobuf messages decode as one message with all their list items.
        """
        parts: list[bytes] = []
        for portion in _portions(result):
            if parts:
                await self.node.turns.next()
            parts.append(self.served.encode(revision, portion))
        self.reply_in_parts(parts)

    def retry_with_leader(self, leader_wait: LeaderWait, error: BaseException) -> bool:
        """Retry a call that failed for lack of a leader, as etcd does; False for other calls."""
        message, self.pending_request = self.pending_request, None
        if message is None or not isinstance(error, NoLeader):
            return False
        self.spawn(0, self._retry(leader_wait, message))
        return True

    async def _retry(self, leader_wait: LeaderWait, message: Message) -> None:
        await leader_wait.until_found()
        assert self.served.unary is not None
        self.served.unary(self, message)

    def reply(self, payload: bytes) -> None:
        """Answer a unary call with an encoded message."""
        raise NotImplementedError

    def reply_in_parts(self, parts: list[bytes]) -> None:
        """Answer a unary call with an encoded message that is split into parts."""
        self.reply(b"".join(parts))

    def send(self, payload: bytes) -> None:
        """Send an item of a stream."""
        raise NotImplementedError

    def finish(self) -> None:
        """End a stream with status OK."""
        raise NotImplementedError


Unary = Callable[[Call, Message], None]
"""Serves a unary call, given its request."""
Encode = Callable[[int, Any], bytes]
"""Encodes the response to a unary call, given a revision and the operation's result."""
OpenHandler = Callable[[Call], CallHandler]
"""Makes the handler of a streaming call."""


def _no_encoder(revision: int, result: Any) -> bytes:
    raise NotImplementedError("the service must encode its own responses")


@dataclass(frozen=True, slots=True)
class Served:
    """A method, the function that serves it as a unary or a streaming call, and its metrics.

    If `unary` passes the call to the dispatcher as one of our operations, `encode` turns the
    dispatcher's result into the response.
    """

    method: Method
    unary: Unary | None = None
    encode: Encode = _no_encoder
    open_handler: OpenHandler | None = None
    metrics: CallMetrics = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "metrics", CallMetrics(self.method))

    @property
    def sized_as(self) -> type[Any] | None:
        """The operation whose size limit applies to untrusted callers; None for the lowest."""
        return Login if self.method.path == "/etcdserverpb.Auth/Authenticate" else None


NO_METHOD = Served(Method("", HeaderMessage, HeaderMessage, False, False))
"""Placeholder for a call to an unknown method."""


def _portions(result: Any) -> Iterator[Any]:
    """Split a result with a long list into results that each have a part of the list."""
    if type(result) is RangeResult:
        slices = _slices(result.kvs)
        yield RangeResult(result.revision, next(slices), result.more, result.count)
        for kvs in slices:
            yield RangeResult(result.revision, kvs)
    elif type(result) is LeaseListResult:
        # etcd lists leases in the order of their expiry. The sort is stable: ties stay in id order.
        leases = sorted(result.leases, key=attrgetter("remaining_ms"))
        yield from map(LeaseListResult, _slices(leases))
    elif type(result) is DeleteResult:
        for kvs in _slices(result.prev_kvs):
            yield DeleteResult(result.revision, result.deleted, kvs)
    else:
        yield result


def _slices(items: list[Any]) -> Iterator[list[Any]]:
    """Split a list into parts of `ITEMS_PER_TURN`; an empty list is one part."""
    for start in range(0, max(len(items), 1), ITEMS_PER_TURN):
        yield items[start : start + ITEMS_PER_TURN]


def status_for(error: BaseException, path: str) -> StatusError:
    """Translate an exception to the status of a call, and log unexpected ones."""
    if not isinstance(error, StatusError | CoordinatorError):
        logger.error("unexpected error in a call of etcd's API: %r", error, exc_info=error)
    status = status_of(error, path)
    drop_tracebacks(error)
    return status


def require_leader(node: Node) -> None:
    """Refuse a call with the ``hasleader`` header while this member has no leader.

    A quick election does not count. Followers forget a killed leader at once, which is just when
    its clients reconnect to them. In etcd, followers accept those calls because they keep their
    leader until the election timeout. Refusing them would make the Kubernetes API server discard
    its watch cache.

    Raises:
        StatusError: The member has had no leader, or no quorum, for longer than an election takes.
    """
    if node.cluster.leader_watch.is_leaderless:
        raise etcd_error(NO_LEADER)


async def until_read(call: Call) -> None:
    """Wait until the client has read what was sent."""
    drained = asyncio.Event()
    while call.defer(drained.set):
        await drained.wait()
        drained.clear()


class Headers:
    """Encodes the header with which every response begins.

    The result is a complete field, so a response is this header followed by its encoded rest.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        # Changing a message is much cheaper than building one.
        self._header = HeaderMessage(cluster_id=node.cluster_id, member_id=node.member_id)

    def at(self, revision: int) -> bytes:
        """Encode the header with a revision; 0 leaves it out."""
        message = self._header
        message.revision, message.raft_term = revision, self._node.term
        header: bytes = message.SerializeToString()
        # The tag of field 1, and the length: one byte, as four numbers have at most 11 bytes each.
        return b"\x0a%c%b" % (len(header), header)

    def now(self) -> bytes:
        """Encode the header with the current revision."""
        return self.at(self._node.revision)
