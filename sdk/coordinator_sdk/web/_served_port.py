"""A port as a service instance: registered once it is open, drained before it closes."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import platform
from datetime import timedelta
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, Self

from msgspec.structs import replace

from .._base.arguments import Duration, check_ttl
from .._base.health import CHECK_EVERY, CHECK_FAILURES, CHECK_SUCCESSES, health_check
from .._connection.calls import log_crash
from .._parts.backoff import Backoff, doubling
from ..errors import CoordinatorError, InvalidRequest, PermissionDenied
from ..protocol.services import CRITICAL, DRAINING, PASSING, Instance, ServiceResult
from ..reaching import connect
from ..services._registration import LOST, REPLACED, Registration, register_request
from ..sessions import DEFAULT_TTL
from ._own_ports import is_under_test, listening_addresses

if TYPE_CHECKING:
    import socket
    from collections.abc import Iterable, Mapping, Sequence

    from .._base.health import Check
    from .._connection.endpoints import Endpoint
    from ..client import Client

POLL_SECONDS = 0.05
POLL_SECONDS_MAX = 0.25
_WATCH_SECONDS = 1.0
"""The interval at which a registered port is checked."""
_LOCAL_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_PORT = "port"
CLOSED_SECONDS = 30.0
"""How long a port may stay closed before a warning is logged."""
_LIFESPAN_SECONDS = 2.0
"""The same for an application, whose server opens the port right after the lifespan starts."""
CONNECT_SECONDS = 1.0
LEAVE_SECONDS = 0.5
REGISTERING_SECONDS = 1.0
"""How long shutdown waits for a registration that is in flight."""
STANDBY = "standby"
LOOPBACK = "127.0.0.1"

_log = logging.getLogger("coordinator_sdk")


class SharedRegistration(Registration):
    """The single registration of all processes that serve a port.

    The process that registered last owns it. The others stand by, and register the port again if
    that process goes away.
    """

    state: str

    _serves_port = True
    _is_leaving = False
    _duplicate_session = 0
    """The session of an instance with the same id at another port, once that was reported."""

    async def leave(self) -> None:
        """Drain for good: neither a health check nor the exit of another process undoes it."""
        self._is_leaving = True
        self._body.status = DRAINING  # in case it has to register again
        await self.drain()

    async def set_status(self, status: str, reason: str = "") -> ServiceResult:
        """Set the status, unless the process is leaving."""
        if self._is_leaving and status != DRAINING:
            return ServiceResult(self.revision, changed=False)
        return await super().set_status(status, reason)

    async def deregister(self) -> None:
        """Remove the instance, unless another process owns the registration."""
        if self.state == STANDBY:
            self._sessions_tried = {}
        await super().deregister()

    async def _describe(self, fields: dict[str, Any]) -> None:
        """Change fields of the registration, unless the cluster finds them invalid."""
        before = {name: getattr(self._body, name) for name in fields}
        self._body = replace(self._body, **fields)
        try:
            await self.update()
        except InvalidRequest:
            self._body = replace(self._body, **before)
            raise

    def _set_gone(self, state: str, reason: str) -> None:
        if state != REPLACED:
            super()._set_gone(state, reason)
            return
        self.state = STANDBY
        if self._stream is None:
            self._open_watch()

    def _on_instance_change(self, revision: int, instance: Instance | None) -> None:
        if instance is not None and revision >= self.revision and not self._is_leaving:
            self._warn_of_duplicate_id(instance)
        if self.state != STANDBY:
            super()._on_instance_change(revision, instance)
        elif instance is None and not self._is_leaving:
            self.state = LOST
            self._reregister_task = self._link.loop.create_task(
                self._register_again(), name="stand-in"
            )
            self._reregister_task.add_done_callback(log_crash)

    def _warn_of_duplicate_id(self, instance: Instance) -> None:
        """Warn if another port has registered the same id: only one of them is listed."""
        body, session = self._body, instance.session
        address_and_port = instance.address, instance.port
        if address_and_port == (body.address, body.port) or session == self._duplicate_session:
            return
        self._duplicate_session = session
        reason = f"{instance.address}:{instance.port} has registered the same id"
        self._report(
            "registration_gone",
            f"{self._label} at {body.address}:{body.port} is no longer listed: {reason}. Each "
            "port needs its own `instance`",
            reason=reason,
        )


class ServedPort:
    """Registers a port as an instance of a service for the duration of an ``async with``.

    Example::

        async with Client() as client, ServedPort(client, "orders", 8001) as served:
            await serve_until(stop)
            await served.drain(3)

    The port is registered in the background as soon as it accepts connections, however long the
    server or the cluster take. While the port refuses connections, the instance is ``critical``.
    Several processes that serve one port share one registration.

    Attributes:
        registration: The registration, to set its status; None until registered.
    """

    def __init__(
        self,
        client: Client,
        service: str,
        port: int,
        *,
        address: str = "",
        instance: str = "",
        ttl: Duration = DEFAULT_TTL,
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        zone: str = "",
        version: str = "",
        weight: int = 1,
        check: Check | None = None,
        every: Duration = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
        successes: int = CHECK_SUCCESSES,
    ) -> None:
        """Prepare a registration.

        Args:
            client: The client to use; it may still be without a connection.
            service: Name of the service.
            port: The port at which others reach it.
            address: The address at which others reach it; by default the one from which this host
                reaches the cluster.
            instance: Its id; by default made of address, port and host name.
            ttl: Seconds after which the cluster removes it if its process has died.
            tags: Labels to find it by.
            metadata: Further information, as pairs of strings.
            zone: The zone in which it runs.
            version: The version of its software.
            weight: Its share of traffic relative to others.
            check: A health check; see `Services.register`.
            every: Seconds between checks.
            failures: Consecutive failed checks after which the instance is ``critical``.
            successes: Consecutive passed checks after which it gets traffic again.

        Raises:
            InvalidRequest: An argument is invalid.
        """
        check_port(port)
        ttl = check_ttl(ttl)
        self.registration: SharedRegistration | None = None
        self._client = client
        self._ttl = ttl
        self._health = health_check(check, every, failures, successes)
        self._task: asyncio.Task[None] | None = None
        self._watch_task: asyncio.Task[None] | None = None
        self._failures: dict[str, str] = {}
        """Why the port, or the application behind it, fails; empty while it passes."""
        self._description: dict[str, Any] | None = None
        """Changed fields that the cluster does not have yet."""
        self._changed = asyncio.Event()
        self._is_registering = False
        namespace = client.namespace
        self._body = register_request(
            namespace, service, instance, address, port, tags, metadata, zone, version, weight
        )

    async def drain(self, seconds: Duration) -> None:
        """Stop getting new traffic, and give clients time to notice.

        Returns at once if the port was never registered. If the cluster does not answer, it gives
        up after ``seconds``.

        Args:
            seconds: How long to keep serving after the instance is marked as draining; 0 does
                nothing.
        """
        if isinstance(seconds, timedelta):
            seconds = seconds.total_seconds()
        if self._task is not None:
            if self._is_registering and seconds:
                # Cancelling it half-way would also remove the other processes' registration.
                await asyncio.wait([self._task], timeout=min(seconds, REGISTERING_SECONDS))
            self._task.cancel()
        if self.registration is None or not seconds:
            return
        try:
            async with asyncio.timeout(seconds):
                await self.registration.leave()
        except (TimeoutError, CoordinatorError) as error:
            _log.warning(
                "%s is stopping without being drained: %s", self, str(error) or "no answer"
            )
            return
        await asyncio.sleep(seconds)

    def _set_failure(self, name: str, reason: str) -> None:
        """Record why a further check of the instance fails; an empty reason means it passes."""
        self._failures[name] = reason
        self._changed.set()

    def _describe(self, **fields: Any) -> None:
        """Change the tags, metadata, zone, version or weight, before or after registering."""
        for name, value in fields.items() if self.registration is None else ():
            setattr(self._body, name, value)
        self._description = fields  # A registration in flight may have missed them.
        self._changed.set()

    async def _watch(self, registration: SharedRegistration) -> None:
        """Keep the registration up to date with the port, until the process leaves."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_WATCH_SECONDS):
                    await self._changed.wait()
            self._changed.clear()
            if registration.state != STANDBY or self._failures.get(_PORT):
                await self._check_port()
            if registration._is_leaving or self._client.closed:
                return
            await self._report_failures(registration)
            await self._send_description(registration)

    async def _check_port(self) -> None:
        port = self._body.port
        accepts = await is_open(self._body.address, port)
        if accepts is None:  # A busy process is not a closed port; that is for a health check.
            return
        if not accepts and not self._failures.get(_PORT):
            _log.warning("%s no longer receives traffic: its port has closed", self)
        self._failures[_PORT] = "" if accepts else f"port {port} accepts no connections"

    async def _report_failures(self, registration: SharedRegistration) -> None:
        # Failures come first, so that the instance never passes between two reports.
        for name, reason in sorted(self._failures.items(), key=lambda item: not item[1]):
            await registration._report_check(name, CRITICAL if reason else PASSING, reason)

    async def _send_description(self, registration: SharedRegistration) -> None:
        fields = self._description
        if fields is None:
            return
        try:
            await registration._describe(fields)
        except (InvalidRequest, PermissionDenied) as error:
            _log.error("the registration of %s could not be updated: %s", self, error)
        except CoordinatorError:
            return  # The next round tries again.
        if self._description is fields:
            self._description = None

    async def _register(self) -> None:
        """Register the port once it is open, retrying until the cluster answers."""
        backoff = Backoff(self._client._link.policy)
        while self.registration is None:
            try:
                await self._find_address()
                await self._wait_until_open()
                link, sessions = self._client._link, self._client.sessions
                self._is_registering = True
                new = SharedRegistration(link, sessions, self._body, self._ttl, self._health)
                await self._report_failures(new)
                self.registration = await new
            except InvalidRequest as error:
                _log.error("%s is not registered: %s", self, error)
                return
            except CoordinatorError as error:
                if not backoff.failures:
                    _log.warning("%s is not registered yet: %s", self, error)
                self._is_registering = False
                await backoff.sleep()
        self._watch_task = asyncio.create_task(self._watch(self.registration), name="watch-port")
        self._watch_task.add_done_callback(log_crash)
        _log.info("%s is registered", self)

    async def _find_address(self) -> None:
        body = self._body
        if not body.address:
            link = self._client._link
            await self._client.sessions.shared(self._ttl)  # waits for a connection
            while not link.own_address:  # noqa: ASYNC110 - the connection has just broken again
                await asyncio.sleep(POLL_SECONDS_MAX)
            body.address = await own_address(link.own_address, link.endpoints)
        if not body.instance:
            body.instance = f"{body.address}:{body.port}@{platform.node()}"

    async def _wait_until_open(self) -> None:
        loop, backoff = asyncio.get_running_loop(), doubling(POLL_SECONDS, POLL_SECONDS_MAX)
        warns_at = loop.time() + self._startup_seconds()
        while not await is_open(self._body.address, self._body.port):
            if loop.time() >= warns_at:
                warns_at = float("inf")
                _log.warning(
                    "%s is not registered: it accepts no connections; %s", self, self._advice()
                )
            await backoff.sleep()

    def _startup_seconds(self) -> float:
        return CLOSED_SECONDS

    def _advice(self) -> str:
        return "check that the server is running and listens on this address and port"

    async def __aenter__(self) -> Self:
        self._task = asyncio.create_task(self._register(), name="register-port")
        return self

    async def __aexit__(self, *exc: object) -> None:
        if tasks := [task for task in (self._task, self._watch_task) if task is not None]:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        if self.registration is not None:
            with contextlib.suppress(TimeoutError, CoordinatorError):
                async with asyncio.timeout(LEAVE_SECONDS):
                    await self.registration.deregister()

    def __str__(self) -> str:
        return f"{self._body.service} at {self._body.address or '?'}:{self._body.port}"


