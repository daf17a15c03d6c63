"""The client without ``await``, as editors see it; written by `make fix`."""

import builtins
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, BinaryIO, Generic, Literal, Self, TypeVar

import grpc
import httpx

from ._arguments import Bytes, Guarding, Identified
from ._connection.endpoints import RetryPolicy
from ._connection.events import ClientEvent, Telemetry
from ._connection.leader_search import Leaderless
from ._document import ConfigVersion
from ._download import Progress, SnapshotInfo
from ._instances.health import Check
from ._key_events import Event
from ._publishing import NewMessage
from .cluster import MetricHistory
from .credentials import TLS, Credential
from .errors import CoordinatorError
from .kv import SortBy
from .ops import Op
from .picker import Picker
from .probes import Grpc, Http, Tcp
from .protocol.audit import BlameResult, GrantHistoryResult
from .protocol.auth import (
    ApiKeyCreateResult,
    ApiKeyInfo,
    AuthStatusResult,
    Identity,
    RoleInfo,
    UserInfo,
)
from .protocol.cluster import ClusterStatusResult, LeaderMoveResult, MemberChangeResult, MemberInfo
from .protocol.consumers import (
    ConsumerGroupInfo,
    ConsumerGroupResult,
    ConsumerGroupSetResult,
    ConsumerPosition,
    DeadLetter,
)
from .protocol.discovery import DiscoveryInfo
from .protocol.elections import ElectionChange, ElectionInfo, ElectionResult
from .protocol.frames import Header
from .protocol.groups import GroupInfo, GroupResult
from .protocol.jobs import JobInfo, JobResult
from .protocol.kv import (
    CompactResult,
    Compare,
    DeleteResult,
    Guard,
    KeyValue,
    LeaseInfo,
    LeaseRevokeResult,
    PutResult,
    RangeResult,
    TxnResult,
)
from .protocol.latches import LatchArriveResult, LatchInfo, LatchResult
from .protocol.limits import LimitInfo, LimitResult
from .protocol.locks import LockInfo, LockReleaseResult
from .protocol.maintenance import Alarm, HashKeysResult, RevisionAtResult
from .protocol.monitoring import ClusterEventsResult, ClusterFinding
from .protocol.publishing import PlannedMessage, TopicPublishManyResult
from .protocol.schedules import ScheduleInfo, ScheduleResult
from .protocol.search import SearchResult
from .protocol.semaphores import SemaphoreInfo, SemaphoreResult
from .protocol.services import Instance, ServiceResult, ServiceSummary
from .protocol.sessions import SessionInfo
from .protocol.signals import TopicAnswer, TopicSignal
from .protocol.tickets import HandOverResult, WaitListResult
from .protocol.topics import (
    SubscriptionInfo,
    TopicGap,
    TopicInfo,
    TopicMessage,
    TopicPublishResult,
    TopicReadResult,
    TopicResult,
)
from .sessions import OpenSession
from .topics import Start

__all__ = [
    "Budget",
    "Cache",
    "Client",
    "Leadership",
    "Lease",
    "LiveConfig",
    "Lock",
    "GroupMember",
    "Question",
    "Registration",
    "Run",
    "ScheduledRun",
    "Session",
    "Used",
]
T = TypeVar("T")
FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])

class Signal:
    """An event of the background loop, such as the loss of a lock."""
    def is_set(self) -> bool:
        """Whether it has happened."""
    def wait(self, timeout: float | None = None) -> bool:
        """Wait until it happens, for ``timeout`` seconds at most; returns whether it has."""

class LiveConfig(Generic[T]):
    """A document of the configuration, as this process has it; made by `Configuration.follow`.

    Any thread may read it, and a forked child follows it by itself, from when it first reads it. It
    is followed until it or its client is closed.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    @property
    def age(self) -> float:
        """Seconds since the cluster last confirmed that there is no newer version.

        Below 3 in normal operation; infinite if unknown.
        """
    def changes(self) -> Iterator[T]:
        """Yield the current value, and then each new one.

        Example::

            for checkout in config.changes():
                resize(checkout.max_items)

        A slow reader skips to the latest value. The iteration ends when the document is no longer
        followed.
        """
    def close(self) -> None:
        """Stop following the document; ``value`` keeps its last value."""
    @property
    def error(self) -> CoordinatorError | None:
        """Why ``value`` is not the newest document; None if it is."""
    @property
    def on_trial(self) -> bool:
        """Whether it is the one that only some of the instances have."""
    def reached(self, revision: int, *, timeout: float | None = None) -> None:
        """Wait until a change has arrived in this process.

        Args:
            revision: The revision of the change, as returned by `Configuration.put`.
            timeout: Seconds to wait at most; None for no limit.

        Raises:
            Stale: The timeout has expired.
            FutureRevision: The cluster has not reached this revision.
            ClientClosed: The document is no longer followed.
        """
    @property
    def revision(self) -> int:
        """The revision that wrote it; 0 for the defaults of the type."""
    @property
    def source(self) -> Literal["live", "memory", "disk", "defaults"]:
        """Where ``value`` comes from.

        ``live`` while the cluster confirms it, ``memory`` when it has stopped doing so, ``disk`` if
        it has not answered since the start, and ``defaults`` if there was no document.
        """
    @property
    def value(self) -> T:
        """The document, as the type that it was asked for with; replaced as a whole."""

class Consumer:
    """The messages that this member of a consumer group gets; made by `Topics.consume`.

    Any number of tasks may read it, in ``for``, at the same time. It goes on by itself after
    a broken connection and a lost session. At the end of ``with`` it gives back what it has.

    Attributes:
        group: The consumer group.
        gaps: The last messages that retention removed before the group had handled them.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> ReceivedMessage: ...
    def close(self) -> None:
        """End it."""
    @property
    def gaps(self) -> list[TopicGap]:
        """The last messages that retention removed before the group had handled them."""
    @property
    def group(self) -> str:
        """The consumer group."""
    def handle(self, function: Callable[[ReceivedMessage], object], *, workers: int = 1) -> None:
        """Call a function with each message, for as long as the caller is not cancelled.

        The function runs in the ``with`` of its message. If it raises, the error is logged,
        the message goes back to the group, and the next one is handled. The next one also begins
        while a message that brings nothing with it is being acknowledged.

        Args:
            function: An ordinary function that takes a `ReceivedMessage`.
            workers: How many messages are handled at the same time.

        Raises:
            NotFound: Somebody has removed the group.
            InvalidRequest: The function is not asynchronous.
        """
    def open(self) -> Self:
        """Open it, and wait until it is."""

