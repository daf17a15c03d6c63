"""Keeps the TLS connections of an application's own transport to the names they were verified for.

Such a transport cannot be copied for each name, as in `pools`. It normally follows a hint, and then
has separate connections for each name. httpx's ``trace`` extension checks that: it reports each
handshake, and the moment before a request is written. It does not say which connection is reused.
So if the hint is lost, and the address has a connection whose certificate lacks a request's name,
that request accepts only a new one:

- An HTTP/1.1 connection is closed when a request refuses it, and the request is tried again.
- An HTTP/2 connection stays open, so the request fails.
"""

from __future__ import annotations

import contextlib
import weakref
from typing import TYPE_CHECKING, Any, Final

import httpx

from .._parts.pool_hint import add_pool_hint, has_pool_hint
from .pools import verified_name

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

REFUSALS_MAX: Final = 1000
"""How many idle connections one request refuses before it gives up."""


def _address_of(request: httpx.Request) -> tuple[str, int]:
    return request.url.host, request.url.port or 443


class _Connection:
    """A TLS connection that was opened for a request.

    Attributes:
        is_unused: Whether no request has reused a connection to its address since the handshake. A
            pool that offers HTTP/2 may give a new connection to another request than its opener.
    """

    def __init__(self, request: httpx.Request, stream: Any) -> None:
        self.is_unused = True
        self.address = _address_of(request)
        self.name = verified_name(request)
        self._stream = weakref.ref(stream)
        # The certificate is read now, because another thread may use the connection later.
        tls = stream.get_extra_info("ssl_object")
        self._accepts_any_name = tls is not None and not tls.context.check_hostname
        certificate = None if tls is None else tls.getpeercert()
        names = (certificate or {}).get("subjectAltName", ())
        self._names = {value.lower() for kind, value in names if kind == "DNS"}

    def is_open(self) -> bool:
        if (stream := self._stream()) is None:
            return False
        socket = stream.get_extra_info("socket")
        return socket is None or socket.fileno() != -1

    def is_valid_for(self, name: str) -> bool:
        """Tell whether a handshake for a name would have accepted this connection's certificate."""
        return self._accepts_any_name or name in self._names


_connections_of: weakref.WeakKeyDictionary[object, set[_Connection]] = weakref.WeakKeyDictionary()
"""By transport, because several transports of the SDK may wrap the same one."""


class _Refused(Exception):
    """Stops a request before it is written to a connection that may belong to another name."""


class _Check:
    """Follows the events of one attempt to send a request.

    Attributes:
        conflict: The connection for another name, if the attempt was refused because of one.
        is_http2: Whether the offered connection uses HTTP/2.
    """

    def __init__(self, request: httpx.Request, connections: set[_Connection]) -> None:
        self.conflict: _Connection | None = None
        self.is_http2 = False
        self._request, self._connections = request, connections
        self._own_trace = request.extensions.get("trace")
        self._opened: _Connection | None = None

    @contextlib.contextmanager
    def installed(self, trace: Callable[..., Any]) -> Iterator[None]:
        """Trace the request in a block, which raises `_Refused` after a refusal."""
        extensions = self._request.extensions
        self._request.extensions = {**extensions, "trace": trace}
        try:
            yield
        except Exception:  # A wrapping transport may have replaced `_Refused`.
            if self.conflict is None:
                raise
            raise _Refused from None
        finally:
            self._request.extensions = extensions

    def trace(self, event: str, info: dict[str, Any]) -> Any:
        """Handle an event, and pass it on to the application's own callback."""
        if event.endswith(".start_tls.complete"):
            closed = [each for each in list(self._connections) if not each.is_open()]
            self._connections.difference_update(closed)
            self._opened = _Connection(self._request, info["return_value"])
            self._connections.add(self._opened)
        elif event.endswith(".send_request_headers.started"):
            self.is_http2 = event.startswith("http2.")
            is_tunnel = info["request"].method == b"CONNECT"  # It precedes the handshake.
            self.conflict = None if is_tunnel else self._find_conflict(info["request"])
            if self.conflict is not None:
                raise _Refused
        return None if self._own_trace is None else self._own_trace(event, info)

    async def trace_async(self, event: str, info: dict[str, Any]) -> None:
        """Like `trace`, for an asynchronous transport."""
        if (passed_on := self.trace(event, info)) is not None:
            await passed_on

    def _find_conflict(self, core_request: Any) -> _Connection | None:
        """Return a connection for another name to which the request might be written."""
        opened, self._opened = self._opened, None
        if opened is not None and opened.is_unused:
            return None
        address, name = _address_of(self._request), verified_name(self._request)
        candidates = [each for each in list(self._connections) if each.address == address]
        for connection in candidates:
            connection.is_unused = False
        candidates = [each for each in candidates if each.is_open()]
        if has_pool_hint(core_request) and any(each.name == name for each in candidates):
            return None
        candidates = [each for each in candidates if not each.is_valid_for(name)]
        return next((each for each in candidates if each.name != name), None)


class GuardedPool(httpx.BaseTransport, httpx.AsyncBaseTransport):
    """Sends requests through an application's transport, over connections valid for their name.

    Args:
        transport: The synchronous or asynchronous transport.
        owner: The object that the application has passed, if ``transport`` only converts for it.
    """

    def __init__(self, transport: Any, owner: object) -> None:
        self.transport = transport
        self._connections: set[_Connection] = set()
        with contextlib.suppress(TypeError):  # It cannot be hashed.
            self._connections = _connections_of.setdefault(owner, self._connections)

    def handle_request(self, request: httpx.Request) -> Any:
        """Send a request."""
        if not verified_name(request):
            return self.transport.handle_request(request)
        add_pool_hint(request)
        for _ in range(REFUSALS_MAX):
            check = _Check(request, self._connections)
            with contextlib.suppress(_Refused), check.installed(check.trace):
                return self.transport.handle_request(request)
            if check.is_http2:
                break
        raise _no_connection(request)

    async def handle_async_request(self, request: httpx.Request) -> Any:
        """Send a request."""
        if not verified_name(request):
            return await self.transport.handle_async_request(request)
        add_pool_hint(request)
        for _ in range(REFUSALS_MAX):
            check = _Check(request, self._connections)
            with contextlib.suppress(_Refused), check.installed(check.trace_async):
                return await self.transport.handle_async_request(request)
            if check.is_http2:
                break
        raise _no_connection(request)

    def close(self) -> None:
        """Close all connections."""
        self.transport.close()

    async def aclose(self) -> None:
        """Close all connections."""
        await self.transport.aclose()


def _no_connection(request: httpx.Request) -> httpx.ConnectError:
    return httpx.ConnectError(
        f"inner= offers {verified_name(request)!r} only a connection that was verified for another "
        "service: pass requests on without copying them, or give each service its own transport"
    )