class ApplicationPort(ServedPort):
    """The port of an application that runs in this process.

    In production, a proxy or a container runtime may own the advertised port. In a test, another
    process on that port is typically the development server, which must not receive test traffic.
    """

    async def __aenter__(self) -> Self:
        self._is_under_test = is_under_test()
        return await super().__aenter__()

    async def _wait_until_open(self) -> None:
        backoff = doubling(POLL_SECONDS, POLL_SECONDS_MAX)
        while self._is_under_test and not self._owns_port():
            await backoff.sleep()
        await super()._wait_until_open()

    def _owns_port(self) -> bool:
        return any(port == self._body.port for _, port in listening_addresses() or ())

    def _startup_seconds(self) -> float:
        return _LIFESPAN_SECONDS

    def _advice(self) -> str:
        addresses = listening_addresses()
        if not addresses:
            return super()._advice()
        listed = ", ".join(f"{host} port {port}" for host, port in addresses)
        if self._owns_port():
            return f"this process listens on {listed}: bind the server to 0.0.0.0, or set address="
        return f"this process listens on {listed}: pass the server's port as port="


def check_port(port: Any) -> None:
    """Validate a port number.

    Raises:
        InvalidRequest: It is not from 1 to 65535.
    """
    if isinstance(port, bool) or not isinstance(port, int) or not 0 < port < 65_536:
        raise InvalidRequest(
            f"port: must be an integer from 1 to 65535, got {port!r}", field="port"
        )