class Consumers:
    """Consumer groups; `Client.consumers`. Their members come with `Topics.consume`."""
    def dead_letters(self, name: str) -> builtins.list[DeadLetter]:
        """Read the messages that nobody of a group could handle, with the reasons.

        Args:
            name: Name of the group.

        Raises:
            NotFound: There is no such group.
        """
    def drop(self, name: str, letters: Iterable[str] | None = None) -> int:
        """Forget dead letters.

        Args:
            name: Name of the group.
            letters: Their ids; None for all that there are.

        Returns:
            How many there were.

        Raises:
            NotFound: There is no such group.
        """
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> ConsumerGroupInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[ConsumerGroupInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def positions(self, name: str) -> builtins.list[ConsumerPosition]:
        """Read how far a group has come with each topic that it has messages of.

        Args:
            name: Name of the group.

        Raises:
            NotFound: There is no such group.
        """
    def remove(self, name: str) -> ConsumerGroupResult:
        """Remove a group with its positions and dead letters; the messages stay in their topics.

        Args:
            name: Name of the group.

        Raises:
            NotFound: There is no such group.
        """
    def replay(self, name: str, letters: Iterable[str] | None = None) -> int:
        """Have dead letters handled again.

        Args:
            name: Name of the group.
            letters: Their ids; None for all that there are.

        Returns:
            How many there were.

        Raises:
            NotFound: There is no such group.
        """
    def rewind(
        self,
        name: str,
        *,
        start: Literal["earliest", "latest"] = "earliest",
        since: datetime | timedelta | None = None,
    ) -> ConsumerGroupResult:
        """Have a group handle messages again that it is through with, or pass over what it lacks.

        Example::

            client.consumers.rewind("billing", since=timedelta(hours=1))

        Its members go on. What they have at this moment counts no more: others may get it
        meanwhile, and what it brings with it is refused.

        Args:
            name: Name of the group.
            start: Where it goes on: ``earliest`` for all messages that there are, ``latest`` for
                those to come.
            since: It goes on with what was published at this time, or so long ago, in place of
                ``start``.

        Raises:
            NotFound: There is no such group.
            Conflict: It has dead letters: replay or drop them first.
        """
    def set(
        self,
        name: str,
        pattern: str | None = None,
        *,
        ack_within: float | None = None,
        tries: int | None = None,
        start: Literal["earliest", "latest"] = "earliest",
        ordered_by: str | None = None,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
        hold: bool | None = None,
    ) -> ConsumerGroupSetResult:
        """Make a group before it has members, or change how it works.

        Example::

            client.consumers.set("billing", "orders.>", start="latest")
            client.consumers.set("billing", hold=False)

        What is left out stays as the group has it. Its members follow at once.

        Args:
            name: Name of the group.
            pattern: Name or pattern of its topics; a new group needs it.
            ack_within: See `Topics.consume`.
            tries: See `Topics.consume`.
            start: See `Topics.consume`.
            ordered_by: See `Topics.consume`; empty for no order.
            since: See `Topics.consume`.
            headers: See `Topics.consume`; empty for all messages.
            hold: See `Topics.consume`.

        Returns:
            What has changed of a group that there was, in words.

        Raises:
            NotFound: There is no such group, and no pattern for a new one.
            InvalidRequest: One of the arguments is not acceptable.
        """

class ReceivedMessage:
    """A message that this member of a consumer group has, and nobody else.

    Use it in ``with``: at the end the message is acknowledged, together with what `put`,
    `delete` and `publish` have added to it. If the body raises, it goes back to the group, and
    comes again. If it is lost meanwhile, the body is cancelled, and `MessageLost` is raised.

    Attributes:
        topic: The topic that it was published to.
        sequence: Its number in the topic.
        payload: What was published.
        headers: Facts about it.
        published_ms: When it was published, by the cluster's clock.
        tries: How often a member of the group has begun with it before.
        token: Its fencing token: when the same message comes again, it has a higher one.
        lost: Set when it is this member's no more, before it was settled.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def ack(self) -> None:
        """Acknowledge it, with what it brings; ``with`` does so at its end.

        Raises:
            MessageLost: It went back to the group before; nothing that it brings was written.
            GuardFailed: Something that it brings is guarded by what is not held any more.
        """
    def delete(self, key: Bytes, *, guard: Guarding | Guard | None = None) -> None:
        """Delete a key in the revision that acknowledges the message, or not at all."""
    def extend(self) -> None:
        """Say that it is still being handled: from now on it has its full time again.

        Raises:
            MessageLost: It went back to the group before.
        """
    @property
    def headers(self) -> dict[str, str]:
        """Facts about it."""
    @property
    def lost(self) -> Signal:
        """Set when it is this member's no more, before it was settled."""
    @property
    def payload(self) -> bytes:
        """What was published."""
    def publish(
        self,
        topic: str,
        payload: Bytes,
        *,
        headers: Mapping[str, str] | None = None,
        guard: Guarding | Guard | None = None,
        id: str = "",
        delay: float = 0,
        at: datetime | None = None,
    ) -> None:
        """Publish a message in the revision that acknowledges this one, or not at all.

        The arguments are those of `Topics.publish`.
        """
    @property
    def published_ms(self) -> int:
        """When it was published, by the cluster's clock."""
    def put(self, key: Bytes, value: Bytes, *, guard: Guarding | Guard | None = None) -> None:
        """Write a key in the revision that acknowledges the message, or not at all.

        What was said last about a key counts.
        """
    def reject(self, reason: str) -> None:
        """Make it a dead letter, which nobody tries again until somebody replays it.

        Args:
            reason: Why; people read it beside the dead letter.

        Raises:
            MessageLost: It went back to the group before.
            InvalidRequest: The reason is longer than 1,024 bytes.
        """
    def retry(self, *, delay: float = 0, reason: str = "") -> None:
        """Give it back, to come again; it counts as a try.

        Args:
            delay: Seconds after which it comes again, at the earliest.
            reason: Why; people read it beside a dead letter.

        Raises:
            MessageLost: It went back to the group before.
            InvalidRequest: The delay is longer than 31 days, or the reason than 1,024 bytes.
        """
    @property
    def sequence(self) -> int:
        """Its number in the topic."""
    @property
    def token(self) -> int:
        """Its fencing token: when the same message comes again, it has a higher one."""
    @property
    def topic(self) -> str:
        """The topic that it was published to."""
    @property
    def tries(self) -> int:
        """How often a member of the group has begun with it before."""

class Listener:
    """The signals that are sent while somebody listens; made by `Topics.listen`."""
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> TopicSignal: ...
    def close(self) -> None:
        """End it."""
    @property
    def closed(self) -> bool:
        """Whether nothing more will come."""
    @property
    def lost(self) -> int:
        """How many signals were lost here, as they came faster than they were read."""
    def open(self) -> Self:
        """Open it, and wait until it is."""
    @property
    def resumes(self) -> int:
        """How often the stream was opened again after a broken connection."""
    @property
    def stands_still(self) -> bool:
        """Whether nothing can come now: there is no connection, or the member has no leader."""

class Question:
    """A request that somebody waits for the answer to; `Questions` gives them.

    The end of its ``with`` answers it, if nothing else has: with nothing if the body has come
    to its end, and with the error if it raises one.

    Attributes:
        topic: Name of the topic.
        payload: What is asked.
        headers: Beside it.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    @property
    def answered(self) -> bool:
        """Whether it has its answer."""
    def fail(self, reason: str) -> None:
        """Tell its caller why there is no answer, who gets `AnswerFailed`.

        Args:
            reason: Why.

        Raises:
            NotHeld: It has its answer.
        """
    @property
    def headers(self) -> dict[str, str]:
        """Beside it."""
    @property
    def payload(self) -> bytes:
        """What is asked."""
    @property
    def remaining(self) -> float:
        """For how many seconds more its caller waits; 0 if nobody does any more."""
    def reply(self, payload: Bytes = b"", *, headers: Mapping[str, str] | None = None) -> None:
        """Answer it; nothing happens if its caller waits no more.

        Args:
            payload: The answer; text is encoded as UTF-8.
            headers: Facts about it, text to text.

        Raises:
            NotHeld: It has its answer.
        """
    @property
    def topic(self) -> str:
        """Name of the topic."""

class Questions:
    """The requests that this process gets to answer; made by `Topics.serve`.

    Every request goes to one of those who serve its topic. At the end of ``with`` those that
    nobody has looked at go to the others; if its body raises an error, whoever waits for the
    request at hand gets that.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> Question: ...
    def close(self) -> None:
        """End it."""
    @property
    def closed(self) -> bool:
        """Whether nothing more will come."""
    def handle(self, function: Callable[[Question], Bytes | None], *, workers: int = 1) -> None:
        """Answer each request with what a function gives, until the caller is cancelled.

        If the function raises, the error is logged, whoever asked gets `AnswerFailed` with its
        text, and the next request is handled.

        Args:
            function: An ordinary function that takes a `Question`, and gives the answer.
            workers: How many requests are handled at the same time.

        Raises:
            InvalidRequest: The function is not asynchronous.
        """
    def open(self) -> Self:
        """Open it, and wait until it is."""
    @property
    def resumes(self) -> int:
        """How often the stream was opened again after a broken connection."""
    @property
    def stands_still(self) -> bool:
        """Whether nothing can come now: there is no connection, or the member has no leader."""

class Session:
    """A session of this client, kept alive in the background.

    Attributes:
        id: Its id.
        lost: Set when the session is lost.
        is_ended: Whether it was closed, or the cluster has said that it has ended.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    @property
    def alive(self) -> bool:
        """Whether the session is alive for certain at this moment."""
    def close(self) -> None:
        """End the session: what hangs on it is released at once.

        Does nothing if it has ended already. Without an answer within 5 s it ends with its TTL.

        Raises:
            OutcomeUnknown: No answer came.
        """
    @property
    def id(self) -> int:
        """Its id."""
    @property
    def is_ended(self) -> bool:
        """Whether it was closed, or the cluster has said that it has ended."""
    @property
    def lost(self) -> Signal:
        """Set when the session is lost."""
    @property
    def reason(self) -> str:
        """Why it was lost; empty before."""
    @property
    def state(self) -> str:
        """``connected``, ``suspended`` (no connection, but still alive) or ``lost``."""
    @property
    def ttl(self) -> float:
        """Seconds that the session outlives its last renewal."""

class Lease:
    """A lease of this client.

    Attributes:
        id: Its id; what `KV.put` takes as ``lease``.
        ttl: Seconds that it outlives its last renewal.
        lost: Set when the lease has ended, or can no longer be trusted to live.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    @property
    def id(self) -> int:
        """Its id; what `KV.put` takes as ``lease``."""
    def info(self, *, keys: bool = False) -> LeaseInfo:
        """How long it lives on, and with ``keys`` what hangs on it."""
    def keepalive(self) -> float:
        """Renew it once, by hand; returns the seconds it has now.

        Raises:
            LeaseNotFound: It has ended.
        """
    @property
    def lost(self) -> Signal:
        """Set when the lease has ended, or can no longer be trusted to live."""
    def revoke(self) -> LeaseRevokeResult:
        """End the lease and delete its keys, in one revision.

        Raises:
            LeaseNotFound: It has ended already.
        """
    @property
    def state(self) -> str:
        """``connected``, ``suspended`` or ``lost``; ``idle`` if it is not kept alive."""
    @property
    def ttl(self) -> float:
        """Seconds that it outlives its last renewal."""

class Registration:
    """One registered instance; created by `Services.register`.

    It stays registered until it is deregistered: if its session is lost, it registers again as soon
    as the cluster can be reached. It stops only if another process registers the same id, or
    somebody removes the instance; see `gone`.

    Attributes:
        state: ``new``, ``registered``, ``lost`` (registering again), ``deregistered``,
            ``replaced`` (another process has the id now) or ``removed`` (by somebody else).
        gone: Set when it was replaced or removed; also logged as a warning of
            ``coordinator_sdk``.
        reason_gone: Why ``gone`` was set; empty until then.
        revision: The revision of the last registration.
        registrations: How often it was registered.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def deregister(self) -> None:
        """Remove the instance; does nothing if it is gone or belongs to another process."""
    def drain(self) -> ServiceResult:
        """Stop getting new traffic, before shutting down."""
    @property
    def gone(self) -> Signal:
        """Set when it was replaced or removed; also logged as a warning of ``coordinator_sdk``."""
    @property
    def instance(self) -> str:
        """Id of the instance; empty until it is registered, unless it was given."""
    def maintenance(self, reason: str) -> ServiceResult:
        """Take the instance out of traffic, with a reason."""
    def passing(self) -> ServiceResult:
        """Mark the instance as ready for traffic."""
    @property
    def reason_gone(self) -> str:
        """Why ``gone`` was set; empty until then."""
    @property
    def registrations(self) -> int:
        """How often it was registered."""
    @property
    def revision(self) -> int:
        """The revision of the last registration."""
    @property
    def service(self) -> str:
        """Name of the service."""
    def set_status(self, status: str, reason: str = "") -> ServiceResult:
        """Set the status.

        This has no effect while an operator keeps the instance in maintenance, or after another
        process has taken over its id. While the instance is registering again, it gets the status
        with the new registration.

        Args:
            status: ``passing``, ``warning``, ``critical``, ``draining`` or ``maintenance``.
            reason: A human-readable reason.

        Raises:
            InvalidRequest: There is no such status.
            NotFound: The instance is no longer registered.
        """
    @property
    def state(self) -> str:
        """``new``, ``registered``, ``lost`` (registering again), ``deregistered``, ``replaced``
        (another process has the id now) or ``removed`` (by somebody else).
        """
    @property
    def status(self) -> str:
        """The status last set."""

class LeaveRequest(Signal):
    """Whether a holder is asked to leave: true once it is; ``reason`` tells why."""
    def __bool__(self) -> bool: ...
    @property
    def reason(self) -> str:
        """Why; empty as long as nobody asks."""

class Lock:
    """A lock that one owner in the whole cluster holds at a time, or several share.

    Made by `Locks.lock`. Use it in ``with``: it is taken at the start and given back at the end,
    whatever happens in between. Waiters are served in the order in which they asked.

    A lock can be lost while its holder works, for the same reasons as in `coordinator_sdk.Lock`.
    The body learns that from `check`, from `lost`, or at a write with ``guard=lock``, which the
    cluster refuses then; the end of the ``with`` raises `LockLost`.
    """
    def __call__(self, function: FunctionT) -> FunctionT:
        """Decorate a function, each call of which takes it anew, in whichever thread."""
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def acquire(self, timeout: float | None = None) -> Self:
        """Take it, waiting in the queue if need be.

        Args:
            timeout: Seconds to wait at most; 0 to try once. None for what this
                object was made with.

        Returns:
            The object itself, held.

        Raises:
            AcquireTimeout: It was not granted in time; the place in the queue is given up.
            WouldDeadlock: This owner has it or waits for it already.
            SessionLost: The session was lost while waiting.
        """
    @property
    def asked_to_leave(self) -> LeaveRequest:
        """Whether somebody wants it to be handed over: true once `hand_over` was called for it.

        End the body soon then, and the successor goes on in the same moment. Whoever stays is
        replaced when the time that was given has passed, as if it had been lost.
        """
    def check(self) -> None:
        """Make sure that it is held; costs nothing but a look at the clock.

        Call it before a step that must not happen without it. Between this call and the step it
        can still be lost: a write to the cluster is safe only with ``guard=``.

        Raises:
            SessionLost: It was lost; `LockLost`, `LeadershipLost` or `JobLost`, by what it is.
            NotHeld: It was not taken, or has been given back.
        """
    def guard(self) -> Guard:
        """The proof that it is held, for `KV.put` and other writes."""
    @property
    def held(self) -> bool:
        """Whether it is held for certain at this moment."""
    @property
    def lost(self) -> Signal:
        """Set when it is lost while it is held."""
    @property
    def name(self) -> str:
        """Its name."""
    @property
    def owner(self) -> str:
        """Who holds it within the session."""
    @property
    def position(self) -> int:
        """Place in the queue while waiting, 1 for the next; 0 otherwise."""
    @property
    def reason_lost(self) -> str:
        """Why; empty before."""
    def release(self, *, wait: bool = True) -> None:
        """Give it back; the next in the queue has it in the same moment.

        Args:
            wait: Whether to wait until the cluster has confirmed it. Without, the request leaves
                ahead of the next changes that this client asks for, and is sent until the cluster
                has it or the session has ended. What has an ``owner`` of yours waits all the same.

        Raises:
            LockLost: It was lost before; without ``wait`` only if that is known here.
            NotHeld: It is not held by this object.
            OutcomeUnknown: No answer came within 5 s. It is given back as soon as the cluster
                can be reached, or ends with its session.
        """
    def share(self) -> None:
        """Go on with others who share the lock, after holding it alone.

        Nobody else can take it alone in between: a writer goes on as a reader of what it wrote.
        Those who wait to share it, up to the first who wants it alone, get it in the same moment.
        From then on there is another `token`; writes that are still under way with the former one
        are refused. There is no way back: two who wait for each other to let go never would. Give
        the lock back, and take it alone again.

        Raises:
            LockLost: It was lost before.
            NotHeld: It is not held by this object.
            OutcomeUnknown: No answer came in time. The lock is held, alone or with others.
            UpgradeNeeded: Some member of the cluster is of a release that cannot share locks.
        """
    @property
    def shared(self) -> bool:
        """Whether it is taken together with others."""
    @property
    def token(self) -> int:
        """The fencing token: higher for every grant. 0 if it is not held."""
    def try_acquire(self) -> bool:
        """Take it if that needs no waiting.

        Returns:
            Whether it was free; False means that others hold it.

        Raises:
            ConnectionLost: The cluster did not answer, so nobody knows.
        """
    def txn(
        self,
        compare: Sequence[Compare] = (),
        success: Sequence[Op] = (),
        failure: Sequence[Op] = (),
    ) -> TxnResult:
        """Take the lock, run a transaction, and give the lock back; in one step if it is free.

        Example::

            client.locks.lock("stock/7").txn(success=[ops.put("stock/7", "3")])

        If nobody has the lock or waits for it, that is one message and one revision. Otherwise this
        waits in the queue as `acquire` does, and the transaction is guarded by the lock. Either way
        nobody else has the lock at the revision of the transaction.

        Args:
            compare: Conditions, made with `coordinator_sdk.ops`, that must all hold.
            success: Operations to run if they do.
            failure: Operations to run if they do not.

        Returns:
            Which list ran, and the answers of its operations in order.

        Raises:
            AcquireTimeout: It was not granted in time; nothing was done.
            GuardFailed: It was granted, and lost again at once; nothing was done.
            InvalidRequest: Too many operations, or a key written twice.
            WouldDeadlock: This owner has it or waits for it already.
            OutcomeUnknown: No answer came; it may have been applied.
        """

class LockSet(Lock):
    """Several locks that are taken at once, all or none; made by `Locks.all`.

    Use it like a `Lock`, in ``with``. Whoever waits for a set has none of its locks until it
    gets all, in the order of asking; so two sets never wait for each other. They end together:
    losing one of them is losing all. So ``guard=held`` proves that all are held.

    ``held["a"]`` is the guard of one of them, with its ``token``.

    Attributes:
        names: The names of the locks.
    """
    def __getitem__(self, name: str) -> Guard:
        """The proof that one of the locks is held, for `KV.put` and other writes."""
    @property
    def names(self) -> tuple[str, ...]:
        """The names of the locks."""

class Semaphore:
    """Permits of a semaphore, of which there are as many as its limit; made by `Locks.semaphore`.

    Use it like a `Lock`, in ``with``: the permits are taken at the start and given back at
    the end. Who waits is served in the order of asking, a large request as well as a small one.
    Permits can be lost as a lock can, and have a fencing token for ``guard=`` of their own.

    One object is one owner. Make one for each task that needs permits.

    Attributes:
        limit: How many permits there are, as this program says.
        permits: How many of them this object takes.
    """
    def __call__(self, function: FunctionT) -> FunctionT:
        """Decorate a function, each call of which takes it anew, in whichever thread."""
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def acquire(self, timeout: float | None = None) -> Self:
        """Take it, waiting in the queue if need be.

        Args:
            timeout: Seconds to wait at most; 0 to try once. None for what this
                object was made with.

        Returns:
            The object itself, held.

        Raises:
            AcquireTimeout: It was not granted in time; the place in the queue is given up.
            WouldDeadlock: This owner has it or waits for it already.
            SessionLost: The session was lost while waiting.
        """
    def check(self) -> None:
        """Make sure that it is held; costs nothing but a look at the clock.

        Call it before a step that must not happen without it. Between this call and the step it
        can still be lost: a write to the cluster is safe only with ``guard=``.

        Raises:
            SessionLost: It was lost; `LockLost`, `LeadershipLost` or `JobLost`, by what it is.
            NotHeld: It was not taken, or has been given back.
        """
    def guard(self) -> Guard:
        """The proof that it is held, for `KV.put` and other writes."""
    @property
    def held(self) -> bool:
        """Whether it is held for certain at this moment."""
    @property
    def limit(self) -> int:
        """How many permits there are, as this program says."""
    @property
    def lost(self) -> Signal:
        """Set when it is lost while it is held."""
    @property
    def name(self) -> str:
        """Its name."""
    @property
    def owner(self) -> str:
        """Who holds it within the session."""
    @property
    def permits(self) -> int:
        """How many of them this object takes."""
    @property
    def position(self) -> int:
        """Place in the queue while waiting, 1 for the next; 0 otherwise."""
    @property
    def reason_lost(self) -> str:
        """Why; empty before."""
    def release(self, *, wait: bool = True) -> None:
        """Give it back; the next in the queue has it in the same moment.

        Args:
            wait: Whether to wait until the cluster has confirmed it. Without, the request leaves
                ahead of the next changes that this client asks for, and is sent until the cluster
                has it or the session has ended. What has an ``owner`` of yours waits all the same.

        Raises:
            LockLost: It was lost before; without ``wait`` only if that is known here.
            NotHeld: It is not held by this object.
            OutcomeUnknown: No answer came within 5 s. It is given back as soon as the cluster
                can be reached, or ends with its session.
        """
    @property
    def token(self) -> int:
        """The fencing token: higher for every grant. 0 if it is not held."""
    def try_acquire(self) -> bool:
        """Take it if that needs no waiting.

        Returns:
            Whether it was free; False means that others hold it.

        Raises:
            ConnectionLost: The cluster did not answer, so nobody knows.
        """

class Leadership:
    """A term of leadership; made by `Elections.lead`.

    Use it in ``with``: the process stands for election at the start, leads in the body, and resigns
    at the end. The other candidates wait, and the first of them leads when the term ends. The
    leader proclaims a value, such as its address, which everybody can read and observe.

    A term can end while the leader works, as a `Lock` can be lost. The body learns that from
    `check`, from `lost`, or at a write with ``guard=term``; the end of the ``with`` raises
    `LeadershipLost`.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    @property
    def asked_to_leave(self) -> LeaveRequest:
        """Whether somebody wants it to be handed over: true once `hand_over` was called for it.

        End the body soon then, and the successor goes on in the same moment. Whoever stays is
        replaced when the time that was given has passed, as if it had been lost.
        """
    def campaign(self, timeout: float | None = None) -> Self:
        """Stand for election, and wait until elected.

        Args:
            timeout: Seconds to wait at most; 0 to try once. None for what `Elections.lead`
                was given.

        Returns:
            The term itself.

        Raises:
            AcquireTimeout: Not elected in time; the candidacy is withdrawn.
            SessionLost: The session was lost while waiting.
        """
    def check(self) -> None:
        """Make sure that it is held; costs nothing but a look at the clock.

        Call it before a step that must not happen without it. Between this call and the step it
        can still be lost: a write to the cluster is safe only with ``guard=``.

        Raises:
            SessionLost: It was lost; `LockLost`, `LeadershipLost` or `JobLost`, by what it is.
            NotHeld: It was not taken, or has been given back.
        """
    def guard(self) -> Guard:
        """The proof that it is held, for `KV.put` and other writes."""
    @property
    def held(self) -> bool:
        """Whether it is held for certain at this moment."""
    @property
    def lost(self) -> Signal:
        """Set when it is lost while it is held."""
    @property
    def name(self) -> str:
        """Its name."""
    @property
    def owner(self) -> str:
        """Who holds it within the session."""
    @property
    def position(self) -> int:
        """Place in the queue while waiting, 1 for the next; 0 otherwise."""
    def proclaim(self, value: Bytes) -> ElectionResult:
        """Change what the leader proclaims, without a new election.

        Raises:
            LeadershipLost: This term has ended.
            NotHeld: Never elected, or resigned.
        """
    @property
    def reason_lost(self) -> str:
        """Why; empty before."""
    def resign(self) -> None:
        """Give leadership up; the next candidate leads in the same moment.

        Raises:
            LeadershipLost: It was lost before.
            NotHeld: It is not held by this object.
            OutcomeUnknown: No answer came within 5 s. It is given up as soon as the cluster can
                be reached, or ends with its session.
        """
    @property
    def token(self) -> int:
        """The fencing token: higher for every grant. 0 if it is not held."""
    @property
    def value(self) -> bytes:
        """What this candidate proclaims."""

class GroupMember:
    """A member of a group; made by `Groups.join`.

    Use it in ``with``: it joins at the start, waits until the group is whole, and leaves at the
    end. All members then have one `generation`, and each has a `rank` of its own.

    When the members are not the same any more, `changed` is set, and every barrier of the
    generation raises `GenerationChanged`; `regroup` goes on with the members there are. A member
    can be lost as a `Lock` can; then the end of the ``with`` raises `MembershipLost`.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def barrier(self, name: str = "", *, timeout: float | None = None) -> None:
        """Wait until all members have come here.

        Example::

            for epoch in range(10):
                train(epoch, member.rank, member.size)
                member.barrier(f"epoch-{epoch}")

        All members have to come to the same barriers in the same order. End with one: whoever
        leaves earlier changes the members for the others.

        Args:
            name: What the others have to call it, too; this finds members that are elsewhere.
            timeout: Seconds to wait at most. Who gives up has arrived all the same, and can wait on
                with the same call.

        Raises:
            GenerationChanged: Somebody has come or gone before all were here.
            AcquireTimeout: Some are still missing; ``coordctl group show`` tells who.
            Conflict: The others wait at a barrier of another name.
            WouldDeadlock: Another task of this member waits already.
        """
    @property
    def changed(self) -> Signal:
        """Set when the members are not the same any more."""
    def check(self) -> None:
        """Make sure that it is held; costs nothing but a look at the clock.

        Call it before a step that must not happen without it. Between this call and the step it
        can still be lost: a write to the cluster is safe only with ``guard=``.

        Raises:
            SessionLost: It was lost; `LockLost`, `LeadershipLost` or `JobLost`, by what it is.
            NotHeld: It was not taken, or has been given back.
        """
    @property
    def generation(self) -> int:
        """Higher with every change of the members, and the same for all of them."""
    def guard(self) -> Guard:
        """The proof that it is held, for `KV.put` and other writes."""
    @property
    def held(self) -> bool:
        """Whether it is held for certain at this moment."""
    @property
    def lost(self) -> Signal:
        """Set when it is lost while it is held."""
    @property
    def name(self) -> str:
        """Its name."""
    @property
    def owner(self) -> str:
        """Who holds it within the session."""
    @property
    def position(self) -> int:
        """Place in the queue while waiting, 1 for the next; 0 otherwise."""
    @property
    def rank(self) -> int:
        """From 0 to ``size - 1``."""
    @property
    def reason_lost(self) -> str:
        """Why; empty before."""
    def regroup(self, *, timeout: float | None = None) -> None:
        """Go on with the members there are now, once there are enough of them.

        Example::

            with client.groups.join("training/42", size=8) as member:
                while True:
                    try:
                        train(member)
                        break
                    except GenerationChanged:
                        member.regroup()

        `rank`, `size` and `generation` are new then. It does nothing if the members are the same.

        Args:
            timeout: Seconds to wait at most.

        Raises:
            AcquireTimeout: Some are still missing.
        """
    @property
    def size(self) -> int:
        """How many members there are."""
    @property
    def token(self) -> int:
        """The fencing token: higher for every grant. 0 if it is not held."""

class Latch:
    """A gate that opens when all have arrived, and then stays open; made by `Groups.latch`.

    Waiting is not arriving: a process that is ready calls `arrive`, whoever needs the others calls
    `wait`, and many do both. An arrival stays when its process ends. Where a lost process has to
    hold the others up, use the barriers of `Groups.join`.

    Attributes:
        name: Its name.
        count: How many have to arrive.
        parties: Who they are; empty for anybody.
    """
    def arrive(self, party: str | None = None) -> LatchArriveResult:
        """Say that this process is ready. Whoever arrives again counts once.

        Args:
            party: Who arrives. Unless given, host and process id: a process that was started again
                is another one then, so give it a name that stays if it can arrive twice.

        Returns:
            How many of how many have ``arrived`` by now.

        Raises:
            LimitDiffers: The latch is for another number, or for others.
            InvalidRequest: The latch is for certain names, and this is none of them.
        """
    @property
    def count(self) -> int:
        """How many have to arrive."""
    @property
    def name(self) -> str:
        """Its name."""
    @property
    def parties(self) -> list[str]:
        """Who they are; empty for anybody."""
    def wait(self, *, timeout: float | None = None) -> None:
        """Wait until the latch is open; returns at once if it is.

        Whoever waits while it opens goes on, even if it is reset right afterwards.

        Args:
            timeout: Seconds to wait at most.

        Raises:
            AcquireTimeout: Some are still missing; ``coordctl latch show`` tells who.
            LimitDiffers: The latch is for another number, or for others.
        """

class OwnParts(dict[int, Lock]):
    """The parts that this process has, by number, each with the lock that proves it.

    Attributes:
        changed: Set when there are other parts: one was lost, has to go or has come.
    """

    changed: Signal
    """Set when there are other parts: one was lost, has to go or has come."""

class Share:
    """The parts of this process, whole, after every change; made by `Groups.share`.

    Use it in ``for``. Parts are given back when it is closed: at the end of ``with``,
    by `close`, or when the iterator is dropped.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> OwnParts: ...
    def close(self) -> None:
        """End it."""
    def open(self) -> Self:
        """Open it, and wait until it is."""

class ScheduledRun:
    """One run of a schedule, as its function gets it.

    Pass ``guard=run`` to writes that belong to the run: the cluster refuses them once the run is
    lost, because the process stood still or was cut off for longer than the TTL.
    """
    def check(self) -> None:
        """Make sure that it is held; costs nothing but a look at the clock.

        Call it before a step that must not happen without it. Between this call and the step it
        can still be lost: a write to the cluster is safe only with ``guard=``.

        Raises:
            SessionLost: It was lost; `LockLost`, `LeadershipLost` or `JobLost`, by what it is.
            NotHeld: It was not taken, or has been given back.
        """
    def guard(self) -> Guard:
        """The proof that it is held, for `KV.put` and other writes."""
    @property
    def held(self) -> bool:
        """Whether it is held for certain at this moment."""
    @property
    def lost(self) -> Signal:
        """Set when it is lost while it is held."""
    @property
    def name(self) -> str:
        """Its name."""
    @property
    def owner(self) -> str:
        """Who holds it within the session."""
    @property
    def planned(self) -> datetime:
        """The time for which the run was planned, in the zone of the schedule. Use it, not the
        present time, to name what belongs to the run.
        """
    @property
    def position(self) -> int:
        """Place in the queue while waiting, 1 for the next; 0 otherwise."""
    @property
    def reason_lost(self) -> str:
        """Why; empty before."""
    @property
    def token(self) -> int:
        """The fencing token: higher for every grant. 0 if it is not held."""
    @property
    def tries(self) -> int:
        """Which try this is, 1 for the first."""

class Run:
    """A run of a job, as the function that does the work gets it.

    Pass ``guard=run`` to writes that belong to the job: the cluster refuses them once another
    process has taken the job over, because this one stood still or was cut off for longer than the
    TTL.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def check(self) -> None:
        """Make sure that it is held; costs nothing but a look at the clock.

        Call it before a step that must not happen without it. Between this call and the step it
        can still be lost: a write to the cluster is safe only with ``guard=``.

        Raises:
            SessionLost: It was lost; `LockLost`, `LeadershipLost` or `JobLost`, by what it is.
            NotHeld: It was not taken, or has been given back.
        """
    def guard(self) -> Guard:
        """The proof that it is held, for `KV.put` and other writes."""
    @property
    def held(self) -> bool:
        """Whether it is held for certain at this moment."""
    @property
    def lost(self) -> Signal:
        """Set when it is lost while it is held."""
    @property
    def name(self) -> str:
        """Its name."""
    @property
    def reason_lost(self) -> str:
        """Why; empty before."""
    @property
    def token(self) -> int:
        """The fencing token: higher for every grant. 0 if it is not held."""

class Used:
    """Units for the length of an ``with``; made by `Budget.take`.

    Attributes:
        units: How many were taken.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def actual(self, units: int) -> None:
        """Say how many units it really took, before the body ends.

        What is left goes to others. What was used beyond is taken before anybody in this process
        gets more.

        Raises:
            InvalidRequest: It is no number of units.
        """
    @property
    def units(self) -> int:
        """How many were taken."""

class Budget:
    """What all clients together may use, such as tokens of a model or calls of an API.

    Made by `RateLimits.rate`. Any number of threads can use one object. The units that a thread
    takes are gone for everybody, and come back with time. Whoever asks first is served first.
    """
    def __call__(self, function: FunctionT) -> FunctionT:
        """Decorate a function, each call of which takes one unit."""
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    @property
    def name(self) -> str:
        """Name of the limit."""
    def take(self, units: int = 1, *, timeout: float | None = None) -> Used:
        """Take units for a call, waiting until there are enough.

        Example::

            with budget.take(1_200) as used:
                used.actual(call_model())

        Args:
            units: How many; a guess, if it turns out later.
            timeout: Seconds to wait at most; None to wait for ever, 0 to try once.

        Raises:
            InvalidRequest: There will never be so many at a time.
        """

class KeyWatch:
    """The changes of a key or range; made by `KV.watch`.

    Iterating raises `Compacted` when history that would come next is gone, unless the watch
    was made with ``resync=True``.

    Attributes:
        resyncs: How often it went on from the state, as history was gone.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> Event: ...
    def close(self) -> None:
        """End it."""
    @property
    def closed(self) -> bool:
        """Whether nothing more will come."""
    @property
    def next_revision(self) -> int:
        """The first revision that has not been received yet."""
    def open(self) -> Self:
        """Open it, and wait until it is."""
    def progress(self) -> int:
        """Ask how far the watch has come, without waiting for a change.

        Returns:
            A revision: every event up to it has been received, and can be read at once.

        Raises:
            ClientClosed: The watch is closed, or was never opened.
            CoordinatorError: What ended the watch.
        """
    @property
    def resumes(self) -> int:
        """How often the watch was opened again after a broken connection."""
    @property
    def resyncs(self) -> int:
        """How often it went on from the state, as history was gone."""
    @property
    def stands_still(self) -> bool:
        """Whether nothing can come now: there is no connection, or the member has no leader."""
    @property
    def unread(self) -> int:
        """How many events have been received and not read yet."""

class ElectionWatch:
    """The changes of leadership of an election; made by `Elections.observe`."""
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> ElectionChange: ...
    def close(self) -> None:
        """End it."""
    @property
    def closed(self) -> bool:
        """Whether nothing more will come."""
    def open(self) -> Self:
        """Open it, and wait until it is."""
    @property
    def resumes(self) -> int:
        """How often the stream was opened again after a broken connection."""
    @property
    def stands_still(self) -> bool:
        """Whether nothing can come now: there is no connection, or the member has no leader."""

class ServiceWatch:
    """Yields all instances of a service after every change; created by `Services.watch`.

    Attributes:
        revision: The revision of the last list.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> list[Instance]: ...
    def close(self) -> None:
        """End it."""
    @property
    def closed(self) -> bool:
        """Whether nothing more will come."""
    def open(self) -> Self:
        """Open it, and wait until it is."""
    @property
    def resumes(self) -> int:
        """How often the stream was opened again after a broken connection."""
    @property
    def revision(self) -> int:
        """The revision of the last list."""
    @property
    def stands_still(self) -> bool:
        """Whether nothing can come now: there is no connection, or the member has no leader."""

class Subscription:
    """The messages of the topics that match a pattern; made by `Topics.subscribe`.

    Attributes:
        gaps: The last gaps that were passed over, with ``on_gap="continue"``.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> TopicMessage: ...
    def close(self) -> None:
        """End it."""
    @property
    def closed(self) -> bool:
        """Whether nothing more will come."""
    @property
    def gaps(self) -> list[TopicGap]:
        """The last gaps that were passed over, with ``on_gap="continue"``."""
    def open(self) -> Self:
        """Open it, and wait until it is."""
    @property
    def positions(self) -> dict[str, int]:
        """The last sequence received, by topic."""
    @property
    def resumes(self) -> int:
        """How often the stream was opened again after a broken connection."""
    @property
    def stands_still(self) -> bool:
        """Whether nothing can come now: there is no connection, or the member has no leader."""

class Cache:
    """A local copy of keys and instances, always as they were at one revision.

    Made by `Client.cache`; used in ``with``. Reading sends nothing, does not wait for the client's
    thread, and goes on while the cluster is away.
    """
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    @property
    def age(self) -> float:
        """Seconds since the cluster last confirmed that the copy lacks nothing."""
    def close(self) -> None:
        """End it."""
    def get(self, key: Bytes, *, max_age: float | None = None) -> KeyValue | None:
        """Read one key.

        Args:
            key: The key; it must start with one of the copy's prefixes.
            max_age: Maximum age of the copy, in seconds; None for any age.

        Returns:
            The record, or None if the key does not exist.

        Raises:
            Stale: The copy is older than ``max_age``.
            InvalidRequest: The copy does not cover this key.
        """
    def instances(
        self,
        service: str,
        *,
        statuses: Sequence[str] = ("passing", "warning"),
        max_age: float | None = None,
    ) -> list[Instance]:
        """Read the instances of a service.

        Args:
            service: Name of the service; one that the copy covers.
            statuses: Only instances with one of these statuses; ``["*"]`` for all.
            max_age: See `get`.

        Raises:
            Stale: The copy is older than ``max_age``.
            InvalidRequest: The copy does not cover the service.
        """
    def open(self, *, may_be_empty: bool = False) -> Self:
        """Load the copy from the cluster or, if that does not answer, from disk.

        Args:
            may_be_empty: Whether to succeed without any data if neither has it.

        Raises:
            CoordinatorError: The cluster refuses the read, or does not answer and there is no copy
                on disk.
        """
    def picker(self, service: str, *, zone: str = "") -> Picker:
        """Return a load balancer over the instances of a service.

        For each call it draws two instances by weight, and takes the less busy one. An instance
        that fails five times in a row is ejected for 30 s, but never more than half of the
        instances are.

        Args:
            service: Name of the service; one that the copy covers.
            zone: The zone of this process; instances in it are preferred.

        Raises:
            InvalidRequest: The copy does not cover the service.
        """
    def range(self, *, prefix: Bytes, max_age: float | None = None) -> list[KeyValue]:
        """Read all keys that start with a prefix, in key order.

        Args:
            prefix: The prefix; it must start with one of the copy's prefixes.
            max_age: See `get`.

        Raises:
            Stale: The copy is older than ``max_age``.
            InvalidRequest: The copy does not cover this prefix.
        """
    def reached(self, revision: int, *, timeout: float | None = None) -> None:
        """Wait until the copy includes a write, from this or any other client.

        Args:
            revision: The ``revision`` in the result of `KV.put` or another write.
            timeout: Seconds to wait at most; None for no limit.

        Raises:
            Stale: The timeout has expired.
            FutureRevision: The cluster has not reached this revision.
            ClientClosed: The copy or its client was closed.
            InvalidRequest: ``revision`` is not an integer.
        """
    @property
    def restarts(self) -> int:
        """How often the copy was reloaded from a different cluster, as after a restore."""
    @property
    def revision(self) -> int:
        """The revision that everything in the copy is of."""
    @property
    def source(self) -> Literal["live", "memory", "disk"]:
        """Where the data comes from.

        ``live`` while the cluster confirms the copy, ``memory`` when it has stopped doing so, and
        ``disk`` if it has not answered since the copy was opened.
        """

class KV:
    """The keyspace; `Client.kv`.

    Keys and values are ``bytes``; text is encoded as UTF-8. Every write takes a ``guard``: a
    held lock or leadership without which the cluster refuses the write.
    """
    def compact(self, revision: int, *, physical: bool = False) -> CompactResult:
        """Forget the history below a revision.

        Args:
            revision: The oldest revision that can still be read afterwards.
            physical: Whether to wait until the space is free.

        Raises:
            Compacted: It has been compacted already.
            FutureRevision: The revision does not exist yet.
        """
    def delete(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
        prev_kv: bool = False,
        guard: Guarding | Guard | None = None,
    ) -> DeleteResult:
        """Delete one key or a range of keys, in one revision.

        Args:
            key: The first key; the only one without ``range_end``.
            prefix: Instead of ``key``: all keys that begin with it.
            range_end: The first key that is no longer part of it.
            prev_kv: Whether to return the records as they were.
            guard: See `put`.

        Returns:
            How many keys were deleted, and their records if asked for.

        Raises:
            GuardFailed: The guard's token is stale; nothing was deleted.
            OutcomeUnknown: No answer came; they may have been deleted.
        """
    def get(
        self, key: Bytes, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> KeyValue | None:
        """Read one key.

        Args:
            key: The key.
            revision: Read it as it was at this revision; 0 for now.
            serializable: Let any member answer from what it has, with or without a leader.
                Never older than what this client has seen before; `Client.age` tells more.
            max_staleness: With ``serializable``, how old the answer may be, in seconds; 0 for
                no bound.

        Returns:
            The record, or None if the key does not exist.

        Raises:
            Compacted: History at ``revision`` is gone.
            FutureRevision: ``revision`` does not exist yet.
        """
    def put(
        self,
        key: Bytes,
        value: Bytes = b"",
        *,
        lease: int | Identified = 0,
        prev_kv: bool = False,
        ignore_value: bool = False,
        ignore_lease: bool = False,
        guard: Guarding | Guard | None = None,
    ) -> PutResult:
        """Write one key.

        Args:
            key: The key.
            value: Its new value.
            lease: The lease that the key hangs on, or its id; 0 for none.
            prev_kv: Whether to return the record as it was before.
            ignore_value: Keep the value as it is, and change only the lease.
            ignore_lease: Keep the lease as it is, and change only the value.
            guard: A held lock or leadership; the write is refused if it is not held any more.

        Returns:
            The revision of the write, and the previous record if asked for.

        Raises:
            GuardFailed: The guard's token is stale; nothing was written.
            LeaseNotFound: There is no such lease.
            NoSpace: The quota is used up.
            OutcomeUnknown: No answer came; it may have been written.
        """
    def range(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
        limit: int = 0,
        revision: int = 0,
        sort_by: SortBy | None = None,
        descending: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        min_mod_revision: int = 0,
        max_mod_revision: int = 0,
        min_create_revision: int = 0,
        max_create_revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
        system: bool = False,
    ) -> RangeResult:
        r"""Read a range of keys, all at one revision.

        Args:
            key: The first key; the only one without ``range_end``.
            prefix: Instead of ``key``: all keys that begin with it; empty for all keys.
            range_end: The first key that is no longer part of it; ``b"\0"`` for no end.
            limit: At most so many records; 0 for all.
            revision: Read as it was at this revision; 0 for now.
            sort_by: What to order by; the key's bytes unless given.
            descending: Whether to order from high to low.
            keys_only: Leave the values out.
            count_only: Leave the records out.
            min_mod_revision: Only records last written at or after it.
            max_mod_revision: Only records last written at or before it.
            min_create_revision: Only records created at or after it.
            max_create_revision: Only records created at or before it.
            serializable: See `get`.
            max_staleness: See `get`.
            system: Look at the records of locks, services and the like instead of user keys.

        Returns:
            The records, their total number, and whether ``limit`` cut any off.

        Raises:
            Compacted: History at ``revision`` is gone.
            FutureRevision: ``revision`` does not exist yet.
            InvalidRequest: The keys or ``sort_by`` are not acceptable.
        """
    def txn(
        self,
        compare: Sequence[Compare] = (),
        success: Sequence[Op] = (),
        failure: Sequence[Op] = (),
        *,
        guard: Guarding | Guard | None = None,
    ) -> TxnResult:
        """Compare, then run one of two lists of operations, atomically and in one revision.

        Args:
            compare: Conditions, made with `coordinator_sdk.ops`, that must all hold.
            success: Operations to run if they do.
            failure: Operations to run if they do not.
            guard: See `put`; it covers every write of the transaction.

        Returns:
            Which list ran, and the answers of its operations in order.

        Raises:
            GuardFailed: The guard's token is stale; nothing was done.
            InvalidRequest: Too many operations, or a key written twice.
            OutcomeUnknown: No answer came; it may have been applied.
        """
    def watch(
        self,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
        start_revision: int = 0,
        prev_kv: bool = False,
        puts: bool = True,
        deletes: bool = True,
        resync: bool = False,
        system: bool = False,
        credit: int = 1024,
    ) -> KeyWatch:
        """Follow the changes of a key or range, each once and in order.

        Example::

            with client.kv.watch(prefix="config/") as watch:
                for event in watch:
                    print(event.key, event.value if event.is_put else None)

        Args:
            key: The first key; the only one without ``range_end``.
            prefix: Instead of ``key``: all keys that begin with it.
            range_end: The first key that is no longer part of it.
            start_revision: The first revision to report; 0 for what happens from now on.
            prev_kv: Whether events carry the record as it was before.
            puts: Whether to report writes.
            deletes: Whether to report deletions.
            resync: What to do when the history that comes next is gone: False raises
                `Compacted`; True goes on with *synthetic* events that lead from what was
                seen to the state now.
            system: Watch the records of locks, services and the like instead of user keys.
            credit: How many events the server may send ahead of the reader.

        Returns:
            An iterator of events.
        """

class Leases:
    """Leases; `Client.leases`."""
    def grant(self, ttl: float, *, lease: int = 0, keepalive: bool = True) -> Lease:
        """Create a lease.

        Args:
            ttl: Seconds that it outlives its last renewal.
            lease: Id to give it; 0 lets the cluster choose.
            keepalive: Whether to renew it in the background, every third of the TTL.

        Returns:
            To be used in ``with``, which revokes it at the end.

        Raises:
            AlreadyExists: The id is taken.
            InvalidRequest: The cluster does not accept the TTL.
        """
    def keepalive(self, lease: int) -> float:
        """Renew a lease once; returns the seconds it has now.

        Raises:
            LeaseNotFound: There is no such lease.
        """
    def list(self) -> builtins.list[LeaseInfo]:
        """List all leases of the cluster; sessions are not among them."""
    def revoke(self, lease: int) -> LeaseRevokeResult:
        """End a lease and delete its keys, in one revision.

        Raises:
            LeaseNotFound: There is no such lease.
        """
    def ttl(self, lease: int, *, keys: bool = False) -> LeaseInfo:
        """How long a lease lives on, and with ``keys`` what hangs on it."""

class Sessions:
    """Sessions; `Client.sessions`.

    Locks, elections and registrations open the sessions they need by themselves, one for
    each TTL.

    Attributes:
        bodies: What each ``with`` of a task or thread has taken, in order.
        followed: How many registrations ask what becomes of them.
    """
    def end(self, session: int) -> LeaseRevokeResult:
        """End a session, of whomever: what hangs on it is released in the same revision.

        Its own client hears of it when it renews the session, or writes with a guard.

        Raises:
            SessionNotFound: There is none with this id.
        """
    def get(self, session: int) -> SessionInfo:
        """Read one session, of whomever.

        Raises:
            SessionNotFound: There is none with this id.
        """
    def list(self) -> builtins.list[SessionInfo]:
        """List all sessions of the cluster."""
    def open(self, ttl: float = 10.0, *, metadata: Mapping[str, str] | None = None) -> Session:
        """Open a session of its own.

        Example::

            with client.sessions.open(ttl=10) as session:
                with client.locks.lock("backup", session=session):
                    ...

        Args:
            ttl: Seconds that it outlives its last renewal; it is renewed every third of that.
            metadata: Shown to operators.

        Returns:
            To be used in ``with``, which closes it at the end.

        Raises:
            InvalidRequest: The cluster does not accept the TTL.
        """

class Services:
    """The service registry; available as `Client.services`."""
    def channel(
        self,
        service: str,
        *,
        zone: str = "",
        disk: str | os.PathLike[str] | None = None,
        connect: Callable[[str], grpc.Channel] | None = None,
    ) -> grpc.Channel:
        """Return a gRPC channel to the instances of a service; needs `grpcio`.

        Example::

            with client.services.channel("payments") as channel:
                PaymentsStub(channel).GetBalance(request)

        `Cache.picker` chooses an instance for each call, and another if the first can't be reached.

        Args:
            service: Name of the service.
            zone: The zone of this process; instances in it are preferred.
            disk: A folder in which to store the instances, so that the process can start while the
                cluster is unreachable; see `Client.cache`.
            connect: Creates the channel to one instance from its ``host:port``, for example with
                TLS; ``grpc.insecure_channel`` by default.

        Returns:
            The channel; its calls end with ``UNAVAILABLE`` if no instance can be reached.
        """
    def discover(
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
    ) -> builtins.list[Instance]:
        """Find the instances of a service.

        Args:
            service: Name of the service.
            tags: Only instances that have all of these tags.
            metadata: Only instances that have all of these pairs.
            zone: Only instances in this zone.
            version: Only instances of this version.
            statuses: Only instances with one of these statuses, ``["*"]`` for all. Defaults to
                those that take traffic: ``passing`` and ``warning``.
            revision: Read as of this revision; 0 for the latest.
            serializable: Let any member answer from its local state, with or without a leader;
                `Client.age` tells how stale that may be.
            max_staleness: With ``serializable``, the maximum staleness in seconds; 0 for no bound.

        Returns:
            The instances; empty if there are none.

        Raises:
            Compacted: ``revision`` has been compacted.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[ServiceSummary]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def register(
        self,
        service: str,
        *,
        address: str = "",
        port: int = 0,
        ttl: float = 10.0,
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        zone: str = "",
        version: str = "",
        weight: int = 1,
        instance: str = "",
        status: str = "passing",
        check: Check | None = None,
        every: float = 5.0,
        failures: int = 3,
        probe: Http | Tcp | Grpc | None = None,
    ) -> Registration:
        """Register an instance of a service.

        Example::

            with client.services.register("orders", address="10.0.0.5", port=8080):
                serve()

        Args:
            service: Name of the service.
            address: The address at which it listens.
            port: The port at which it listens.
            ttl: Seconds after which the cluster removes an instance whose process has died.
            tags: Labels to find it by.
            metadata: Further information, as pairs of strings.
            zone: The zone in which it runs.
            version: The version of its software.
            weight: Its share of traffic relative to others.
            instance: Its id; generated by default. Registering the same id again replaces the
                registration.
            status: Its initial status.
            check: A health check: a function without arguments, which fails if it raises, returns
                False or takes longer than half of ``every``. While it fails, the instance is
                ``critical`` and gets no traffic. One that is not asynchronous runs in a thread.
            every: Seconds between checks.
            failures: Consecutive failed checks after which the instance is ``critical``. One is
                enough for the check that runs before the registration.
            probe: A health check from `coordinator_sdk.probes` that the cluster runs itself, if its
                operator allows that. An instance registered as ``critical`` gets traffic once the
                probe passes.

        Returns:
            The registration, to be used in ``with``, which deregisters it
            at the end.

        Raises:
            InvalidRequest: An argument is invalid.
        """
    def set_status(
        self, service: str, instance: str, status: str, reason: str = ""
    ) -> ServiceResult:
        """Set the status of any instance, as an operator.

        Args:
            service: Name of the service.
            instance: Id of the instance.
            status: ``passing``, ``warning``, ``critical``, ``draining`` or ``maintenance``.
            reason: A human-readable reason.

        Raises:
            InvalidRequest: There is no such status.
            NotFound: There is no such instance.
        """
    def transport(
        self,
        *,
        zone: str = "",
        disk: str | os.PathLike[str] | None = None,
        inner: httpx.BaseTransport | None = None,
    ) -> httpx.BaseTransport:
        """Return an `httpx` transport that calls services by name; needs `httpx`.

        Example::

            with httpx.Client(transport=client.services.transport()) as http:
                http.get("http://payments/v1/balance")

        A host without a dot or a port, other than ``localhost``, is the name of a service, and
        `Cache.picker` chooses among its instances. A request is retried at another instance if it
        could not connect, or if its method is safe. Other hosts are called as usual.

        Args:
            zone: The zone of this process; instances in it are preferred.
            disk: A folder in which to store the instances, so that the process can start while the
                cluster is unreachable; see `Client.cache`.
            inner: The transport that makes the connections; ``httpx.HTTPTransport()`` by
                default.

        Returns:
            The transport. If no instance can take a request, it raises an error that is both a
            `NoInstance` and an ``httpx.ConnectError``.
        """
    def watch(
        self, service: str = "", *, statuses: Sequence[str] = ("passing", "warning")
    ) -> ServiceWatch:
        """Watch the instances of a service.

        Example::

            for instances in client.services.watch("orders"):
                balancer.replace(instances)

        Args:
            service: Name of the service; empty for every service of the namespace.
            statuses: Only instances with one of these statuses; ``["*"]`` for all.

        Returns:
            An iterator that yields the complete list, at once and then after every
            change.
        """

class Locks:
    """Locks and semaphores; `Client.locks`."""
    def all(
        self,
        *names: str,
        shared: bool = False,
        timeout: float | None = None,
        ttl: float = 10.0,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
        check: Check | None = None,
        every: float = 5.0,
        failures: int = 3,
    ) -> LockSet:
        """Make an object that takes several locks at once, all or none; nothing is sent yet.

        Example::

            with client.locks.all("anna", "ben", timeout=10) as held:
                client.kv.put("transfers/last", b"...", guard=held)

        Args:
            names: Names of the locks, in any order.
            shared: Hold each of them together with others who say so, too.
            timeout: Seconds to wait for all at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster takes them from a client that is gone.
            owner: Name of the owner within the session; one for each object unless given. Each
                call of a decorated function has one that begins so.
            reason: Why they are taken, shown to operators.
            session: The session that keeps them; the shared one of ``ttl`` unless given.
            check: As in `lock`.
            every: As in `lock`.
            failures: As in `lock`.

        Returns:
            The locks, not yet taken: use it in ``with``, or call `Lock.acquire`.

        Raises:
            InvalidRequest: There is no name, too many, or one of them twice.
        """
    def force_release(
        self, name: str, reason: str, *, token: int = 0, ticket: str = ""
    ) -> LockReleaseResult:
        """Take a lock from its holder, or from all who share it; they are told at once.

        Args:
            name: Name of the lock.
            reason: Why, for the holder and for the record.
            token: Only if it is still held with this token; 0 for whoever holds it.
            ticket: Only from whom has this ticket, as `get` tells it; empty for all who share it.

        Raises:
            NotFound: Nobody holds it.
            NotHeld: Somebody holds it, but not with this token or ticket.
        """
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> LockInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def hand_over(
        self, name: str, *, to: str = "", within: float = 30, reason: str = "", token: int = 0
    ) -> HandOverResult:
        """Ask the holder to leave, and settle who follows; returns once it is asked.

        The holder sees it in ``asked_to_leave`` and ends its work; the successor is granted in the
        same moment. Should the successor be gone by then, the next in the queue follows. A holder
        that is still there after ``within`` seconds is replaced, as if it had been lost. Asking
        again begins the time anew.

        Example::

            client.elections.hand_over("scheduler", to="host-7", reason="deploy")

        Args:
            name: Name of the lock or election.
            to: Host of the waiter that is to follow; the next in the queue unless given.
            within: Seconds that the holder has to leave.
            reason: Why, for the holder and for the record.
            token: Only if it is still held with this token; 0 for whoever holds it.

        Returns:
            Who follows.

        Raises:
            NotFound: Nobody holds it, or nobody waits who could follow: then it stays as it is.
            NotHeld: Somebody holds it, but not with this token.
            Conflict: The queue has been reordered too often.
            UpgradeNeeded: A member of the cluster does not know this yet.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[LockInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def lock(
        self,
        name: str,
        *,
        shared: bool = False,
        reentrant: bool = False,
        timeout: float | None = None,
        ttl: float = 10.0,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
        check: Check | None = None,
        every: float = 5.0,
        failures: int = 3,
    ) -> Lock:
        """Make a lock object; nothing is sent yet.

        Example::

            with client.locks.lock("nightly-report", timeout=5) as lock:
                client.kv.put("reports/last", b"...", guard=lock)

        Args:
            name: Name of the lock.
            shared: Hold it together with others who say so, too, such as all who only read. Who
                does not say so holds it alone.
            reentrant: Let the task or thread that has it take it again, through this object or
                another one that says so. It is given back at the end of the outermost body.
            timeout: Seconds to wait for it at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster takes it from a client that is gone.
            owner: Name of the owner within the session; one for each object unless given. Each
                call of a decorated function has one that begins so.
            reason: Why it is taken, shown to operators.
            session: The session that keeps it; the shared one of ``ttl`` unless given.
            check: Tells whether this process can do the work, as in `Services.register`. The lock
                is asked for once that passes, and lost when it fails.
            every: Seconds from one check to the next.
            failures: How many checks of the holder in a row have to fail.

        Returns:
            The lock, not yet taken: use it in ``with``, or call `Lock.acquire`.
        """
    def semaphore(
        self,
        name: str,
        *,
        limit: int,
        permits: int = 1,
        timeout: float | None = None,
        ttl: float = 10.0,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
    ) -> Semaphore:
        """Make an object that takes permits of a semaphore; nothing is sent yet.

        Example::

            with client.locks.semaphore("gpu", limit=4, permits=2) as permit:
                client.kv.put("gpu/last", b"...", guard=permit)

        Args:
            name: Name of the semaphore. A lock of the same name is something else.
            limit: How many permits there are in the whole cluster. All programs have to say the
                same, or `LimitDiffers` is raised; `Semaphores.resize` changes it while they run.
            permits: How many to take.
            timeout: Seconds to wait for them at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster takes them from a client that is gone.
            owner: Name of the owner within the session; one for each object unless given. Each
                call of a decorated function has one that begins so.
            reason: What they are taken for, shown to operators.
            session: The session that keeps them; the shared one of ``ttl`` unless given.

        Returns:
            The permits, not yet taken: use it in ``with``, or call `Semaphore.acquire`.

        Raises:
            InvalidRequest: There can't be so many permits.
        """

class Semaphores:
    """Who has permits of which semaphore, and how many there are; `Client.semaphores`.

    Permits are taken with `Locks.semaphore`.
    """
    def force_release(self, name: str, ticket: str, reason: str) -> SemaphoreResult:
        """Take permits from their holder, who is told at once, or send a waiter away.

        Args:
            name: Name of the semaphore.
            ticket: The holder's or waiter's ticket, as `get` tells it.
            reason: Why, for the holder and for the record.

        Raises:
            NotFound: That ticket neither has permits nor waits for any.
        """
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> SemaphoreInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[SemaphoreInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def resize(self, name: str, limit: int) -> SemaphoreResult:
        """Change how many permits a semaphore has, while programs use it.

        More permits are handed out at once. Fewer take effect as permits come back: nobody loses
        any. From then on it does not matter which limit programs name. The new one stays until the
        next resize.

        Args:
            name: Name of the semaphore; it need not be in use.
            limit: How many permits there are from now on.

        Raises:
            InvalidRequest: There can't be so many.
        """

class Elections:
    """Elections; `Client.elections`."""
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> ElectionInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def hand_over(
        self, name: str, *, to: str = "", within: float = 30, reason: str = "", token: int = 0
    ) -> HandOverResult:
        """Ask the holder to leave, and settle who follows; returns once it is asked.

        The holder sees it in ``asked_to_leave`` and ends its work; the successor is granted in the
        same moment. Should the successor be gone by then, the next in the queue follows. A holder
        that is still there after ``within`` seconds is replaced, as if it had been lost. Asking
        again begins the time anew.

        Example::

            client.elections.hand_over("scheduler", to="host-7", reason="deploy")

        Args:
            name: Name of the lock or election.
            to: Host of the waiter that is to follow; the next in the queue unless given.
            within: Seconds that the holder has to leave.
            reason: Why, for the holder and for the record.
            token: Only if it is still held with this token; 0 for whoever holds it.

        Returns:
            Who follows.

        Raises:
            NotFound: Nobody holds it, or nobody waits who could follow: then it stays as it is.
            NotHeld: Somebody holds it, but not with this token.
            Conflict: The queue has been reordered too often.
            UpgradeNeeded: A member of the cluster does not know this yet.
        """
    def lead(
        self,
        name: str,
        *,
        value: Bytes = b"",
        timeout: float | None = None,
        ttl: float = 10.0,
        owner: str | None = None,
        session: OpenSession | None = None,
        check: Check | None = None,
        every: float = 5.0,
        failures: int = 3,
    ) -> Leadership:
        """Stand for election; nothing is sent yet.

        Example::

            with client.elections.lead("scheduler", value=b"host-7") as term:
                while not term.asked_to_leave:
                    run_one_job(guard=term)

        Args:
            name: Name of the election.
            value: What to proclaim once elected.
            timeout: Seconds to wait at most; None to wait for ever, 0 to try once.
            ttl: Seconds after which the cluster replaces a leader that is gone.
            owner: Name of the candidate within the session; one for each object unless given.
            session: The session that keeps it; the shared one of ``ttl`` unless given.
            check: Tells whether this process can do the work, as in `Services.register`. It stands
                once that passes, and loses the leadership when it fails.
            every: Seconds from one check to the next.
            failures: How many checks of the leader in a row have to fail.

        Returns:
            The term, not yet begun: use it in ``with``, or call `Leadership.campaign`.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[ElectionInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def observe(self, name: str, *, start_revision: int = 0) -> ElectionWatch:
        """Follow every change of leadership, the current state first.

        Args:
            name: Name of the election.
            start_revision: Report what happened after it; 0 begins with the current state.

        Returns:
            An iterator of changes. Should history be gone after a long outage,
            it goes on with the state of then.
        """

class Jobs:
    """Jobs; `Client.jobs`."""
    def forget(self, name: str, *, token: int = 0) -> JobResult:
        """Forget how a job ended, so that the next call of `once` runs it again.

        The outcomes of jobs are kept until somebody removes them.

        Args:
            name: Name of the job.
            token: Only if its last run had this token; 0 for whichever it was.

        Raises:
            NotFound: No run of it has ended.
            Conflict: It runs, or has run again since.
        """
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> JobInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[JobInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def once(
        self,
        name: str,
        work: Callable[..., Any],
        *,
        timeout: float | None = None,
        ttl: float = 10.0,
    ) -> Any:
        """Have one process of all run a job, and give its outcome to everybody who asks.

        Whoever asks first does the work, in the thread that asks. The others wait, and get what it
        returned. Once the job is done nobody runs it again, until somebody removes it with
        `forget`. If the work raises, the next call runs it again. If the run is lost meanwhile, the
        work goes on to its end, and then `JobLost` is raised.

        Args:
            name: Name of the job.
            work: An ordinary function. It is called without arguments, or with the `Run` if it
                needs one.
            timeout: Seconds to wait at most while somebody else runs the job; 0 does not wait, None
                waits for ever. It does not limit the work of this process.
            ttl: Seconds after which the job is taken from a process that is gone.

        Returns:
            What the work returned, as JSON gives it back: a tuple becomes a list.

        Raises:
            JobFailed: It failed in another process, or its outcome cannot be kept.
            AcquireTimeout: It still runs in another process.
            JobLost: This process was cut off while it ran the job.
            WouldDeadlock: The work itself asks for the job that it belongs to.
            InvalidRequest: ``work`` is no ordinary function, or another one than before.
        """

class Groups:
    """Groups of processes that work together; `Client.groups`."""
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> GroupInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def join(
        self,
        name: str,
        *,
        size: int = 0,
        timeout: float | None = None,
        ttl: float = 10.0,
        owner: str | None = None,
        reason: str = "",
        session: OpenSession | None = None,
    ) -> GroupMember:
        """Make a member of a group; nothing is sent yet.

        Example::

            with client.groups.join("training/42", size=8) as member:
                work_on(member.rank, member.size)
                member.barrier("done")

        Args:
            name: Name of the group.
            size: How many members it is for. Nobody begins before there are so many, and whoever is
                too many takes the place of the next one that goes. All programs have to say the
                same, or `LimitDiffers` is raised. 0 for any number: then every member that comes or
                goes begins a generation.
            timeout: Seconds to wait at most until the group is whole; None waits for ever.
            ttl: Seconds after which the cluster takes a member out whose process is gone.
            owner: Name of the member within the session; one for each object unless given.
            reason: What it joins for, shown to operators.
            session: The session that keeps it; the shared one of ``ttl`` unless given.

        Returns:
            The member, which has not joined yet: use it in ``with``.

        Raises:
            InvalidRequest: There can't be so many members.
        """
    def latch(self, name: str, parties: int | Iterable[str]) -> Latch:
        """Make a gate that opens when all have arrived, and then stays open; nothing is sent yet.

        Example::

            warm = client.groups.latch("warm", 3)
            warm.arrive()  # this process is ready
            warm.wait()  # all three are

        Args:
            name: Name of the latch. One that has opened stays open until `Latches.reset`, so give
                each occasion a name of its own, such as ``warm/2026-12``.
            parties: How many have to arrive; or their names, which tells who is missing. All
                programs have to say the same, or `LimitDiffers` is raised.

        Raises:
            InvalidRequest: There can't be so many.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[GroupInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def remove(self, name: str, ticket: str, reason: str) -> GroupResult:
        """Take a member out of its group, such as one that hangs; it is told at once.

        Args:
            name: Name of the group.
            ticket: The member's ticket, as `get` tells it.
            reason: Why, for the member and for the record.

        Raises:
            NotFound: That ticket is not that of a member.
        """
    def share(self, name: str, parts: int, *, ttl: float = 10.0, reason: str = "") -> Share:
        """Divide numbered parts between all processes that ask for a share.

        Example::

            with client.groups.share("shards", 64) as share:
                for parts in share:
                    while not parts.changed.is_set():
                        for number, part in parts.items():
                            work_on(number, guard=part)
                        time.sleep(1)

        Each step gives the whole set of parts that are this process's now. When a process comes,
        goes or is lost, a few of them move. Work on a part that is not in the next set has to end
        before the loop asks for the one after that: only then its next owner gets it. So a part
        never has two owners, and one whose owner is lost is free when its session has ended.

        Args:
            name: What is shared. Each part is a lock named ``shards/0``, ``shards/1`` and so on.
            parts: How many there are. All programs have to say the same, or the first step raises
                `LimitDiffers`.
            ttl: Seconds after which the cluster takes parts from a process that is gone.
            reason: What they are taken for, shown to operators.

        Raises:
            InvalidRequest: There can't be so many parts.
        """

class Topics:
    """Topics; `Client.topics`.

    Names are tokens joined by ``.``; in a pattern ``*`` stands for one token and ``>``, at
    the end, for one or more.
    """
    def cancel(self, topic: str, id: str) -> TopicResult:
        """Take back a message that is still to be published.

        Args:
            topic: Its topic.
            id: Its id, as `publish` and `planned` tell it.

        Raises:
            NotFound: There is none: it was published or cancelled.
        """
    def consume(
        self,
        pattern: str,
        *,
        group: str,
        ack_within: float | None = None,
        tries: int | None = None,
        start: Literal["earliest", "latest"] = "earliest",
        ordered_by: str | None = None,
        ttl: float = 10.0,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
        hold: bool | None = None,
    ) -> Consumer:
        """Share the messages of topics with the other members of a group: each has one of them.

        Example::

            with client.topics.consume("orders.>", group="billing") as consumer:
                for message in consumer:
                    with message:
                        message.put(f"bills/{message.sequence}", b"...")

        A message is acknowledged at the end of its ``with``, in one revision with what it
        writes. It comes again if the body raises, if its member is lost, or if ``ack_within``
        passes without a sign. So a handler can run more than once for a message; what it writes
        with `ReceivedMessage.put` and the like counts once.

        Args:
            pattern: Name or pattern of the topics.
            group: Name of the group, which is made with its first member. What is told of the
                settings below holds for all members from then on, and the log says what that has
                changed; what is left out stays as the group has it.
            ack_within: Seconds without a sign after which a message comes again, 30 unless told.
                Work that takes longer calls `ReceivedMessage.extend`.
            tries: How often a message is tried before it is a dead letter, 5 unless told.
            start: Where a new group begins: ``earliest`` for all messages that there are,
                ``latest`` for those to come.
            ordered_by: A header. Messages with equal values of it are handled one after the other.
            ttl: Seconds after which the messages of a member that is gone come again.
            since: A new group begins with what was published at this time, or so long ago, in place
                of ``start``.
            headers: The group has only messages that have all of these.
            hold: Whether retention leaves what the group has still to handle. If the topic is full
                of that, publishing raises `TopicFull`.

        Returns:
            An iterator of messages, which any number of tasks can share.

        Raises:
            InvalidRequest: One of the arguments is not acceptable.
        """
    def create(
        self,
        topic: str,
        *,
        max_age: float | None = None,
        max_messages: int | None = None,
        max_bytes: int | None = None,
    ) -> TopicResult:
        """Create a topic, or change what it keeps. The oldest messages go first.

        Args:
            topic: Name of the topic.
            max_age: Seconds to keep a message; 0 for no limit, None for the default of a day.
            max_messages: How many to keep; 0 for no limit, None for the default of 100,000.
            max_bytes: How much to keep; 0 for no limit, None for the default of 256 MiB.
        """
    def delete(self, topic: str) -> TopicResult:
        """Delete a topic and its messages."""
    def get(
        self, topic: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> TopicInfo:
        """Read what a topic keeps and how much it holds.

        Args:
            topic: Name of the topic.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such topic.
        """
    def handler(
        self,
        pattern: str,
        *,
        group: str,
        workers: int = 1,
        ack_within: float | None = None,
        tries: int | None = None,
        start: Literal["earliest", "latest"] = "earliest",
        ordered_by: str | None = None,
        ttl: float = 10.0,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
        hold: bool | None = None,
    ) -> Callable[[FunctionT], FunctionT]:
        """Have a function handle the messages of a consumer group while the client is connected.

        The function is an ordinary one, and each call runs in a thread of its own. A thread cannot
        be cancelled: if the message is lost, what the function writes with it does not count.

        Args:
            pattern: Name or pattern of the topics.
            group: Name of the group.
            workers: How many messages are handled at the same time.
            ack_within: See `Topics.consume`.
            tries: See `Topics.consume`.
            start: See `Topics.consume`.
            ordered_by: See `Topics.consume`.
            ttl: See `Topics.consume`.
            since: See `Topics.consume`.
            headers: See `Topics.consume`.
            hold: See `Topics.consume`.

        Returns:
            A decorator, which gives the function back as it is. The function
            takes a `ReceivedMessage`.

        Raises:
            InvalidRequest: One of the arguments is not acceptable.
        """
    def last(
        self,
        pattern: str = ">",
        *,
        headers: Mapping[str, str] | None = None,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[TopicMessage]:
        """Read the last message of each topic that matches a pattern.

        To go on with what follows, subscribe with ``start="last"``.

        Args:
            pattern: Name or pattern of the topics.
            headers: Only last messages that have all of these.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Returns:
            The messages, in the order of their topics.
        """
    def list(
        self,
        pattern: str = ">",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[TopicInfo]:
        """List the topics that match a pattern.

        Args:
            pattern: Name or pattern of the topics.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def listen(self, pattern: str, *, name: str = "", credit: int = 1024) -> Listener:
        """Get the signals that are sent while this listens.

        Example::

            with client.topics.listen("cursor.*") as signals:
                for signal in signals:
                    print(signal.topic, signal.payload)

        Args:
            pattern: Name or pattern of the topics.
            name: Shown to operators.
            credit: How many signals may wait for the reader. More are lost, and `Listener.lost`
                tells how many.

        Returns:
            An iterator of signals, those of one sender in their order. It goes on by
            itself after a broken connection, without what was sent meanwhile.
        """
    def planned(self, pattern: str = ">") -> builtins.list[PlannedMessage]:
        """List the messages that are still to be published, by topic and id.

        Args:
            pattern: Name or pattern of the topics.
        """
    def publish(
        self,
        topic: str,
        payload: Bytes,
        *,
        headers: Mapping[str, str] | None = None,
        guard: Guarding | Guard | None = None,
        id: str = "",
        expected_sequence: int | None = None,
        delay: float = 0,
        at: datetime | None = None,
    ) -> TopicPublishResult:
        """Append one message, now or later.

        Example::

            client.topics.publish("reminders", "pay order 42", id="order-42", delay=3600)

        Args:
            topic: Name of the topic; an unknown one is created.
            payload: The message; text is encoded as UTF-8.
            headers: Facts about the message, text to text.
            guard: A held lock or leadership; the message is refused if it is not held any
                more.
            id: Makes it safe to publish the message again, for any program and at any time while
                the topic remembers the id: it is there once, and each call gives its sequence.
            expected_sequence: Append it only if this is the last sequence of the topic; 0 if
                nothing has been published there.
            delay: Seconds after which it is published, up to 366 days.
            at: When it is published, a time with its zone; at once if that is past.

        Returns:
            The sequence of the message within the topic, and the revision of the write. A message
            that is still to be published has no sequence, but an ``id`` by which `cancel` takes it
            back.

        Raises:
            GuardFailed: The guard's token is stale; nothing was published.
            SequenceDiffers: Another message is the last one; nothing was published.
            AlreadyExists: A message with another payload has this id.
            TopicFull: A consumer group holds the messages that would have to go.
            OutcomeUnknown: No answer came; it may have been published.
        """
    def publish_many(
        self,
        messages: Iterable[NewMessage | tuple[str, Bytes]],
        *,
        guard: Guarding | Guard | None = None,
    ) -> TopicPublishManyResult:
        """Append several messages in one revision: all of them, or none.

        Example::

            client.topics.publish_many([("orders", "42 is paid"), ("bills", "42")])

        Args:
            messages: Up to 250, for any topics: each a `NewMessage`, or topic and payload.
            guard: As for `publish`.

        Returns:
            What `publish` gives, for each of the messages, and the revision of the write.

        Raises:
            GuardFailed: As `publish` does; like all errors, it means that nothing was published.
            SequenceDiffers: As `publish` does; ``details["index"]`` tells which message.
            AlreadyExists: As `publish` does; ``details["index"]`` tells which message.
            OutcomeUnknown: No answer came; all may have been published.
        """
    def read(
        self,
        topic: str,
        *,
        first: int = 0,
        limit: int = 100,
        serializable: bool = False,
        max_staleness: float = 0,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> TopicReadResult:
        """Read messages of one topic at once.

        Args:
            topic: Name of the topic.
            first: The first sequence wanted; 0 for the oldest kept.
            limit: At most so many.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
            since: Only what was published from this time on, or since so long ago.
            headers: Only messages that have all of these.

        Raises:
            NotFound: There is no such topic.
        """
    def request(
        self,
        topic: str,
        payload: Bytes = b"",
        *,
        timeout: float = 5.0,
        headers: Mapping[str, str] | None = None,
    ) -> TopicAnswer:
        """Ask whoever serves a topic, and wait for the answer.

        One of all those who serve it gets the request, once: it is never sent again.

        Args:
            topic: Name of the topic.
            payload: What is asked; text is encoded as UTF-8.
            timeout: For how many seconds to wait, an hour at most.
            headers: Facts about it, text to text.

        Raises:
            NotServed: Nobody serves the topic; told at once.
            AnswerFailed: Whoever served it raised an error.
            AnswerTimeout: No answer came in time; somebody may still be at it.
            OutcomeUnknown: A connection broke, or whoever served it has gone: it may have been
                handled.
        """
    def serve(self, pattern: str, *, name: str = "", credit: int = 1024) -> Questions:
        """Answer the requests of topics, together with all others who serve them.

        Example::

            for question in client.topics.serve("price.*"):
                with question:
                    question.reply(price_of(question.payload))

        Args:
            pattern: Name or pattern of the topics.
            name: Shown to operators.
            credit: How many requests may wait here for the reader.

        Returns:
            An iterator of requests; `Questions.handle` calls a function for each.
        """
    def signal(
        self, topic: str, payload: Bytes = b"", *, headers: Mapping[str, str] | None = None
    ) -> None:
        """Send a signal to everybody who listens at this moment; it is kept nowhere.

        It arrives at most once: whoever is away, or too slow, does not get it. Signals are quick,
        and meant for what the next one makes obsolete. What must arrive is for `Topics.publish`.

        Args:
            topic: Name of the topic. Those who subscribe to its messages get no signals.
            payload: The signal; text is encoded as UTF-8.
            headers: Facts about it, text to text.

        Raises:
            ConnectionLost: No answer came; it may have been sent.
        """
    def subscribe(
        self,
        pattern: str,
        *,
        start: Start = "latest",
        position: int = 0,
        after: Mapping[str, int] | None = None,
        on_gap: Literal["raise", "continue"] = "raise",
        name: str = "",
        credit: int = 1024,
        since: datetime | timedelta | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Subscription:
        """Follow the messages of topics, each once and in order.

        Example::

            for message in client.topics.subscribe("orders.>", start="earliest"):
                print(message.topic, message.sequence, message.payload)

        Args:
            pattern: Name or pattern of the topics.
            start: ``latest`` for what is published from now on, ``earliest`` for everything
                kept, ``last`` for the last message of each topic and all that follow,
                ``sequence`` for messages from sequence ``position`` on, ``revision``
                for messages written after revision ``position``.
            position: See ``start``.
            after: The last sequence already seen, by topic; wins over ``start``.
            on_gap: What to do when messages that come next are gone by retention: ``raise``
                `TopicTruncated`, or ``continue`` with the oldest that is left and note the
                gap in `Subscription.gaps`.
            name: Shown to operators.
            credit: How many messages the server may send ahead of the reader.
            since: Begin with what was published at this time, or so long ago, in place of
                ``start``.
            headers: Only messages that have all of these; the others are not sent.

        Returns:
            An iterator of messages. It goes on by itself after a broken
            connection, without gap or repetition.
        """
    def subscribers(self, topic: str = "") -> builtins.list[SubscriptionInfo]:
        """List the subscriptions that the member at hand serves, with their positions."""

class Discovery:
    """Discovery; `Client.discovery`."""
    def get(self, token: str, *, revision: int = 0) -> DiscoveryInfo:
        """Read a token: how many it waits for, and who has come.

        Args:
            token: The token, or its URL.
            revision: As it was at this revision; 0 for now.

        Raises:
            NotFound: There is no such token.
            Gone: It has expired.
        """
    def new(self, size: int = 3) -> str:
        """Make a token for a cluster to be; it lives for a day.

        Args:
            size: How many members the cluster begins with, from 1 to 9.

        Returns:
            The token's URL, at the endpoint in use: what ``coordinator serve --discovery``
            takes.
        """
    def register(
        self, token: str, member: int, name: str, peer_urls: Sequence[str]
    ) -> DiscoveryInfo:
        """Come as a member of the cluster to be; ``coordinator serve`` does it by itself.

        Args:
            token: The token, or its URL.
            member: Id of the member.
            name: Its name.
            peer_urls: Where the other members reach it.

        Returns:
            The token, with who has come.

        Raises:
            NotFound: There is no such token.
            Gone: It has expired.
            AlreadyExists: Another member has come with this name, or one of these URLs.
            Conflict: The cluster is complete.
        """

class Configuration:
    """Configuration documents; available as `Client.config`.

    Each is a JSON object under the key ``config/NAMESPACE/NAME``, readable by any etcd client.
    """
    def delete(self, name: str) -> None:
        """Delete a document; `rollback` brings it back.

        Programs that follow it keep their current value.

        Raises:
            NotFound: The document does not exist.
        """
    def follow(
        self,
        name: str,
        model: type[T],
        *,
        disk: str | os.PathLike[str] | None = None,
        defaults: bool = False,
        instance: str = "",
        on_change: Callable[[T], object] | None = None,
    ) -> LiveConfig[T]:
        """Read a document as an instance of ``model``, and keep it up to date.

        Example::

            config = client.config.follow("checkout", Checkout, disk="/var/cache/app")
            config.value.max_items

        While the document does not exist, the defaults of ``model`` apply. A version that does not
        match ``model`` is logged and reported in ``error``, and the last valid one stays in effect.

        Args:
            name: Name of the document.
            model: A dataclass, a pydantic model, a `msgspec.Struct`, or ``dict``.
            disk: A folder in which to store the document too, so that the process can start while
                the cluster is unreachable. Processes may share it.
            defaults: Whether to fall back to the defaults of ``model`` also if the cluster is
                unreachable and nothing is on disk, or if no version is valid.
            instance: Name of this instance, which decides whether it takes part in a trial; best
                kept stable across restarts. Defaults to the host name.
            on_change: Called with each new value. An ordinary function runs in its own thread, an
                asynchronous one in the client's event loop.

        Returns:
            To be used in ``with``.

        Raises:
            NotFound: There is no document, and a field of ``model`` has no default.
            UnreadableConfig: Neither the document nor any earlier version matches ``model``.
            ConnectFailed: The cluster does not answer, and there is no copy on disk.
            InvalidRequest: An argument is invalid.
        """
    def get(self, name: str, *, revision: int = 0) -> ConfigVersion:
        """Read a document as plain JSON values.

        Args:
            name: Name of the document.
            revision: Read it as of this revision; 0 for the latest.

        Raises:
            NotFound: The document does not exist.
        """
    def history(self, name: str, *, limit: int = 20) -> builtins.list[ConfigVersion]:
        """Read the versions of a document and who wrote them, newest first.

        Args:
            name: Name of the document.
            limit: Maximum number of versions.

        Returns:
            The versions since the document was created, as far as the history reaches back. Author
            and time are left out if the client lacks the permission to see them.
        """
    def list(self, prefix: str = "", *, revision: int = 0) -> builtins.list[ConfigVersion]:
        """List the documents whose names start with a prefix.

        Args:
            prefix: The prefix; empty for all.
            revision: List them as of this revision; 0 for the latest.
        """
    def promote(
        self, name: str, *, reason: str = "", if_revision: int | None = None
    ) -> ConfigVersion:
        """Roll the document that is on trial out to all instances.

        Args:
            name: Name of the document.
            reason: Why it was promoted; shown by `history`.
            if_revision: See `put`.

        Raises:
            NotFound: No document is on trial.
            Conflict: The document's revision is not ``if_revision``.
        """
    def put(
        self,
        name: str,
        value: object,
        *,
        share: float = 0,
        instances: Sequence[str] = (),
        reason: str = "",
        if_revision: int | None = None,
    ) -> ConfigVersion:
        """Write a document for all instances, or as a trial for some of them.

        Example::

            client.config.put("checkout", Checkout(new_flow=True), share=10, reason="try it")

        Args:
            name: Name of the document.
            value: A dataclass, a pydantic model, a `msgspec.Struct`, or a dict.
            share: Percentage of the instances that get it; the others keep the current document
                until `promote` or `rollback`. By default all get it, which ends any trial.
            instances: Names of instances that get it, in addition to the share or instead of it.
            reason: Why it was changed; shown by `history`.
            if_revision: Write only if the document still has this revision; 0 if it must not exist.

        Returns:
            The stored version, with its ``revision``.

        Raises:
            Conflict: The document's revision is not ``if_revision``.
            InvalidRequest: The value does not match its own type, or can't be written as JSON.
            NotFound: This is a trial, and there is no document for the other instances.
        """
    def rollback(
        self, name: str, *, revision: int = 0, reason: str = "", if_revision: int | None = None
    ) -> ConfigVersion:
        """End a trial or, if there is none, restore the previous document.

        Args:
            name: Name of the document.
            revision: Restore the document of this revision, whether or not there is a trial.
            reason: Why it was rolled back; shown by `history`.
            if_revision: See `put`.

        Raises:
            NotFound: The history has no other document.
            Compacted: The history does not reach back to ``revision``.
            Conflict: The document's revision is not ``if_revision``.
        """

class Schedules:
    """Schedules; `Client.schedules`."""
    def every(
        self,
        every: str | float | timedelta,
        name: str,
        *,
        zone: str = "UTC",
        overlap: str = "skip",
        late: float = 3600.0,
        tries: int = 1,
        keep: int = 20,
        ttl: float = 10.0,
    ) -> Callable[[FunctionT], FunctionT]:
        """Have one process of the whole fleet run a function at each planned time.

        The function is an ordinary one, and runs in a thread of its own. A thread cannot be
        cancelled: if the run is lost, the function learns that from `ScheduledRun.check`, or at a
        guarded write.

        Args:
            every: A cron expression of five fields, such as ``"*/15 * * * *"``, or an interval:
                ``"30s"``, ``"1h30m"``, seconds or a ``timedelta``.
            name: Name of the schedule; the same in every process.
            zone: Time zone of the cron expression.
            overlap: What becomes of a planned time while the run before it goes on: ``"skip"``
                leaves it out, ``"wait"`` begins it afterwards.
            late: Seconds after its planned time within which a run may begin. Of several that were
                missed while the cluster was away only the latest one runs.
            tries: How often a run may begin. With 1 it never begins again. With more, another
                process takes over when the one that ran it is lost. An exception is no such loss.
            keep: How many past runs can be read, at most 100.
            ttl: Seconds after which the cluster takes a run from a process that is gone.

        Returns:
            A decorator, which gives the function back as it is. The function
            takes the `ScheduledRun` or nothing.

        Raises:
            InvalidRequest: An argument is not acceptable, or the name has a function already. What
                only the cluster can tell, such as a wrong expression, is raised by `ready`.
        """
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> ScheduleInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[ScheduleInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def pause(self, name: str) -> ScheduleResult:
        """Let planned times pass without a run; what is running goes on.

        Raises:
            NotFound: There is no such schedule.
        """
    def ready(self) -> None:
        """Wait until this process stands ready for all schedules whose functions it has.

        Raises:
            InvalidRequest: The cluster does not accept one of them; it names the field.
            PermissionDenied: This user may not serve one of them.
        """
    def remove(self, name: str) -> ScheduleResult:
        """Remove a schedule with its history; a run that goes on is cancelled.

        The next process that starts with its function defines it anew.

        Raises:
            NotFound: There is no such schedule.
        """
    def resume(self, name: str) -> ScheduleResult:
        """Go on with the next planned time; those that have passed are not made up for.

        Raises:
            NotFound: There is no such schedule.
        """
    def run(self, name: str) -> datetime:
        """Have a schedule run now, besides its planned times; also while it is paused.

        Returns:
            The time by which the run is known, in UTC.

        Raises:
            NotFound: There is no such schedule.
            AlreadyExists: A run goes on, and ``overlap`` lets none wait.
        """

class Latches:
    """Who has arrived at which latch, and who is missing; `Client.latches`.

    `Groups.latch` makes one.
    """
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> LatchInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[LatchInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def reset(self, name: str) -> LatchResult:
        """Forget who has arrived: the latch is closed again, and can be for another number.

        Latches are kept until somebody does this.

        Args:
            name: Name of the latch.

        Returns:
            Whether it has ``changed`` anything: not if nobody had arrived.
        """

class RateLimits:
    """Rate limits that all clients share; `Client.limits`."""
    def get(
        self, name: str, *, revision: int = 0, serializable: bool = False, max_staleness: float = 0
    ) -> LimitInfo:
        """Read who holds or runs it, who waits in the order of service, and how past runs ended.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
    def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: float = 0,
    ) -> builtins.list[LimitInfo]:
        """List the locks that are held, the elections with a leader, the services, and so on.

        Args:
            prefix: Only names that begin with it.
            revision: As it was at this revision; 0 for now.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
    def rate(
        self,
        name: str,
        rate: int,
        *,
        per: float = 1.0,
        burst: int | None = None,
        away: str = "stop",
    ) -> Budget:
        """Make a budget that all clients share; nothing is sent yet.

        Example::

            budget = client.limits.rate("openai-tokens", 90_000, per=60)
            with budget.take(1_200) as used:
                used.actual(call_model())

        Args:
            name: Name of the limit.
            rate: How many units come back in ``per`` seconds. All programs have to say the same, or
                `LimitDiffers` is raised; `resize` changes it while they run.
            per: Seconds, up to a day.
            burst: How many units gather while nobody uses them, and can then be used at once; as
                many as ``rate`` unless given.
            away: What to do while the cluster is away: ``stop``, or go on with the last ``share``,
                that is, as fast as this process was before.

        Raises:
            InvalidRequest: There is no such rate.
        """
    def resize(
        self, name: str, rate: int, *, per: float = 1.0, burst: int | None = None
    ) -> LimitResult:
        """Change a rate while programs use it.

        From then on it does not matter what programs say. The new rate stays until the next resize.

        Args:
            name: Name of the limit; it need not be in use.
            rate: How many units come back in ``per`` seconds.
            per: Seconds, up to a day.
            burst: How many gather; as many as ``rate`` unless given.

        Raises:
            InvalidRequest: There is no such rate.
        """

class Cluster:
    """The cluster; `Client.cluster`."""
    def add_member(
        self,
        peer_urls: Sequence[str],
        *,
        name: str = "",
        learner: bool = True,
        promote_when_ready: bool = False,
    ) -> MemberChangeResult:
        """Add a member, before it is started for the first time.

        Args:
            peer_urls: Where the other members reach it, such as ``http://10.0.0.4:2380``.
            name: What people call it until it tells its own name.
            learner: Whether it gets everything without counting for quorums, until it is
                promoted. A voter counts at once, even while it is not there yet.
            promote_when_ready: Whether a learner becomes a voter by itself once it has caught
                up.

        Returns:
            The new member, and all members after the change.

        Raises:
            InvalidRequest: A URL is none.
            AlreadyExists: A member is reached there already.
            Conflict: There are too many learners, or too few of the members have come.
            Unavailable: Not all voters can be reached.
        """
    def alarms(self) -> list[Alarm]:
        """List the alarms that are raised, each with its member."""
    def blame(
        self,
        key: str | bytes = b"",
        *,
        domain: str = "",
        name: str = "",
        namespace: str = "default",
        limit: int = 0,
        before: int = 0,
    ) -> BlameResult:
        """Ask who changed a key, or what belongs to a lock, a service, a topic or an election.

        Args:
            key: The key, unless ``domain`` is given.
            domain: ``locks``, ``services``, ``topics``, ``elections``, ``discovery``, or ``auth``
                for users, roles and API keys.
            name: The name in that domain; of a user, a role or a key.
            namespace: Its namespace.
            limit: The newest so many changes; 0 for as many as one answer may hold.
            before: Only changes of revisions below this one; 0 for all.

        Returns:
            The changes that the history reaches back to, the newest first.

        Raises:
            InvalidRequest: Neither a key nor a domain is given, or both.
            PermissionDenied: The caller may not know.
        """
    def defragment(self) -> int:
        """Have the member at hand give back the disk space that its database does not use.

        Members do so by themselves, but for what the next writes will want. This one goes on
        serving meanwhile.

        Returns:
            How many bytes smaller the file of the database is.

        Raises:
            NoSpace: There is not even room for the little that this takes.
            Unavailable: A snapshot takes the place of the database.
        """
    def disarm(self, member: int = 0, alarm: str = "") -> list[Alarm]:
        """End alarms. One whose cause is still there is raised again.

        Args:
            member: Whose; 0 for all members.
            alarm: ``NOSPACE`` or ``CORRUPT``; empty for both.

        Returns:
            The alarms that were ended.

        Raises:
            InvalidRequest: There is no such alarm.
        """
    def events(self, *, after: int = 0) -> ClusterEventsResult:
        """Ask what happened in the last hour, as the member at hand saw it.

        Args:
            after: Only events with a higher id, to go on behind those of an earlier answer.

        Returns:
            The events, the oldest first, and since when the member has looked.
        """
    def findings(self) -> list[ClusterFinding]:
        """Ask what is wrong now, and what to do about it; answered without a leader, too.

        Returns:
            The worst first; nothing if all is well, as far as the member at hand knows.
        """
    def grants(
        self, domain: str, name: str, *, namespace: str = "default", limit: int = 0, before: int = 0
    ) -> GrantHistoryResult:
        """Ask who held something, for how long, and how that ended.

        Args:
            domain: ``locks``, ``semaphores``, ``elections``, ``groups``, ``jobs`` or
                ``schedules``.
            name: The name in that domain.
            namespace: Its namespace.
            limit: The newest so many grants; 0 for as many as one answer may hold.
            before: Only grants with a fencing token below this one; 0 for all.

        Returns:
            The grants that the history reaches back to, the newest first.

        Raises:
            InvalidRequest: Nobody can hold anything in that domain.
            PermissionDenied: The caller may not know.
        """
    def hash_keys(self, revision: int = 0) -> HashKeysResult:
        """Hash everything that was live at a revision, on the member at hand.

        Members that hold the same have the same hash at the same revision.

        Args:
            revision: The revision; 0 for the newest that the member has.

        Raises:
            FutureRevision: The member has not come so far.
            Compacted: The history there is gone.
        """
    @property
    def header(self) -> Header:
        """What the last frame of the member at hand said: cluster, member, term and revision."""
    def members(self) -> list[MemberInfo]:
        """List the members."""
    def metrics(self, names: Sequence[str] = (), *, after: float = 0) -> MetricHistory:
        """Ask how figures of the member at hand went in the last hour.

        Args:
            names: Which, such as ``coordinator_connections``; all that it keeps unless given.
            after: Only samples that were taken later, in seconds of Unix time.

        Raises:
            InvalidRequest: One of the names is not kept; the error tells which are.
        """
    def move_leader(self, to: int = 0) -> LeaderMoveResult:
        """Hand leadership over.

        Args:
            to: Id of the voter that is to lead; 0 for the one that is the most up to date.

        Returns:
            Who led before, and who leads now.

        Raises:
            Conflict: ``to`` is no voter.
            Unavailable: Nobody takes over, or it took too long.
        """
    def ping(self) -> float:
        """Wait for a sign of life of the member at hand; returns the seconds it took."""
    def promote_member(self, member: int) -> MemberChangeResult:
        """Make a voter of a learner.

        Args:
            member: Its id.

        Returns:
            The member, and all members after the change.

        Raises:
            NotFound: There is no such member.
            Conflict: It is no learner, or has not caught up yet.
        """
    def remove_member(self, member: int) -> MemberChangeResult:
        """Remove a member for good; it stops by itself. The leader hands leadership over first.

        Args:
            member: Its id.

        Returns:
            The member as it was, and all members after the change.

        Raises:
            NotFound: There is no such member.
            Conflict: Too few of those that are left have come.
            Unavailable: Those that are left would have no quorum at the moment.
        """
    def revision_at(self, moment: float = 0) -> RevisionAtResult:
        """Tell which revision was the newest at a moment, for reads of the past.

        Args:
            moment: Unix time in seconds; 0 for now.

        Returns:
            The revision, 0 if the history does not reach back so far; when it happened; and what
            time it is at the member at hand.
        """
    def search(self, text: str, *, namespace: str = "default", limit: int = 20) -> SearchResult:
        """Find names of services, locks, topics, sessions, keys and all else.

        Args:
            text: A part of the name, in any letter case.
            namespace: Where services, locks and so on are looked for.
            limit: How many names to give.

        Returns:
            The names that the caller may see, the best match first.

        Raises:
            InvalidRequest: There is no text.
        """
    def snapshot(
        self, target: str | os.PathLike[str] | BinaryIO, *, on_progress: Progress | None = None
    ) -> SnapshotInfo:
        """Back up everything into one file: a SQLite database that proves itself unaltered.

        It comes from the member at hand and holds every change acknowledged before the call. No
        time limit holds for it.

        Args:
            target: The file; it appears under its name once it is complete and checked, in place
                of a former one. What is a pipe, a device or /dev/stdout is written to as it comes,
                and so is an open binary file: those are right only if this returns.
            on_progress: Takes the bytes that have come and those there will be; called from a
                thread.

        Returns:
            Size, digest and revision of the backup.

        Raises:
            ConnectFailed: The member can't be reached, or the connection broke.
            ClusterMismatch: It belongs to another cluster.
            ClientError: What came is damaged.
            NoSpace: The disk of the member is full.
            Exhausted: Another backup is being made there.
            OSError: The file can't be written.
        """
    def status(self) -> ClusterStatusResult:
        """How the member at hand stands."""
    def update_member(self, member: int, peer_urls: Sequence[str]) -> MemberChangeResult:
        """Change where the other members reach a member.

        Args:
            member: Its id.
            peer_urls: All its peer URLs from now on.

        Returns:
            The member, and all members after the change.

        Raises:
            InvalidRequest: A URL is none.
            NotFound: There is no such member.
            AlreadyExists: Another member is reached there.
        """
    def waits(self, *, namespace: str = "default", limit: int = 50) -> WaitListResult:
        """Tell who waits for whom, over all locks and semaphores.

        Args:
            namespace: Where.
            limit: How many locks and semaphores to give.

        Returns:
            Locks and semaphores with their holders and the first of those who wait, the longest
            wait first.

        Raises:
            InvalidRequest: The limit is too high.
        """

class Auth:
    """Users, roles, permissions and API keys; `Client.auth`.

    Once authentication is on, all of it needs the permission ``auth:admin``, except that users may
    ask about themselves and make and revoke their own API keys.
    """
    def add_role(self, role: str) -> int:
        """Add a role, which allows nothing yet.

        Raises:
            AlreadyExists: There is one of that name.
        """
    def add_user(
        self,
        user: str,
        password: str = "",
        *,
        no_password: bool = False,
        certificate_names: Sequence[str] = (),
    ) -> int:
        """Add a user, which has no roles yet.

        Args:
            user: Its name.
            password: Its password.
            no_password: Whether it has none, and comes with a certificate or an API key only.
            certificate_names: Names in client certificates that stand for it, beside its own.

        Raises:
            AlreadyExists: There is one of that name.
            InvalidRequest: A name or the password is not acceptable.
        """
    def allow(self, role: str, action: str, namespace: str = "*", name: str = "*") -> int:
        """Let a role do something besides reading and writing keys.

        Args:
            role: The role.
            action: Such as ``lock:acquire``, or ``lock:*`` for all that begin so.
            namespace: Where; with ``*`` at its end all that begin so.
            name: The lock, service, topic or election; with ``*`` at its end likewise.

        Raises:
            NotFound: There is no such role.
            InvalidRequest: There is no such action, or ``*`` stands elsewhere.
        """
    def allow_keys(
        self,
        role: str,
        access: str,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
    ) -> int:
        r"""Let a role read or write keys. A right on the very same keys is replaced.

        Args:
            role: The role.
            access: ``read``, ``write`` or ``readwrite``.
            key: One key, or the first of a range.
            prefix: In its place: all keys that begin so; empty for all there are.
            range_end: The end of the range, which is not in it; ``b"\0"`` for no end.

        Raises:
            NotFound: There is no such role.
            InvalidRequest: The access or the keys are not acceptable.
        """
    def change_password(self, user: str, password: str) -> int:
        """Change a password. Tokens of the user count no more; its API keys do.

        Raises:
            NotFound: There is no such user.
            InvalidRequest: The password is not acceptable.
        """
    def create_key(
        self, user: str, *, role: str = "", ttl: float | None = None, label: str = ""
    ) -> ApiKeyCreateResult:
        """Make an API key that stands for a user.

        Args:
            user: Whom it stands for.
            role: The one role of the user that it is limited to; all of them unless given.
            ttl: Seconds until it is void; None for never.
            label: For people.

        Returns:
            The key; its ``secret`` is what `ApiKey` takes. Nobody can read that again.

        Raises:
            NotFound: There is no such user, or it does not have that role.
            InvalidRequest: The time or the label is not acceptable.
        """
    def delete_role(self, role: str) -> int:
        """Delete a role; whoever has it loses it.

        Raises:
            NotFound: There is none of that name.
        """
    def delete_user(self, user: str) -> int:
        """Delete a user and its API keys. What it has open ends within seconds.

        Raises:
            NotFound: There is none of that name.
            Conflict: It is ``root``, and authentication is on.
        """
    def disable(self) -> int:
        """Turn authentication off: everybody may do everything again."""
    def disallow(self, role: str, action: str, namespace: str = "*", name: str = "*") -> int:
        """Take exactly this right from a role; see `allow`.

        Raises:
            NotFound: There is no such role.
            Conflict: It has no right of exactly these words.
        """
    def disallow_keys(
        self,
        role: str,
        key: Bytes | None = None,
        *,
        prefix: Bytes | None = None,
        range_end: Bytes | None = None,
    ) -> int:
        """Take the right on exactly these keys from a role; see `allow_keys`.

        Raises:
            NotFound: There is no such role.
            Conflict: It has no right on exactly these keys.
        """
    def enable(self) -> int:
        """Turn authentication on: deny by default from now on.

        Raises:
            Conflict: The user ``root`` is missing, does not have the role ``root``, or could not
                log in.
        """
    def grant_role(self, user: str, role: str) -> int:
        """Give a user a role; nothing happens if it has it.

        Raises:
            NotFound: There is no such user, or no such role.
        """
    def init(self, password: str) -> int:
        """Create the user and the role ``root`` and turn authentication on, in one step.

        Args:
            password: Of the user ``root``; a new one if there is one already.

        Returns:
            The revision of users and roles.

        Raises:
            Conflict: Authentication is on already.
            InvalidRequest: The password is empty or too long.
        """
    def keys(self, user: str = "") -> list[ApiKeyInfo]:
        """List the API keys of a user, or of all users; their secrets are known to nobody."""
    def revoke_key(self, key: int) -> int:
        """Make an API key void at once.

        Args:
            key: Its id.

        Raises:
            NotFound: There is none of that id.
        """
    def revoke_role(self, user: str, role: str) -> int:
        """Take a role from a user. What it has open and may not have ends within seconds.

        Raises:
            NotFound: There is no such user.
            Conflict: It does not have the role, or is ``root`` while authentication is on.
        """
    def role(self, role: str) -> RoleInfo:
        """Read a role and what it allows.

        Raises:
            NotFound: There is none of that name.
        """
    def roles(self) -> list[str]:
        """List the names of the roles, sorted."""
    def set_certificate_names(self, user: str, names: Sequence[str]) -> int:
        """Set the names in client certificates that stand for a user, beside its own.

        Raises:
            NotFound: There is no such user.
        """
    def status(self) -> AuthStatusResult:
        """Tell whether authentication is on, and the revision of users and roles."""
    def token(self) -> str:
        """Give the bearer token or API key that this client goes by, for requests over HTTP.

        `whoami` tells when it expires.

        Raises:
            Conflict: It goes by none: it has no credential, or authentication is off.
        """
    def user(self, user: str) -> UserInfo:
        """Read a user.

        Raises:
            NotFound: There is none of that name.
        """
    def users(self) -> list[str]:
        """List the names of the users, sorted."""
    def whoami(self) -> Identity:
        """Tell whom the cluster takes this client for; a user without a name is nobody."""

class Client:
    """A client for ordinary threads; any number of them may share it.

    Example::

        with Client("http://127.0.0.1:2379") as client:
            client.kv.put("greeting", "hello")

    Arguments and attributes are those of `coordinator_sdk.Client`. It connects at its first call,
    if nobody has done so before. It works in forked children too: each has a connection of its own,
    and none of the locks and sessions of its parent.
    """

    kv: KV
    """Keys: put, get, range, delete, transactions, watches."""
    leases: Leases
    """Leases, whose keys are deleted unless the lease is renewed."""
    sessions: Sessions
    """Sessions, to which locks, leaderships and registrations are attached."""
    services: Services
    """Register, discover and follow instances of services."""
    locks: Locks
    """Exclusive, fair, fenced locks; permits of semaphores."""
    semaphores: Semaphores
    """Inspect and resize semaphores."""
    consumers: Consumers
    """Consumer groups, which share the messages of topics, and their dead letters."""
    elections: Elections
    """Elect one leader among many candidates."""
    topics: Topics
    """Durable publish and subscribe."""
    config: Configuration
    """Typed configuration documents that can change while programs run."""
    discovery: Discovery
    """Tokens by which the members of a new cluster find each other."""
    limits: RateLimits
    """Rate limits shared by all clients."""
    schedules: Schedules
    """Functions that one process of the fleet runs at each planned time."""
    jobs: Jobs
    """Work that only one of many processes does, once."""
    groups: Groups
    """Members with ranks, which wait for each other at barriers; latches."""
    latches: Latches
    """Inspect latches and their arrivals."""
    cluster: Cluster
    """Members and their state."""
    auth: Auth
    """Users, roles, permissions and API keys."""
    def __enter__(self) -> Self: ...
    def __exit__(self, *exc: object) -> None: ...
    def __init__(
        self,
        *endpoints: str,
        tls: TLS | None = None,
        auth: Credential | None = None,
        connect_timeout: float = 5.0,
        timeout: float | None = 30.0,
        namespace: str = "default",
        retry: RetryPolicy | None = None,
        on_event: Callable[[ClientEvent], object] | None = None,
        telemetry: Sequence[Telemetry] = (),
    ) -> None:
        """Create a client; nothing is sent yet.

        Args:
            endpoints: URLs of members, such as ``http://127.0.0.1:2379`` or ``https://db1:2379``,
                tried in this order. Defaults to the comma-separated ``COORDINATOR_ENDPOINTS``, then
                to ``http://127.0.0.1:2379``.
            tls: Trusted authorities and client certificate for ``https`` endpoints. Defaults to the
                files named by ``COORDINATOR_CACERT``, ``COORDINATOR_CERT`` and ``COORDINATOR_KEY``,
                then to the system's trust store.
            auth: The client's credential. Defaults to ``COORDINATOR_API_KEY``,
                ``COORDINATOR_TOKEN``, or ``COORDINATOR_USER`` with ``COORDINATOR_PASSWORD``;
                without any of them the client is anonymous.
            connect_timeout: Seconds that `connect` may take. With 0 it returns at once, even if the
                cluster is unreachable: the client connects in the background, and calls wait for
                it.
            timeout: Seconds after which a call fails, including all its retries; None for no limit.
            namespace: The namespace of services, locks, elections, jobs and topics.
            retry: The retry policy; by default one whose deadline is ``timeout``.
            on_event: Called with each `ClientEvent`, such as a disconnect or a lost session. An
                ordinary function runs in its own thread, an asynchronous one in the client's event
                loop.
            telemetry: Collectors of traces and metrics; see `coordinator_sdk.telemetry`.

        Raises:
            InvalidRequest: An endpoint, a number or a credential is invalid.
        """
    @property
    def age(self) -> float:
        """How stale ``serializable`` reads from the current member may be, in seconds.

        This is how long the member has been without a leader. It is 0 while the member has one, and
        lags only by the replication delay.
        """
    def cache(
        self,
        *prefixes: Bytes,
        services: Sequence[str] = (),
        disk: str | os.PathLike[str] | None = None,
    ) -> Cache:
        """Keep a local copy of keys and services, which is read.

        Example::

            with client.cache("config/", services=["payments"]) as near:
                limit = near.get("config/limit", max_age=5)
                instances = near.instances("payments")

        Args:
            prefixes: Copy all keys that start with one of these.
            services: Copy the instances of these services.
            disk: A folder in which to store the copy too, so that a process can start while the
                cluster is unreachable. Processes may share the folder.

        Returns:
            The copy, for ``with``.

        Raises:
            InvalidRequest: An argument is invalid.
        """
    def close(self) -> None:
        """End the client's sessions, connections and thread; takes a second at most."""
    @property
    def closed(self) -> bool:
        """Whether the client has been closed."""
    def connect(self) -> Self:
        """Connect; does nothing if that has happened already."""
    @property
    def connected(self) -> bool:
        """Whether the client is connected right now."""
    @property
    def endpoint(self) -> str:
        """URL of the endpoint in use, or tried last."""
    @property
    def leaderless(self) -> Leaderless | None:
        """Details if no member that this client reaches has a leader; otherwise None.

        Reads with ``serializable=True`` are still answered.
        """
    @property
    def namespace(self) -> str:
        """The namespace of services, locks, elections, jobs and topics."""
    @property
    def revision(self) -> int:
        """The highest revision that this client has seen."""
