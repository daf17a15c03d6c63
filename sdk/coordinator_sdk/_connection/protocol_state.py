"""The client's side of the protocol, whose state lasts across all its connections.

Pure: no loop, no socket, no clock; time and randomness are passed in. The connection feeds it what
arrives, and takes from it what is to be sent. Answers go to *sinks*: objects with ``done``,
``set_result`` and ``set_exception``, such as futures.

What a broken connection does to pending requests:

- A *change* that was sent and not answered is in doubt. It is sent again with the same id as
  soon as the cluster knows this client again, and is therefore applied at most once; if the
  cluster has forgotten the client, it fails with `OutcomeUnknown`.
- A *read* is sent again.
- A *stream* is opened again at its resume point.
- A ``NO_RETRY`` call (keepalive, greeting) fails: its caller sends a new one.
"""

from __future__ import annotations

import contextlib
import re
from collections import deque
from typing import TYPE_CHECKING, Any

import msgspec

from .._base.argument_errors import name_argument
from ..errors import (
    ClusterMismatch,
    ConnectionLost,
    CoordinatorError,
    Internal,
    NoLeader,
    OutcomeUnknown,
    UpgradeNeeded,
    error_from_wire,
)
from ..protocol.auth import OLD_REVISION
from ..protocol.cluster import CLIENT_FEATURES, Hello, HelloResult, Ping
from ..protocol.codec import DECODE_ERRORS
from ..protocol.frames import Failure, Header, Item, Part, Result
from ..protocol.frames import Stream as StreamItem
from ..protocol.kv import Cancel, Credit
from .calls import (
    CHANGE,
    DISCARD,
    NO_RETRY,
    NOTICE,
    READ,
    AnswerSink,
    PendingCall,
    PendingReauth,
    RefusalLog,
    Sink,
    decode_nothing,
    single_attempt,
)
from .failures import FORGOTTEN, refusal_error, timeout_error, unknown_if_in_doubt

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from msgspec import Raw, Struct

    from .client_stream import ClientStream
    from .endpoints import RetryPolicy

WINDOW_CHANGES_MAX = 256
"""How many changes may be sent, counted from the oldest unanswered one."""

_UNSUPPORTED_SERVER = re.compile(r"coordinator/0\.(\d|1[0-4])\.")
"""Matches the releases before 0.15.0 in a greeting."""

BATCH_REQUESTS_MAX = 1024
"""Requests in one frame."""

NEVER = float("inf")

_ITEM_TYPES: Any = Item
_decode_item: Callable[[bytes], Item] = msgspec.msgpack.Decoder(_ITEM_TYPES).decode
_UNSENT = Ping()
"""Placeholder for a stream's request, which is built when it is sent."""


