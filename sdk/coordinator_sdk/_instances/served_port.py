"""A port as an instance of a service: listed once it is open, drained before it closes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import platform
import random
from ipaddress import ip_address
from typing import TYPE_CHECKING, Any, Self

from .._arguments import check_ttl, facts, texts
from ..errors import CoordinatorError, InvalidRequest
from ..protocol.services import DRAINING, Instance, ServiceRegister, ServiceResult
from ..sessions import DEFAULT_TTL
from .health import CHECK_EVERY, CHECK_FAILURES, health_check
from .registration import LOST, REPLACED, Registration

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from .._connection.endpoints import Endpoint
    from ..client import Client
    from .health import Check

LOOK_SECONDS = 0.05
LOOK_SECONDS_MAX = 0.25
CLOSED_SECONDS = 30.0
"""How long a port may stay closed before that is worth a warning."""
CONNECT_SECONDS = 1.0
LEAVE_SECONDS = 0.5
PLACING_SECONDS = 1.0
"""How long a registration that is on its way may still take when the server is to end."""
STANDBY = "standby"
LOOPBACK = "127.0.0.1"

_log = logging.getLogger("coordinator_sdk")


class SharedRegistration(Registration):
    """The one registration of all processes that serve a port.

    The process that registered last speaks for it. The others stand by, and the first of them
    registers the port again should that process go.
    """

    state: str

    _is_leaving = False
    _session_elsewhere = 0
    """Of the instance that has the same id at another port, once that is told."""

    async def leave(self) -> None:
        """Ask for no new traffic, for good: no health check and no absence of others changes it."""
        self._is_leaving = True
        self._body.status = DRAINING  # should it have to register again
        await self.drain()

    async def set_status(self, status: str, reason: str = "") -> ServiceResult:
        """Set the status, unless the process is leaving."""
        if self._is_leaving and status != DRAINING:
            return ServiceResult(self.revision, changed=False)
        return await super().set_status(status, reason)

    async def deregister(self) -> None:
        """Remove the instance, unless another process speaks for it."""
        if self.state == STANDBY:
            self._tried = {}
        await super().deregister()

    def _set_gone(self, state: str, reason: str) -> None:
        if state != REPLACED:
            super()._set_gone(state, reason)
            return
        self.state = STANDBY
        if self._stream is None:
            self._follow_it()

    def _changed(self, revision: int, instance: Instance | None) -> None:
        if instance is not None and revision >= self.revision and not self._is_leaving:
            self._check_place(instance)
        if self.state != STANDBY:
            super()._changed(revision, instance)
        elif instance is None and not self._is_leaving:
            self.state = LOST
            self._again = self._link.loop.create_task(self._register_again(), name="stand-in")

    def _check_place(self, instance: Instance) -> None:
        """Warn if the id is that of another port, too: only one of them is listed."""
        body, session = self._body, instance.session
        place = instance.address, instance.port
        if place == (body.address, body.port) or session == self._session_elsewhere:
            return
        self._session_elsewhere = session
        reason = f"{instance.address}:{instance.port} has registered the same id"
        self._report(
            "registration_gone",
            f"{self._label} at {body.address}:{body.port} is not listed any more: "
            f"{reason}. Each port needs an `instance` of its own",
            reason=reason,
        )


class ServedPort:
    """Registers a port as an instance of a service for the length of an ``async with``.

    Example::

        async with Client() as client, ServedPort(client, "orders", 8001) as served:
            await serve_until(stop)
            await served.drain(3)

    It is registered as soon as it takes connections, in the background, however long the server or
    the cluster take for that. Several processes that serve one port have one registration.

    Attributes:
        registration: The registration, for its status; None before.
    """

    def __init__(
        self,
        client: Client,
        service: str,
        port: int,
        *,
        address: str = "",
        instance: str = "",
        ttl: float = DEFAULT_TTL,
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        zone: str = "",
        version: str = "",
        weight: int = 1,
        check: Check | None = None,
        every: float = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
    ) -> None:
        """Prepare a registration.

        Args:
            client: Its client; it may still be without a connection.
            service: Name of the service.
            port: The port at which others reach it.
            address: Where others reach it; unless given, the address from which this host reaches
                the cluster.
            instance: Its id; made of address, port and host unless given.
            ttl: Seconds after which the cluster removes it if its process is gone.
            tags: Labels to find it by.
            metadata: Further facts, text to text.
            zone: Where it runs.
            version: Of the software.
            weight: Its share of traffic relative to others.
            check: Tells whether it can do its work; see `Services.register`.
            every: Seconds from one check to the next.
            failures: How many checks in a row have to fail.

        Raises:
            InvalidRequest: One of the arguments is not acceptable.
        """
        check_port(port)
        check_ttl(ttl)
        self.registration: SharedRegistration | None = None
        self._client = client
        self._ttl = ttl
        self._health = health_check(check, every, failures)
        self._task: asyncio.Task[None] | None = None
        self._is_placing = False
        self._body = ServiceRegister(
            client.namespace,
            service,
            0,
            instance,
            address,
            port,
            texts(tags, "tags"),
            facts(metadata, "metadata"),
            zone,
            version,
            weight,
        )

    async def drain(self, seconds: float) -> None:
        """Ask for no new traffic, and give clients time to notice.

        Returns at once if the port was never registered. If the cluster does not answer, it waits
        ``seconds`` for that, and no longer.

        Args:
            seconds: How long to go on after nobody is sent here any more; 0 does nothing.
        """
        if self._task is not None:
            if self._is_placing and seconds:
                # Taken back half-way, it would take the registration of other processes with it.
                await asyncio.wait([self._task], timeout=min(seconds, PLACING_SECONDS))
            self._task.cancel()
        if self.registration is None or not seconds:
            return
        try:
            async with asyncio.timeout(seconds):
                await self.registration.leave()
        except (TimeoutError, CoordinatorError) as error:
            _log.warning("%s stops without being drained: %s", self, str(error) or "no answer")
            return
        await asyncio.sleep(seconds)

    async def _register(self) -> None:
        """Register the port once it is open, whatever happens to the cluster meanwhile."""
        attempt = 0
        while self.registration is None:
            try:
                await self._find_address()
                await self._wait_until_open()
                link, sessions = self._client._link, self._client.sessions
                self._is_placing = True
                self.registration = await SharedRegistration(
                    link, sessions, self._body, self._ttl, self._health
                )
            except InvalidRequest as error:
                _log.error("%s is not registered: %s", self, error)
                return
            except CoordinatorError as error:
                attempt += 1
                if attempt == 1:
                    _log.warning("%s is not registered yet: %s", self, error)
                self._is_placing = False
                await asyncio.sleep(self._client._link.policy.pause(attempt, random.random))
        _log.info("%s is registered", self)

    async def _find_address(self) -> None:
        body = self._body
        if not body.address:
            link = self._client._link
            await self._client.sessions.shared(self._ttl)  # waits for a connection
            while not link.own_address:  # noqa: ASYNC110 - it broke in the same moment
                await asyncio.sleep(LOOK_SECONDS_MAX)
            body.address = await own_address(link.own_address, link.endpoints)
        if not body.instance:
            body.instance = f"{body.address}:{body.port}@{platform.node()}"

    async def _wait_until_open(self) -> None:
        loop, pause = asyncio.get_running_loop(), LOOK_SECONDS
        warns_at = loop.time() + CLOSED_SECONDS
        while not await is_open(self._body.address, self._body.port):
            if loop.time() > warns_at:
                warns_at = float("inf")
                _log.warning(
                    "%s is not registered: it takes no connections. Does the server listen on this "
                    "address, or on 127.0.0.1 alone?",
                    self,
                )
            await asyncio.sleep(pause)
            pause = min(2 * pause, LOOK_SECONDS_MAX)

    async def __aenter__(self) -> Self:
        self._task = asyncio.create_task(self._register(), name="register-port")
        return self

    async def __aexit__(self, *exc: object) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        if self.registration is not None:
            with contextlib.suppress(TimeoutError, CoordinatorError):
                async with asyncio.timeout(LEAVE_SECONDS):
                    await self.registration.deregister()

    def __str__(self) -> str:
        return f"{self._body.service} at {self._body.address or '?'}:{self._body.port}"


def check_port(port: Any) -> None:
    """See that a port is one.

    Raises:
        InvalidRequest: It is not from 1 to 65535.
    """
    if isinstance(port, bool) or not isinstance(port, int) or not 0 < port < 65_536:
        raise InvalidRequest(f"port: from 1 to 65535, got {port!r}", field="port")


async def own_address(nearest: str, members: Iterable[Endpoint]) -> str:
    """Give the address of this host at which others reach it.

    Args:
        nearest: Its address on the way to the member at hand. If that runs on this host too, others
            can't use it.
        members: Where all members are; nothing is sent to them.
    """
    loop = asyncio.get_running_loop()
    address = plain(nearest)
    for member in members:
        if address != LOOPBACK:
            break
        with contextlib.suppress(OSError):
            remote = (member.host, member.port)
            way, _ = await loop.create_datagram_endpoint(asyncio.DatagramProtocol, None, remote)
            address = plain(way.get_extra_info("sockname")[0])
            way.close()
    return address


def plain(address: str) -> str:
    """Write an address as others use it: as IPv4 where that means the same."""
    parsed = ip_address(address)
    if parsed.is_loopback:
        return LOOPBACK
    return str(getattr(parsed, "ipv4_mapped", None) or parsed)


async def is_open(address: str, port: int) -> bool:
    """Tell whether a port takes connections."""
    try:
        async with asyncio.timeout(CONNECT_SECONDS):
            _, writer = await asyncio.open_connection(address, port)
    except OSError:
        return False
    own, other = (writer.get_extra_info(end) for end in ("sockname", "peername"))
    writer.close()
    with contextlib.suppress(OSError):
        await writer.wait_closed()
    return bool(own != other)  # A closed port of the own host may be given to the caller itself.
