"""One registered instance, from its first registration to its end."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Any, Self

from .._base.unused_warnings import WarnsIfUnused
from .._connection.client_stream import ClientStream
from .._parts.release_retry import send_release
from ..errors import (
    ClientClosed,
    CoordinatorError,
    InvalidRequest,
    NotApplied,
    NotFound,
    NotHeld,
    SessionNotFound,
    UpgradeNeeded,
)
from ..protocol.services import (
    CRITICAL,
    DRAINING,
    MAINTENANCE,
    ONE_INSTANCE,
    PASSING,
    PROBING,
    WARNING,
    Instance,
    ServiceDeregister,
    ServiceRegister,
    ServiceRegisterResult,
    ServiceResult,
    ServiceSetStatus,
    ServiceSnapshot,
    ServiceWatch,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from msgspec import Raw

    from .._base.health import HealthCheck
    from .._connection.connection import ClusterConnection
    from .._connection.events import EventKind
    from ..protocol.requests import BaseRequest
    from ..sessions import Session, Sessions

NEW, REGISTERED, LOST, DEREGISTERED = "new", "registered", "lost", "deregistered"
REPLACED, REMOVED = "replaced", "removed"

WATCH_AFTER_SECONDS = 0.05
"""How long an instance must be registered before the client watches it for removal."""

WATCHED_MAX = 1000
"""How many registrations one client watches; the others learn that they were replaced with their
next call."""

_HEALTHY = (PASSING, WARNING)


def check_service(service: Any) -> None:
    """Raise `InvalidRequest` unless ``service`` is a name."""
    if not service or not isinstance(service, str):
        raise InvalidRequest(f"service: expected a name, got {service!r}", field="service")


class Registration(WarnsIfUnused):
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

    _may_be_kept = False

    def __init__(
        self,
        link: ClusterConnection,
        sessions: Sessions,
        body: ServiceRegister,
        ttl: float,
        check: HealthCheck | None = None,
    ) -> None:
        self.state: str = NEW
        self.gone: asyncio.Event = asyncio.Event()
        self.reason_gone: str = ""
        self.revision: int = 0
        self.registrations: int = 0
        self._link = link
        self._sessions = sessions
        self._body = body
        self._ttl = ttl
        self._status_reason = ""
        self._status_sent = body.status
        self._session: Session | None = None
        self._sessions_tried: dict[int, None] = {}
        self._reregister_task: asyncio.Task[None] | None = None
        self._removal_task: asyncio.Task[None] | None = None
        self._stream: _InstanceStream | None = None
        self._health = check
        self._check_failure = ""
        """Why its health check fails; empty while it passes."""
        self._healthy_status = body.status
        """The status to restore once its health check passes again."""
        self._listed_status = body.status
        """The status in the cluster, as far as it is known."""
        self._listed_revision = 0

    @property
    def service(self) -> str:
        """Name of the service."""
        return self._body.service

    @property
    def instance(self) -> str:
        """Id of the instance; empty until it is registered, unless it was given."""
        return self._body.instance

    @property
    def status(self) -> str:
        """The status last set."""
        return self._body.status

    @property
    def session(self) -> Session | None:
        """The session that it is attached to."""
        return self._session

    @property
    def _title(self) -> str:
        return f"registration {self._label}"

    @property
    def _label(self) -> str:
        return f"{self.service}/{self.instance}"

    def _report(self, kind: EventKind, message: str, **facts: str) -> None:
        self._link.journal.report(
            kind, message, service=self.service, instance=self.instance, **facts
        )

    # ------------------------------------------------------------- status

    async def set_status(self, status: str, reason: str = "") -> ServiceResult:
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
        if self.state in (NEW, DEREGISTERED, REMOVED) or self._session is None:
            raise NotFound(
                f"instance {self.instance!r} of service {self.service!r} is not registered",
                service=self.service,
                instance=self.instance,
            )
        if self.state == REGISTERED:
            session = self._session.id
            try:
                result = await self._link.call(
                    ServiceSetStatus(*self._instance_key, status, reason, session)
                )
            except NotHeld as error:
                if self.state == REGISTERED and self._session.id == session:
                    self._set_gone(REPLACED, str(error))
            except NotFound:
                if self.state == REGISTERED:
                    raise
            else:
                self._body.status, self._status_reason = status, reason
                # No change while in maintenance means that an operator keeps the instance there.
                if result.changed or self._listed_status != MAINTENANCE:
                    self._listed_status, self._listed_revision = status, result.revision
                return result
        if self.state == LOST:
            self._body.status, self._status_reason = status, reason
            self._listed_status = status
        return ServiceResult(self.revision, changed=False)

    @property
    def _instance_key(self) -> tuple[str, str, str]:
        return self._body.namespace, self._body.service, self._body.instance

    async def drain(self) -> ServiceResult:
        """Stop getting new traffic, before shutting down."""
        return await self.set_status(DRAINING)

    async def maintenance(self, reason: str) -> ServiceResult:
        """Take the instance out of traffic, with a reason."""
        return await self.set_status(MAINTENANCE, reason)

    async def passing(self) -> ServiceResult:
        """Mark the instance as ready for traffic."""
        return await self.set_status(PASSING)

    # ------------------------------------------------------------- health

    async def _on_check_result(self, reason: str) -> None:
        """Apply the result of a health check: why it failed, or an empty string if it passed.

        A status that somebody has set to stop traffic is left alone.
        """
        if self._link.closed:
            self._stop_checking()
            return
        takes_traffic = self._listed_status in _HEALTHY
        if reason and takes_traffic:
            self._healthy_status = self._listed_status
            if not self._check_failure:
                self._report_failing(reason)
            self._check_failure = reason
            with contextlib.suppress(CoordinatorError):  # The next check tries again.
                await self.set_status(CRITICAL, reason)
        elif self._check_failure and not reason:
            if self._listed_status == CRITICAL:
                try:
                    await self.set_status(self._healthy_status)
                except CoordinatorError:
                    return
            self._check_failure = ""
            self._report("check_passed", f"the health check of {self._label} passes again")

    def _report_failing(self, reason: str) -> None:
        text = f"the health check of {self._label} fails: {reason}"
        self._report("check_failed", text, reason=reason)

    def _stop_checking(self) -> None:
        if self._health is not None:
            self._health.stop()

    # ------------------------------------------------------------- deregistering

    async def deregister(self) -> None:
        """Remove the instance; does nothing if it is gone or belongs to another process."""
        if self.state in (DEREGISTERED, REPLACED, REMOVED):
            return
        self.state = DEREGISTERED
        self._stop_checking()
        self._close_watch()
        if self._reregister_task is not None:
            self._reregister_task.cancel()
        session = self._session
        if session is not None:
            session.detach(self)
        if not self._sessions_tried or self._link.closed:
            return
        *former, last = self._removals()
        for body in former:  # only if it was in the middle of registering again
            self._link.send_and_forget(body)
        with contextlib.suppress(NotFound, NotHeld):
            await send_release(self._link, last, lambda: not self._link.closed)

    def _removals(self) -> list[ServiceDeregister]:
        """Return a deregistration for each session that the instance may be attached to."""
        return [ServiceDeregister(*self._instance_key, session) for session in self._sessions_tried]

    def _set_gone(self, state: str, reason: str) -> None:
        """Notify the program that somebody else has ended the registration."""
        self.state, self.reason_gone = state, reason
        self._stop_checking()
        self._close_watch()
        if self._session is not None:
            self._session.detach(self)
        self.gone.set()
        text = f"{self._label} is not registered any more: {reason}"
        self._report("registration_gone", text, reason=reason)

    # ------------------------------------------------------------- registering

    def session_lost(self, reason: str) -> asyncio.Future[Any] | None:
        """Register again after the session was lost; return the task that does so."""
        if self._link.closing or self._link.closed:
            self._stop_checking()
        if self.state != REGISTERED or self._link.closing:
            return None
        self.state = LOST
        self._reregister_task = self._link.loop.create_task(
            self._register_again(), name="register-again"
        )
        return self._reregister_task

    async def _register_again(self) -> None:
        attempt = 0
        while self.state == LOST:
            try:
                await self._register()
            except ClientClosed:
                return
            except NotHeld as error:
                if self.state == LOST:
                    self._set_gone(REPLACED, str(error))
            except CoordinatorError:
                attempt += 1
                await asyncio.sleep(self._link.policy.pause(attempt, random.random))
            else:
                if self.state == REGISTERED:
                    self._report("registered_again", f"{self._label} is registered again")

    async def _register(self) -> None:
        if not self._body.instance:  # chosen here, so that an unanswered registration can be undone
            self._body.instance = f"{random.getrandbits(64):016x}"
        if self._check_failure and self._body.status in _HEALTHY:
            self._body.status, self._status_reason = CRITICAL, self._check_failure
        session = await self._sessions.shared(self._ttl)
        self._body.session = session.id
        self._sessions_tried[session.id] = None
        try:
            result = await self._send_register()
        except SessionNotFound as error:
            session._end(str(error))
            await self._register()
            return
        if self.state == DEREGISTERED:
            return
        self._session = session
        self._sessions_tried = {session.id: None}
        self.revision = self._listed_revision = result.revision
        self._listed_status = self._status_sent
        self.registrations += 1
        self.state = REGISTERED
        if not session.alive:
            self.session_lost(session.reason)
            return
        session.attach(self)
        self._link.loop.call_later(WATCH_AFTER_SECONDS, self._watch_if_current, session)
        if self._status_reason or self._body.status != self._status_sent:
            await self.set_status(self._body.status, self._status_reason)

    async def _send_register(self) -> ServiceRegisterResult:
        """Register, unless another process has taken over the id meanwhile."""
        hello = self._link.hello
        if self._body.probe and hello is not None and PROBING not in hello.features:
            raise UpgradeNeeded(  # It would ignore the probe.
                f"member {hello.member_name} has to be upgraded to probe {self.service}",
                members=[hello.member_name],
            )
        self._body.renews = 0 if self._session is None else self._session.id
        while True:
            self._status_sent = self._body.status
            try:
                return await self._link.call(self._body)
            except NotHeld as error:
                holder = int(error.details.get("session", "0"), 16)
                if holder not in self._sessions_tried or holder == self._body.renews:
                    raise
                self._body.renews = holder  # an earlier attempt that got no answer

    async def _start(self) -> Self:
        self._creation_site = None
        if self.state == NEW:
            try:
                if self._health is not None:
                    self._check_failure = await self._health.run()
                await self._register()
            except BaseException as error:
                self._stop_checking()
                if not isinstance(error, NotApplied):  # it may have been registered
                    for body in self._removals():
                        self._link.send_and_forget(body)
                    self._sessions_tried.clear()
                raise
            if self._health is not None:
                if self._check_failure:
                    self._report_failing(self._check_failure)
                self._health.start(self._on_check_result)
        return self

    # ------------------------------------------------------------- replacement and removal

    def _watch_if_current(self, session: Session) -> None:
        """Watch for somebody else ending the registration, if it is still on this session."""
        if self.state == REGISTERED and session is self._session and not self._link.closed:
            self._open_watch()

    def _open_watch(self) -> None:
        self._close_watch()
        if self._sessions.followed < WATCHED_MAX:
            self._sessions.followed += 1
            self._stream = _InstanceStream(self._link, self._instance_key, self._on_instance_change)
            self._link.open(self._stream, float("inf"))

    def _close_watch(self) -> None:
        if self._stream is not None:
            self._link.close_stream(self._stream)
            self._stream = None
            self._sessions.followed -= 1

    def _on_instance_change(self, revision: int, instance: Instance | None) -> None:
        session = self._session
        if self.state != REGISTERED or session is None or revision < self.revision:
            return
        if instance is None:
            if self._removal_task is None or self._removal_task.done():
                self._removal_task = self._link.loop.create_task(self._check_removal(session))
        elif instance.session not in self._sessions_tried:
            self._set_gone(REPLACED, "another process has registered the same id")
        elif revision >= self._listed_revision:
            self._listed_status, self._listed_revision = instance.status, revision

    async def _check_removal(self, session: Session) -> None:
        """Find out whether the instance ended with its session, or was removed."""
        try:
            await self._sessions.get(session.id)
        except SessionNotFound as error:
            session._end(str(error))
        except CoordinatorError:
            return
        else:
            if self.state == REGISTERED and session is self._session:
                self._set_gone(REMOVED, "somebody has removed it")

    def __await__(self) -> Generator[Any, None, Self]:
        return self._start().__await__()

    async def __aenter__(self) -> Self:
        return await self._start()

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        try:
            await self.deregister()
        except CoordinatorError:
            if error is None:
                raise

    def _unused_warning(self) -> str:
        what = f"service {self.service!r} was never registered"
        return f"{what}: use register() in `async with`, or await it"

    def __repr__(self) -> str:
        return f"<Registration {self.service}/{self.instance or '?'} {self.state} {self.status}>"


class _InstanceStream(ClientStream[None]):
    """A watch of one instance; it stays empty on a member that does not support that."""

    def __init__(
        self,
        link: ClusterConnection,
        instance_key: tuple[str, str, str],
        on_change: Callable[[int, Instance | None], None],
    ) -> None:
        super().__init__()
        self._link = link
        self._is_supported = False
        self._instance_key = instance_key
        self._on_change = on_change

    def request(self) -> BaseRequest[Any]:
        namespace, service, instance = self._instance_key
        hello = self._link.hello
        self._is_supported = hello is not None and ONE_INSTANCE in hello.features
        if not self._is_supported:
            # An older member ignores `instance`, and would send every change of the service to each
            # of its instances. Nothing has this name, so the stream stays empty.
            service = f"{service}/{instance}"
        return ServiceWatch(namespace, service, instance=instance)

    def deliver(self, raw: Raw) -> None:
        item = ServiceWatch.decode_item(raw)
        if self._is_supported:
            instances = item.instances if isinstance(item, ServiceSnapshot) else item.changed
            self._on_change(item.revision, instances[0] if instances else None)