class ProtocolState:
    """Tracks the calls and streams of a client: what to send, and who receives each answer.

    Attributes:
        client: The id that the cluster gave this client; 0 before the first greeting.
        cluster: The id of the cluster; 0 before the first greeting.
        revision: The highest revision seen.
        observed_revision: The highest revision of an answer or a stream item that the program may
            have acted on. If a database failover loses it, the client gives up its sessions.
        header: The header of the last frame.
        timeout: Seconds after which a call without its own limit fails; None for never.
        greeted: Whether the greeting was answered on this connection, so that requests may be sent.
        is_registered: Whether changes may be sent on this connection, once there is a leader.
        is_forgotten: Whether the cluster has forgotten this client, which must then greet again.
        no_leader: Returns the `NoLeader` error to report; None if there is a leader.
        give_up: Returns that error only once calls should stop waiting for a leader; else None.
        unreached: Returns the error that explains why no member has ever greeted the client.
        announced_endpoints: Other members' endpoints from a closing notice, until they are learned.
        queue: Calls to be sent; `submit` appends.
        is_batch_limited: Whether batches are kept small, because a recent one did not fit a frame.
        reauth: Calls that wait for the client to authenticate again.
        refusals: Logs the refusals of requests that the program has not asked for.
    """

    # Without slots, CPython is slow to access an object that has 30 or more attributes.
    __slots__ = (
        "__dict__", "__weakref__", "_batch_limit", "_blocked", "_blocked_reads", "_calls",
        "_delayed", "_first_id", "_idle_streams", "_in_flight_max", "_next_id", "_parts",
        "_policy", "_random", "_read_ids", "_streams", "_taken_from", "_to_resend",
        "_unhindered_since", "_window", "announced_endpoints",
        "client", "cluster", "give_up", "greeted", "header", "is_batch_limited", "is_forgotten",
        "is_registered", "last_error", "no_leader", "observed_revision", "queue", "reauth",
        "refusals", "revision", "timeout", "unreached", "window_max",
    )  # fmt: skip

    greeted: bool
    is_registered: bool
    is_forgotten: bool
    window_max: int

    def __init__(
        self, policy: RetryPolicy, random: Callable[[], float], timeout: float | None
    ) -> None:
        self.timeout = timeout
        self.client: int = 0
        self.cluster: int = 0
        self.revision: int = 0
        self.observed_revision: int = 0
        self.header: Header = Header(0, 0, 0, 0)
        self.greeted = self.is_registered = self.is_forgotten = False
        self.no_leader: Callable[[float], NoLeader | None] = lambda now: None
        self.give_up: Callable[[float], NoLeader | None] = lambda now: None
        self.unreached: Callable[[], CoordinatorError | None] = lambda: None
        self.announced_endpoints: list[str] = []
        self.queue: deque[PendingCall] = deque()
        self.is_batch_limited: bool = False
        self.reauth: PendingReauth = PendingReauth()
        self.refusals: RefusalLog = RefusalLog()
        self.last_error: Exception | None = None
        self.window_max = self._in_flight_max = WINDOW_CHANGES_MAX
        self._policy = policy
        self._random = random
        self._unhindered_since = 0.0
        """When the greeting or the last slow transfer ended; either explains a long wait."""
        self._next_id = self._taken_from = 1
        """The next unused id, and the first new id of the last frame."""
        self._first_id = 0
        """The id of the last greeting; the member knows that lower ids may be retries."""
        self._batch_limit = 1
        """How many requests the next frame may have, while `is_batch_limited`."""
        self._calls: dict[int, PendingCall] = {}
        """Calls that were sent and are not answered yet, by id."""
        self._streams: dict[int, ClientStream[Any]] = {}
        self._window: deque[int] = deque()
        """The ids of the changes that were sent since the oldest unanswered one."""
        self._blocked: deque[PendingCall] = deque()
        """Changes that wait for room in the window."""
        self._blocked_reads: deque[PendingCall] = deque()
        """Reads that the member could not start yet. In the socket, they would delay renewals."""
        self._read_ids: list[int] = []
        """The ids of the plain reads in flight, and of some that have been answered."""
        self._to_resend: list[PendingCall] = []
        """Calls to send in the next frame under their previous ids."""
        self._delayed: list[tuple[float, PendingCall]] = []
        """Calls to retry later, each with its time."""
        self._parts: list[bytes] = []
        """The parts of a large item received so far."""
        self._idle_streams: dict[ClientStream[Any], None] = {}
        """Streams to reopen on the next connection."""

    # ------------------------------------------------------------- what callers do

    def submit(self, call: PendingCall) -> None:
        """Queue a call; `take` sends it."""
        self.queue.append(call)

    def open(self, stream: ClientStream[Any], limit: float | None = None) -> None:
        """Open a stream; it is reopened after every broken connection."""
        self.queue.append(self._opening(stream, limit))

    def close(self, stream: ClientStream[Any]) -> None:
        """Close a stream."""
        self._idle_streams.pop(stream, None)
        stream.closed = True
        if stream.id:
            self._streams.pop(stream.id, None)
            if self.greeted and not stream.ends_itself:
                self._notice(Cancel(stream.id))
            stream.id = 0

    def grant(self, stream: ClientStream[Any], amount: int) -> None:
        """Let the server send ``amount`` more items of a stream."""
        if stream.id and self.greeted:
            self._notice(Credit(stream.id, amount))

    def busy(self) -> bool:
        """Whether an answer is awaited or anything waits to be sent."""
        return bool(
            self._calls or self.queue or self._blocked or self._blocked_reads or self._delayed
        )

    def has_streams(self) -> bool:
        """Whether a stream is open."""
        return bool(self._streams or self._idle_streams)

    def may_move(self) -> bool:
        """Whether the client can change its member without losing an item of a stream."""
        return all(stream._is_resumable for stream in self._streams.values())

    def awaits_answers(self) -> bool:
        """Whether a call has been sent, and is not answered yet."""
        return bool(self._calls)

    def wants_flush(self) -> bool:
        """Whether `take` may have something to send."""
        return bool(self.queue or self._to_resend or self._blocked or self._blocked_reads)

    def refuse(self, id: int, error: CoordinatorError) -> None:
        """Fail a request that already has an id, such as one that could not be encoded."""
        call = self._calls.pop(id, None)
        self._streams.pop(id, None)
        if call is not None:
            call.fail(unknown_if_in_doubt(call, error))

    def _notice(self, body: Struct) -> None:
        self.queue.append(PendingCall(body, decode_nothing, NOTICE, DISCARD))

    def _opening(self, stream: ClientStream[Any], limit: float | None) -> PendingCall:
        return PendingCall(_UNSENT, stream.decode, stream.mode, stream, stream, limit)

    # ------------------------------------------------------------- receiving

    def receive(self, header: Header, items: Sequence[Item], now: float) -> None:
        """Handle a frame.

        Args:
            header: The member that sent it, and that member's state.
            items: Its items, in order.
            now: The time, in seconds.

        Raises:
            ConnectionLost: The parts of a large item do not form an item.
        """
        self.header = header
        if header.revision > self.revision:
            self.revision = header.revision
        if header.revision > self.observed_revision and self._reveals_state(items):
            self.observed_revision = header.revision
        pop = self._calls.pop
        for item in items:
            if isinstance(item, Result):
                call = pop(item.id, None)
                if call is None:
                    continue
                sink = call.sink
                stream = call.stream
                if stream is None and sink.done():
                    continue
                try:
                    value = call.decode(item.result)
                except DECODE_ERRORS as error:
                    sink.set_exception(Internal(f"cannot decode a response: {error}"))
                    continue
                if stream is None:
                    sink.set_result(value)
                else:
                    self._stream_answered(stream, item, value)
            elif isinstance(item, StreamItem):
                self._stream_item(item)
            elif isinstance(item, Failure):
                self._failure(item, now)
            elif isinstance(item, Part):
                self._parts.append(item.data)
                if item.is_last:
                    whole = b"".join(self._parts)
                    self._parts = []
                    self.receive(header, [_reassembled(whole)], now)
            else:  # a closing notice
                self.announced_endpoints = item.endpoints

    def _reveals_state(self, items: Sequence[Item]) -> bool:
        """Whether a frame counts for `observed_revision`; the answers to heartbeats do not."""
        # Only a registration is sure to report a failover. A higher revision must not hide it.
        if not (self.greeted and self.is_registered):
            return False
        for item in items:
            if isinstance(item, (Result, Failure)):
                call = self._calls.get(item.id)
                if call is not None and call.mode != NO_RETRY:
                    return True
            elif isinstance(item, StreamItem):
                return True
        return False

    def _stream_answered(self, stream: ClientStream[Any], item: Result, value: Any) -> None:
        if not stream.done():
            stream.attempts = 0
            stream._denial = None
            stream.answered(item.revision, value)
        elif stream.closed and not stream.ends_itself:
            self._notice(Cancel(item.id))  # The first may have arrived before the stream existed.
        if stream.done():
            self._streams.pop(item.id, None)

    def _stream_item(self, item: StreamItem) -> None:
        streams = self._streams
        raw = item.item
        read: Callable[[Raw], Any] | None = None
        shared: Any = None
        for id in item.ids:
            stream = streams.get(id)
            if stream is None:
                continue
            stream.attempts = 0
            try:
                if stream.read is None:
                    stream.deliver(raw)
                else:
                    if read is not stream.read:  # A thousand watches of a key decode it once.
                        shared = stream.read(raw)
                        read = stream.read
                    stream.deliver_decoded(shared)
            except DECODE_ERRORS as error:
                self.close(stream)
                stream.set_exception(Internal(f"cannot decode a stream item: {error}"))
            if stream.closed or stream.error is not None:
                streams.pop(id, None)
            elif stream.owed * 2 >= stream.credit and (due := stream.credit_due()):
                self.grant(stream, due)  # for duplicates that were dropped

    def _failure(self, item: Failure, now: float) -> None:
        error = name_argument(error_from_wire(item.code, item.message, item.details))
        error = self.reauth.advised(error)
        call = self._calls.get(item.id)
        if call is None:
            stream = self._streams.pop(item.id, None)
            if stream is not None and not stream.done():
                self._stream_ended(stream, error, now)
            return
        # Members new enough to send their clock refuse a retry only if no attempt was applied,
        # but they can't recognize the retry of a change first sent on this connection.
        is_conclusive = self.header.clock_ms > 0 and call.id < self._first_id
        if is_conclusive and item.message == OLD_REVISION:
            call.in_doubt = False  # This is the stored outcome of its id, so it needs a new one.
        if self.reauth.holds(call, error):
            return
        if call.mode == CHANGE and type(error) is OutcomeUnknown and "client" in error.details:
            # The cluster has forgotten this client: hold all changes until it has greeted again.
            self.is_forgotten = True
            self.client = 0
            self.window_max = 0
            call.refusal = error
            return
        no_leader = self.give_up(now) if type(error) is NoLeader and may_give_up(call) else None
        if no_leader is not None:
            self.refuse(item.id, no_leader)
            return
        if call.should_retry(error) and call.mode in (READ, CHANGE) and not call.sink.done():
            call.attempts += 1
            call.refusal = error
            pause = self._policy.pause(call.attempts, self._random)
            self._delayed.append((now + pause, call))
            return
        del self._calls[item.id]
        if isinstance(call.sink, Sink) and not self.reauth.is_wanted(error):
            self.refusals.note(type(call.body), error)
        error = refusal_error(call, error, is_recognized=is_conclusive)
        if call.stream is not None:
            self._streams.pop(item.id, None)
            if not call.stream.done():
                self._stream_ended(call.stream, error, now)
        else:
            call.fail(error)

    def _stream_ended(self, stream: ClientStream[Any], error: CoordinatorError, now: float) -> None:
        stream.id = 0
        if error.retryable or self.reauth.wants(error) or stream.survives(error):
            stream.attempts += 1
            pause = self._policy.pause(stream.attempts, self._random)
            self._delayed.append((now + pause, self._opening(stream, NEVER)))
        elif stream._denial is None and (wait := self.reauth.rotation_pause(error)) is not None:
            stream._denial = error
            stream.resumes += 1
            self._delayed.append((now + wait, self._opening(stream, NEVER)))
        else:
            stream.set_exception(error)

    # ------------------------------------------------------------- sending

    def take(self, now: float) -> tuple[int, list[tuple[int, Struct]]] | None:
        """Remove and return the requests for the next frame.

        Args:
            now: The time, in seconds.

        Returns:
            The *floor*, which is the id of the oldest unanswered change, or else the next id; and
            the requests with their ids. None if there is nothing to send.
        """
        queue = self.queue
        window = self._window
        calls = self._calls
        if not self.greeted:  # Nothing can be sent; only start the timeouts of new calls.
            for call in reversed(queue):
                if call.waits_from:
                    break
                call.waits_from = now
            return None
        while window and window[0] not in calls:
            window.popleft()
        floor = window[0] if window else self._next_id
        batch: list[tuple[int, Struct]] = []
        self._taken_from = self._next_id
        reads = len(self._read_ids)
        is_mostly_answered = reads > 2 * len(calls)
        may_hit_limit = reads + len(self._blocked_reads) + len(queue) > self._in_flight_max
        if is_mostly_answered or may_hit_limit:
            self._read_ids = [id for id in self._read_ids if id in calls and not calls[id].refusal]
        capacity = BATCH_REQUESTS_MAX if not self.is_batch_limited else self._overtake(batch, now)
        if self._to_resend:
            self._take_to_resend(batch, capacity)
        blocked, blocked_reads = self._blocked, self._blocked_reads
        read_ids, reads_max = self._read_ids, self._in_flight_max
        while blocked_reads and len(read_ids) < reads_max and len(batch) < capacity:
            self._send(blocked_reads.popleft(), batch, now)
        while blocked and len(window) < self.window_max and len(batch) < capacity:
            self._send(blocked.popleft(), batch, now)
        capacity -= len(batch)
        if len(queue) <= capacity:
            waiting: Iterable[PendingCall] = list(queue)
            queue.clear()
        else:
            waiting = [queue.popleft() for _ in range(capacity)]
        next_id = self._next_id
        window_max = self.window_max
        for call in waiting:  # `_send`, inlined: this is the hot path.
            if call.sink.cancelled():
                continue
            mode = call.mode
            if mode == CHANGE:
                if len(window) >= window_max or blocked:
                    call.waits_from = call.waits_from or now
                    blocked.append(call)
                    continue
                window.append(next_id)
            elif mode == READ and call.stream is None:
                if len(read_ids) >= reads_max or blocked_reads:
                    call.waits_from = call.waits_from or now
                    blocked_reads.append(call)
                    continue
                read_ids.append(next_id)
            if mode != NOTICE:
                calls[next_id] = call
                call.id = next_id
                call.sent_at = now
                if call.stream is not None:
                    self._attach_stream(call, call.stream)
            batch.append((next_id, call.body))
            next_id += 1
        self._next_id = next_id
        return (floor, batch) if batch else None

    def _send(self, call: PendingCall, batch: list[tuple[int, Struct]], now: float) -> None:
        if call.sink.cancelled():
            return
        call.id = self._next_id
        call.sent_at = now
        self._next_id += 1
        if call.mode == CHANGE:
            self._window.append(call.id)
        elif call.is_plain_read:
            self._read_ids.append(call.id)
        if call.mode != NOTICE:
            self._calls[call.id] = call
        if call.stream is not None:
            self._attach_stream(call, call.stream)
        batch.append((call.id, call.body))

    def _overtake(self, batch: list[tuple[int, Struct]], now: float) -> int:
        """Let calls of other modes overtake large changes; return the batch's size limit."""
        self._batch_limit = min(2 * self._batch_limit, BATCH_REQUESTS_MAX)
        self.is_batch_limited = self._batch_limit < BATCH_REQUESTS_MAX
        waiting = list(self.queue)
        self.queue.clear()
        for call in waiting:
            if call.mode == CHANGE:
                call.waits_from = call.waits_from or now
                self._blocked.append(call)
            elif call.is_plain_read and len(self._read_ids) >= self._in_flight_max:
                call.waits_from = call.waits_from or now
                self._blocked_reads.append(call)
            else:
                self._send(call, batch, now)
        return len(batch) + self._batch_limit

    def put_back(self, batch: list[tuple[int, Struct]], count: int) -> None:
        """Requeue all but the first ``count`` requests of a batch that is too large for a frame.

        The requeued requests have not been sent. The next frames carry about ``count`` requests.
        """
        self._batch_limit = count
        self.is_batch_limited = True
        to_resend: list[PendingCall] = []
        for id, body in reversed(batch[count:]):
            call = self._calls.get(id)
            if call is None:  # Notices are not tracked.
                self.queue.appendleft(PendingCall(body, decode_nothing, NOTICE, DISCARD))
                continue
            if id < self._taken_from:  # The call was sent on another connection, or deferred.
                to_resend.append(call)
                continue
            self._untrack(call)
            call.id = 0
            call.waits_from = call.waits_from or call.sent_at
            if call.mode == CHANGE:
                self._window.pop()
                self._blocked.appendleft(call)
            else:
                self.queue.appendleft(call)
        self._to_resend[:0] = reversed(to_resend)

    def _take_to_resend(self, batch: list[tuple[int, Struct]], capacity: int) -> None:
        most = capacity - len(batch)
        due, self._to_resend = self._to_resend[:most], self._to_resend[most:]
        for call in due:
            if self._calls.get(call.id) is call:
                call.refusal = None
                if call.stream is not None and call.mode == READ:
                    self._attach_stream(call, call.stream)  # A refusal has ended its credit.
                elif call.stream is not None:
                    call.stream.id = call.id
                    self._streams[call.id] = call.stream
                batch.append((call.id, call.body))
        if self._to_resend and not self.is_batch_limited:
            self._batch_limit = BATCH_REQUESTS_MAX // 2
            self.is_batch_limited = True

    def _attach_stream(self, call: PendingCall, stream: ClientStream[Any]) -> None:
        """Build the stream's request for its current resume point, and register its id."""
        call.body = body = stream.request()
        assert call.mode == body.is_change, "the mode must be CHANGE (1) for a change, or READ (0)"
        stream.id = call.id
        self._streams[call.id] = stream

    def proved(self, error: CoordinatorError | None) -> None:
        """End a reauthentication: resend the calls that waited, or fail them with ``error``."""
        unsent: list[PendingCall] = []
        for call in self.reauth.take():
            if error is not None:
                self.refuse(call.id, call.denial or error)
            elif call.mode == CHANGE and not call.in_doubt and self._calls.get(call.id) is call:
                # The cluster may have stored the refusal as the outcome of its id.
                self._settle_forgotten(call, unsent)
            else:
                self._to_resend.append(call)
        self._blocked.extendleft(reversed(unsent))

    # ------------------------------------------------------------- connections

    def hello(
        self,
        sink: AnswerSink,
        agent: str,
        now: float,
        proof: PendingCall | None = None,
    ) -> tuple[int, list[tuple[int, Struct]]]:
        """Like `take`, for a connection's first frame: the credential, if any, and the greeting."""
        hello = Hello(
            client=self.client, cluster=self.cluster, agent=agent, features=CLIENT_FEATURES
        )
        floor = next((id for id in self._window if id in self._calls), self._next_id)
        batch: list[tuple[int, Struct]] = []
        if proof is not None:
            self._send(proof, batch, now)
        self._first_id = self._next_id
        self._send(single_attempt(hello, sink, NEVER), batch, now)
        return floor, batch

    def greet(self, result: HelloResult, now: float) -> None:
        """Handle the answer to the greeting: resend pending calls, and reopen streams.

        Raises:
            ClusterMismatch: The member belongs to another cluster.
            UpgradeNeeded: The member's release is older than this client supports.
        """
        if _UNSUPPORTED_SERVER.match(result.server):
            raise UpgradeNeeded(
                f"member {result.member_name!r} runs {result.server}, which this client does not "
                "support: upgrade the cluster to 0.15.0 or later before you upgrade its clients",
                members=[result.member_name],
            )
        if self.cluster and result.cluster and result.cluster != self.cluster:
            raise ClusterMismatch(
                f"the endpoint belongs to cluster {result.cluster:016x}, but this client belongs "
                f"to {self.cluster:016x}"
            )
        self.cluster = result.cluster
        self.is_registered = not result.leaderless_ms
        self.is_forgotten = False
        pending = [call for _, call in sorted(self._calls.items()) if call.mode in (READ, CHANGE)]
        is_known = result.resumed and result.client == self.client
        self._in_flight_max = max(1, result.max_in_flight)
        self.hold_changes(wanted=not self.is_registered)
        if self.is_registered:
            self.client = result.client
        self.greeted = True
        self._unhindered_since = now
        self._to_resend.clear()  # refilled below, in the order of the ids
        self.reauth.take()  # likewise
        self._delayed = [(at, call) for at, call in self._delayed if not call.id]
        unsent: list[PendingCall] = []
        for call in pending:
            is_refused = call.refusal is not None and not call.in_doubt
            if call.mode == READ or (is_known and self.is_registered and not is_refused):
                self._to_resend.append(call)
            elif self.is_registered:
                self._settle_forgotten(call, unsent)
        self._blocked.extendleft(reversed(unsent))
        if not is_known and self.is_registered:
            self._window.clear()
        for stream in list(self._idle_streams):
            stream.resumes += 1
            self.queue.append(self._opening(stream, NEVER))
        self._idle_streams.clear()

    def hold_changes(self, *, wanted: bool) -> None:
        """If ``wanted``, hold changes back, as while there is no leader; else resume at once."""
        self.window_max = 0 if wanted else min(WINDOW_CHANGES_MAX, self._in_flight_max)
        if not wanted:
            self._delayed = [(0.0, call) for _, call in self._delayed]

    def _untrack(self, call: PendingCall) -> None:
        """Stop expecting an answer or stream items under the id of a call."""
        del self._calls[call.id]
        self._streams.pop(call.id, None)
        if call.stream is not None:
            call.stream.id = 0

    def _settle_forgotten(self, call: PendingCall, unsent: list[PendingCall]) -> None:
        """Handle a change whose outcome the cluster does not keep: resend or fail it."""
        self._untrack(call)
        if call.sink.done():
            return
        if call.refusal is not None and not call.in_doubt:  # certainly not applied
            call.id = 0
            call.refusal = None
            call.waits_from = call.waits_from or call.sent_at
            unsent.append(call)
            return
        call.sink.set_exception(OutcomeUnknown(FORGOTTEN))

    def disconnect(self, error: Exception) -> None:
        """Sort out the pending calls and streams of a broken connection."""
        self.greeted = False
        self.last_error = error
        for call in list(self._calls.values()):
            if call.mode == NO_RETRY:
                del self._calls[call.id]
                call.fail(ConnectionLost(f"the connection broke: {error}"))
            elif call.mode == READ and (call.stream is not None or call.sink.done()):
                del self._calls[call.id]
            elif call.refusal is None:
                call.in_doubt = True
        for id, stream in self._streams.items():
            if id not in self._calls and not stream.done():
                stream.id = 0
                self._idle_streams[stream] = None
        self._streams.clear()
        self._parts.clear()
        self.queue = deque(call for call in self.queue if call.mode != NOTICE)
        self._to_resend.clear()

    def abandon(self, error: CoordinatorError) -> None:
        """Fail only the streams, whose event loop may have ended; nothing else is awaited."""
        for stream in [*self._streams.values(), *self._idle_streams]:
            with contextlib.suppress(RuntimeError):
                stream.set_exception(error)

    def fail_all(self, error: CoordinatorError) -> None:
        """Fail everything, as when the client is closed or every endpoint refuses it."""
        self.disconnect(error)
        delayed = [call for _, call in self._delayed]
        for call in [*self._calls.values(), *self._unsent(), *delayed]:
            call.fail(unknown_if_in_doubt(call, error))
        for stream in list(self._idle_streams):
            if not stream.done():
                stream.set_exception(error)
        self._calls.clear()
        self._blocked.clear()
        self._blocked_reads.clear()
        self.queue.clear()
        self._delayed.clear()
        self._idle_streams.clear()
        self._window.clear()

    # ------------------------------------------------------------- time

    def tick(self, now: float) -> None:
        """Queue the retries that are due, and fail the calls that have timed out."""
        if self._delayed:
            due = [call for at, call in self._delayed if at <= now]
            self._delayed = [(at, call) for at, call in self._delayed if at > now]
            for call in due:
                (self._to_resend if call.id else self.queue).append(call)
        no_leader = self.give_up(now)  # an error once waiting for a leader is futile; else None
        for call in list(self._calls.values()):
            if self._is_overdue(call, now):
                self._untrack(call)
                call.fail(self._timeout_error(call, now))
            elif no_leader is not None and type(call.refusal) is NoLeader and may_give_up(call):
                self.refuse(call.id, no_leader)
        for backlog in (self._blocked, self._blocked_reads, self.queue):
            for call in [call for call in backlog if no_leader or self._is_overdue(call, now)]:
                if self._is_overdue(call, now) or (call.mode == CHANGE and may_give_up(call)):
                    backlog.remove(call)
                    call.fail(no_leader or self._timeout_error(call, now))

    def awaits_changes(self) -> bool:
        """Whether a change that was sent has neither been answered nor refused."""
        return any(call.mode == CHANGE and not call.refusal for call in self._calls.values())

    def note_slow_transfer(self, now: float) -> None:
        """Record that the link is busy with a large message, which another member would restart."""
        self._unhindered_since = now

    def waiting_since(self) -> float | None:
        """Return when the program's oldest unanswered call was sent; None if there is none.

        It is also None if a greeting or a slow transfer since then explains the wait.
        """
        oldest = next((one for one in self._calls.values() if one.mode != NO_RETRY), None)
        if oldest is None or not self.greeted or oldest.sent_at < self._unhindered_since:
            return None
        return oldest.sent_at

    def next_at(self) -> float | None:
        """Return when the next retry is due; None if there is none."""
        return min((at for at, _ in self._delayed), default=None)

    def first_timeout(self) -> float:
        """Return when the first call times out, or `NEVER`."""
        calls = (*self._calls.values(), *self._unsent())
        return min(map(self._timeout_at, calls), default=NEVER)

    def _unsent(self) -> list[PendingCall]:
        return [*self._blocked, *self._blocked_reads, *self.queue]

    def _timeout_at(self, call: PendingCall) -> float:
        limit = self.timeout if call.limit is None else call.limit
        since = call.waits_from or call.sent_at
        return NEVER if limit is None or not since else since + limit

    def _is_overdue(self, call: PendingCall, now: float) -> bool:
        return now >= self._timeout_at(call)

    def _timeout_error(self, call: PendingCall, now: float) -> CoordinatorError:
        limit = self.timeout if call.limit is None else call.limit
        if not (self.cluster or call.id) and (error := self.unreached()) is not None:
            return error
        return timeout_error(call, limit or 0.0, self.last_error, self.no_leader(now))


def _reassembled(data: bytes) -> Item:
    """Decode the joined parts of a large item."""
    try:
        item = _decode_item(data)
    except DECODE_ERRORS as error:
        raise ConnectionLost(f"the server sent invalid data: {error}") from None
    if isinstance(item, Part):
        raise ConnectionLost("the server sent invalid data: nested message parts")
    return item


def may_give_up(call: PendingCall) -> bool:
    """Whether a call may fail early with `NoLeader`, instead of waiting for its timeout."""
    return call.limit is None and not call.in_doubt