async def own_address(local_address: str, members: Iterable[Endpoint]) -> str:
    """Return the address at which others can reach this host.

    Args:
        local_address: The local address of the client's socket. If the member runs on this host
            too, that is the loopback address, which others can't use.
        members: The endpoints of all members, to find a route to; nothing is sent to them.
    """
    loop = asyncio.get_running_loop()
    address = normalize_address(local_address)
    for member in members:
        if address != LOOPBACK:
            break
        with contextlib.suppress(OSError):
            remote = (member.host, member.port)
            transport, _ = await loop.create_datagram_endpoint(
                asyncio.DatagramProtocol, None, remote
            )
            address = normalize_address(transport.get_extra_info("sockname")[0])
            transport.close()
    return address


def normalize_address(address: str) -> str:
    """Normalize an address: as IPv4 if it is loopback or IPv4-mapped."""
    parsed = ip_address(address)
    if parsed.is_loopback:
        return LOOPBACK
    return str(getattr(parsed, "ipv4_mapped", None) or parsed)


async def is_open(address: str, port: int) -> bool | None:
    """Whether a port accepts connections; None after a timeout, or without a free socket."""
    try:
        async with asyncio.timeout(CONNECT_SECONDS):
            with await connect(address, port) as connection:
                # A socket may connect to itself on a closed local port.
                return bool(connection.getsockname()[:2] != _peer_of(connection))
    except OSError as error:
        return None if isinstance(error, TimeoutError) or error.errno in _LOCAL_ERRORS else False


def _peer_of(connection: socket.socket) -> object:
    """Return the peer's address and port; None if it has already reset the connection."""
    with contextlib.suppress(OSError):
        return connection.getpeername()[:2]
    return None
