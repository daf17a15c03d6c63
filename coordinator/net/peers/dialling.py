"""Connect to the URL of another member, and exchange hellos."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING

from coordinator.config import parse_url
from coordinator.net.lookups import dial_timeout, resolve
from coordinator.net.peers.connection import Ending, PeerConnection, PeerConnections
from coordinator.net.peers.errors import PeerUnreachable
from coordinator.net.peers.frames import Kind, ProtocolViolation
from coordinator.net.peers.hello import decode_hello, encode_hello
from coordinator_sdk.reaching import first_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.config import Address
    from coordinator.net.peers.interfaces import PeerHello
    from coordinator.net.peers.limits import TransportLimits
    from coordinator.net.tls.credentials import TlsCredentials


class ConnectionsRefused(PeerUnreachable):
    """Every address of a URL refused the connection: the host is up, but nothing listens."""


class HandshakeCut(PeerUnreachable):
    """The peer accepted the connection, but closed it before answering the hello."""


class Misconfigured(PeerUnreachable):
    """A URL or a certificate is wrong, so every attempt fails until an operator corrects it."""


class Dialler:
    """Makes outgoing connections.

    Args:
        limits: The transport's limits.
        connections: The registry of all connections.
        credentials: The certificates for https URLs; None if none are configured.
    """

    def __init__(
        self,
        limits: TransportLimits,
        connections: PeerConnections,
        credentials: TlsCredentials | None,
    ) -> None:
        self.limits = limits
        self._connections = connections
        self._credentials = credentials

    async def dial(
        self, url: str, hello: PeerHello, on_frame: Callable[[int, bytes], None] | None = None
    ) -> tuple[PeerConnection, PeerHello]:
        """Connect to a URL and send a hello; return the connection and the unchecked answer.

        The caller must call `establish` before the handshake timeout expires. The connection may
        already have ended; see `PeerConnection.is_open`.

        Args:
            url: The peer URL.
            hello: Our hello.
            on_frame: Receives the frames after the answer; by default, any frame is a violation.

        Raises:
            PeerUnreachable: There was no answer in time.
        """
        try:
            async with dial_timeout(self.limits.handshake_s):
                connection = await self._connect(url)
                try:
                    return connection, await self._greet(connection, hello, on_frame or _unexpected)
                except BaseException:
                    connection.abort()
                    raise
        except TimeoutError:
            raise PeerUnreachable(f"{url}: the connection timed out") from None

    async def _connect(self, url: str) -> PeerConnection:
        """Resolve the URL's host, and connect to the first of its addresses that answers."""
        try:
            address = parse_url(url)
        except ValueError as error:
            raise Misconfigured(f"{url}: {error}") from None
        credentials = self._credentials if address.scheme == "https" else None
        if address.scheme == "https" and credentials is None:
            raise Misconfigured(f"{url}: no peer certificates are configured")
        try:
            attempts = [
                partial(self._open, address, credentials, *target)
                for target in await resolve(address.host, address.port)
            ]
            connection, transport = await first_of(attempts, lambda late: late[0].abort())
        except ConnectionRefusedError:
            raise ConnectionsRefused(f"{url}: connection refused") from None
        except OSError as error:
            # Only the text remains of an SSLError if the host's other addresses fail differently.
            if "[SSL" in str(error):
                raise Misconfigured(f"{url}: {error}") from None
            kind = HandshakeCut if isinstance(error, ConnectionResetError) else PeerUnreachable
            # A TLS handshake that is cut short raises an error without a text.
            raise kind(f"{url}: {str(error) or 'the other side closed the connection'}") from None
        # A closed transport may have lost its TLS object; `_greet` reports such a connection.
        if credentials and connection.is_open and (problem := credentials.admit(transport)):
            connection.abort()
            raise Misconfigured(f"{url}: {problem}")
        return connection

    async def _open(
        self,
        address: Address,
        credentials: TlsCredentials | None,
        host: str,
        port: int,
    ) -> tuple[PeerConnection, asyncio.Transport]:
        """Connect to one address of a host; return the connection and its transport."""
        transport, connection = await asyncio.get_running_loop().create_connection(
            partial(PeerConnection, self.limits, self._connections),
            host,
            port,
            ssl=credentials.client if credentials else None,
            server_hostname=address.host if credentials else None,
        )
        return connection, transport

    async def _greet(
        self, connection: PeerConnection, hello: PeerHello, on_frame: Callable[[int, bytes], None]
    ) -> PeerHello:
        greeting: asyncio.Future[PeerHello] = asyncio.get_running_loop().create_future()

        def take(kind: int, body: bytes) -> None:
            answer = decode_hello(kind, body)
            connection.on_frame = on_frame
            connection.allow_large_frames()
            if not greeting.done():
                greeting.set_result(answer)

        def end() -> None:
            if not greeting.done():
                error = f"{connection.other}: {connection.detail}"
                is_cut = connection.ending is Ending.BY_PEER
                greeting.set_exception((HandshakeCut if is_cut else PeerUnreachable)(error))

        connection.on_frame, connection.on_end = take, end
        if not connection.is_open:
            raise HandshakeCut(f"{connection.other}: {connection.detail}")
        connection.send(Kind.HELLO, encode_hello(hello))
        return await greeting


def _unexpected(kind: int, body: bytes) -> None:
    raise ProtocolViolation("received an unexpected frame")
