"""The interface through which etcd's services answer a call, over gRPC or the JSON gateway.

A unary call gets one `Call.reply` or `Call.fail`. A streaming one has a `CallHandler`: the
service's side of it, told what arrives; it answers with `Call.send` and ends with `Call.finish` or
`Call.fail`. Payloads are encoded messages, so that what many clients see is encoded once.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from coordinator.api.connection import Responder
from coordinator.etcd.call_metrics import CallMetrics
from coordinator.etcd.errors import StatusError, etcd_error, status_of
from coordinator.grpc.classes import HeaderMessage, Message, Method
from coordinator.grpc.texts import NO_LEADER
from coordinator_sdk.errors import CoordinatorError, NoLeader
from coordinator_sdk.protocol.kv import DeleteResult, LeaseListResult, RangeResult

if TYPE_CHECKING:
    from coordinator.api.auth.caller import Caller
    from coordinator.api.leader_wait import LeaderWait
    from coordinator.node.node import Node

logger = logging.getLogger("coordinator.etcd")
MAY_BE_LARGE = frozenset(("/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn"))
"""The changes that may be large and are answered as soon as the log has them."""

ITEMS_PER_TURN = 1000
"""How many keys or leases of a long answer are encoded before others get their turn."""
PORTION_BYTES = 128 << 10
"""What a long answer sends at once: so much may wait for a slow reader without its whole connection
counting as slow, on which watches would stand still."""


class CallHandler:
    """The base class of a service's side of a streaming call."""

    def received(self, message: Message) -> None:
        """Handle the next message of the client."""
        raise NotImplementedError

    def half_closed(self) -> None:
        """Note that the client sends no more messages; it still receives."""

    def cancelled(self) -> None:
        """Release everything, as the call has ended."""


class Call(Responder):
    """The base class of calls: one request or stream of a client, whose only request id is 0.

    Attributes:
        served: The method that is called.
        token_error: Why its token proves nothing, for calls that go on all the same.
        question: The message of a unary call that came while there was no leader; else None.
    """

    __slots__ = ("caller", "is_closed", "question", "served", "token_error")

    served: Served
    question: Message | None
    token_error: StatusError | None

    @property
    def is_full(self) -> bool:
        """Whether the client reads too slowly to be sent more for now."""
        return False

    def identify_again(self) -> Caller:
        """Identify the caller again, by the credential that came with the call.

        Raises:
            CoordinatorError: It proves nothing any more.
        """
        raise NotImplementedError

    def answer(self, id: int, revision: int, result: Any) -> None:
        """Answer a unary call with the result of the operation that it stands for."""
        self.reply(self.served.encode(revision, result))

    async def answer_long(self, id: int, revision: int, result: Any) -> None:
        """Answer a unary call with any number of keys or leases, which are encoded in turns.

        Encoded messages that follow each other are one message, with the lists of all.
        """
        parts: list[bytes] = []
        for portion in _portions(result):
            if parts:
                await self.node.turns.next()
            parts.append(self.served.encode(revision, portion))
        self.reply_in_parts(parts)

    def asks_again(self, leader_wait: LeaderWait, error: BaseException) -> bool:
        """Let a call wait that fails as there is no leader, as etcd does; False if it does not."""
        message, self.question = self.question, None
        if message is None or not isinstance(error, NoLeader):
            return False
        self.spawn(0, self._ask_again(leader_wait, message))
        return True

    async def _ask_again(self, leader_wait: LeaderWait, message: Message) -> None:
        await leader_wait.until_found()
        assert self.served.unary is not None
        self.served.unary(self, message)

    def reply(self, payload: bytes) -> None:
        """Answer a unary call with an encoded message."""
        raise NotImplementedError

    def reply_in_parts(self, parts: list[bytes]) -> None:
        """Answer a unary call with an encoded message that is in several parts."""
        self.reply(b"".join(parts))

    def send(self, payload: bytes) -> None:
        """Send an item of a stream."""
        raise NotImplementedError

    def finish(self) -> None:
        """End a stream with status OK."""
        raise NotImplementedError


Unary = Callable[[Call, Message], None]
"""Serves a unary call, given its message."""
Encode = Callable[[int, Any], bytes]
"""Encodes the answer to a unary call, given a revision and the result of the operation."""
Converse = Callable[[Call], CallHandler]


def _no_answer(revision: int, result: Any) -> bytes:
    raise NotImplementedError("the service encodes its answers itself")


@dataclass(frozen=True, slots=True)
class Served:
    """A method that is served, as a unary or a streaming call, and its metrics.

    A unary call that stands for one of our operations asks the dispatcher for it; ``encode`` makes
    the answer of what the dispatcher gives.
    """

    method: Method
    unary: Unary | None = None
    encode: Encode = _no_answer
    converse: Converse | None = None
    metrics: CallMetrics = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "metrics", CallMetrics(self.method))


NO_METHOD = Served(Method("", HeaderMessage, HeaderMessage, False, False))
"""Stands for the method of a call that names none."""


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
    return status_of(error, path)


def require_leader(node: Node) -> None:
    """Refuse a call with the ``hasleader`` header while this member has no leader.

    Raises:
        StatusError: It knows none, or leads nobody any more.
    """
    if not node.replica.standing.lead or node.group.leader_watch.is_leaderless:
        raise etcd_error(NO_LEADER)


async def until_read(call: Call) -> None:
    """Wait until the client has read what was sent."""
    drained = asyncio.Event()
    while call.defer(drained.set):
        await drained.wait()
        drained.clear()


class Headers:
    """Encodes the response header, which begins every answer.

    An encoded message may be put together from parts: the header first, then the rest.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._cluster_id, self._member_id = node.cluster_id, node.member_id

    def at(self, revision: int) -> bytes:
        """Encode the header with a revision; 0 leaves it out."""
        header: bytes = HeaderMessage(
            cluster_id=self._cluster_id,
            member_id=self._member_id,
            revision=revision,
            raft_term=self._node.term,
        ).SerializeToString()
        # Four numbers of at most 11 bytes: the length always fits into one.
        return b"\x0a" + bytes((len(header),)) + header

    def now(self) -> bytes:
        """Encode the header with the current revision."""
        return self.at(self._node.revision)
