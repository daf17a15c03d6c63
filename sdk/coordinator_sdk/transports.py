"""Transports for httpx that call services by name: ``http://orders/`` goes to an instance.

Created by `Services.transport`. Requests to other URLs are sent unchanged.

If connecting to the instances timed out, the `NoInstance` error is an ``httpx.ConnectTimeout`` too.
A newly forked worker waits 1 s for the cluster, and then uses its parent's copy of the instances.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
import time
from collections import defaultdict
from typing import TYPE_CHECKING, Final, Generic, Self, TypeVar, cast
from urllib.parse import urlsplit
from urllib.request import getproxies

try:
    import httpx
except ModuleNotFoundError as error:
    error.add_note("Calling services by name requires httpx, even with httpx2: pip install httpx")
    raise

from ._base.arguments import Duration, to_seconds, to_str_list
from ._base.unused_warnings import ExplainsAttributes
from ._connection.clock import now
from ._connection.process import PROCESS
from .errors import ClientClosed, CoordinatorError, Exhausted, NoInstance

if TYPE_CHECKING:
    import os
    from collections.abc import AsyncIterator, Iterator, Sequence

    from . import sync
    from .cache import Cache
    from .client import Client
    from .picker import Pick, Picker

__all__ = ["ServiceTransport", "SyncServiceTransport"]

Copy = TypeVar("Copy", bound="Cache | sync.Cache")
_Inner = TypeVar("_Inner")
_HttpClient = TypeVar("_HttpClient", httpx.AsyncClient, httpx.Client)

TRIES_MAX: Final = 5
"""The maximum number of instances to try for one request."""
SERVICES_MAX: Final = 256
"""How many services a transport follows at most."""
CONNECTION_DROPPED: Final = (httpx.ReadError, httpx.WriteError, httpx.RemoteProtocolError)
SAFE_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})
"""Methods that change nothing, so that a request may be repeated."""

_FIRST_LOOKUP_SECONDS: Final = 1.0
"""How long a forked child waits for the cluster before it uses its parent's instances."""
_RETRY_SECONDS: Final = 1.0
"""The pause between a forked child's attempts to follow a service."""
_PICK_AGAIN_SECONDS: Final = 0.01
"""The pause while a picker finds out why the last instances left."""

_log: Final = logging.getLogger("coordinator_sdk")


class NowhereToConnect(NoInstance, httpx.ConnectError, code=""):
    """A `NoInstance` error that can also be caught as an httpx error."""


class _ConnectTimedOut(NowhereToConnect, httpx.ConnectTimeout, code=""):
    """No instance is left to try, and connecting to at least one of them timed out."""


def _proxy_client(kind: type[_HttpClient]) -> _HttpClient | None:
    """Return a plain client with the proxies of the environment; None if there are none.

    httpx ignores the environment's proxies once it is given a transport, and has no public way to
    ask which proxy a URL takes. Borrowing a plain client's transports keeps its exact rules.
    """
    return kind() if getproxies().keys() & {"http", "https", "all"} else None


def _is_from_httpx2(value: object) -> bool:
    """Whether a request or transport belongs to httpx2, and therefore must be converted."""
    if isinstance(value, (httpx.Request, httpx.BaseTransport, httpx.AsyncBaseTransport)):
        return False
    return any(base.__module__.partition(".")[0] == "httpx2" for base in type(value).__mro__)


def _as_httpx(inner: _Inner) -> _Inner:
    if not _is_from_httpx2(inner):
        return inner
    from ._parts.httpx2_bridge import InnerTransport

    return cast("_Inner", InnerTransport(inner))


def is_service(url: httpx.URL) -> bool:
    """Whether a URL names a service: its host has no dot and no port, and is not ``localhost``.

    httpx removes the scheme's default port while parsing, so ``http://name:80/`` names a service.
    """
    host = url.host
    is_name = bool(host) and "." not in host and ":" not in host and host != "localhost"
    return is_name and url.port is None


@contextlib.contextmanager
def _noting_port(url: httpx.URL) -> Iterator[None]:
    """Explain a failed connection to a URL that would name a service if it had no port."""
    try:
        yield
    except httpx.ConnectError as error:
        if is_service(url.copy_with(port=None)):
            error.add_note(f"To call the service {url.host!r}, omit the port from the URL.")
        raise


class _ResponseBody(httpx.AsyncByteStream, httpx.SyncByteStream):
    """A response body; its instance counts as busy until the body is closed."""

    def __init__(self, response: httpx.Response, pick: Pick, is_error: bool) -> None:
        self._stream, self._pick, self._is_error = response.stream, pick, is_error
        self._has_length = "content-length" in response.headers

    def __iter__(self) -> Iterator[bytes]:
        assert isinstance(self._stream, httpx.SyncByteStream)
        try:
            yield from self._stream
        except httpx.TransportError:
            self._is_error = True
            raise

    async def __aiter__(self) -> AsyncIterator[bytes]:
        assert isinstance(self._stream, httpx.AsyncByteStream)
        try:
            async for part in self._stream:
                yield part
                self._pick._record_response()
        except httpx.TransportError:
            self._is_error = True
            raise
        except asyncio.CancelledError:
            # A body without a length may be an endless stream, which only a cancellation ends.
            if self._has_length and not self._is_error:
                self._pick._abandon()
            raise

    def close(self) -> None:
        assert isinstance(self._stream, httpx.SyncByteStream)
        try:
            self._stream.close()
        finally:
            self._pick.end(is_error=self._is_error)

    async def aclose(self) -> None:
        assert isinstance(self._stream, httpx.AsyncByteStream)
        try:
            await self._stream.aclose()
        finally:
            self._pick.end(is_error=self._is_error)


class _Attempts:
    """The attempts of one request at successive instances; an exception ends the current pick."""

    def __init__(self, picker: Picker, request: httpx.Request) -> None:
        self._picker, self._request = picker, request
        self._tried: dict[str, str] = {}
        self._dropped_once: set[str] = set()
        """Instances that dropped a connection once, which may just have been an idle one."""
        self._pick: Pick | None = None
        self._has_timed_out = False

    def next(self) -> httpx.Request | None:
        """Return the request, addressed to the next instance; None if that is not known yet.

        Raises:
            NowhereToConnect: No instance is left.
        """
        request = self._request
        while True:
            try:
                self._pick = pick = self._picker._pick_if_known(self._tried)
            except NoInstance as error:
                kind = _ConnectTimedOut if self._has_timed_out else NowhereToConnect
                raise kind(error.message, **error.details) from None
            if pick is None:
                return None
            try:
                parts = urlsplit(f"//{pick.host}")
                if parts.path:
                    raise ValueError(parts.path)
                url = request.url.copy_with(host=parts.hostname, port=parts.port)
            except (httpx.InvalidURL, ValueError):
                pick.end(is_error=None)
                self._tried[pick.instance.instance] = (
                    "has an address that is not a host name or IP address "
                    "(register the host and the port separately)"
                )
                continue
            # An instance's certificate is issued for the name of its service.
            extensions = {"sni_hostname": request.url.host, **request.extensions}
            return httpx.Request(
                request.method,
                url,
                headers=request.headers,
                stream=request.stream,
                extensions=extensions,
            )

    def failed(self, error: httpx.TransportError) -> None:
        """Record a failed attempt; raise ``error`` if the request must not be retried."""
        if isinstance(error, NoInstance):  # from an inner transport that calls services, too
            raise error
        assert self._pick is not None
        instance = self._pick.instance.instance
        is_local_fault = isinstance(error, httpx.PoolTimeout | httpx.LocalProtocolError)
        is_unsent = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
        is_timeout = isinstance(error, httpx.TimeoutException)
        self._has_timed_out |= is_timeout
        if is_unsent:
            self._picker._record_unreachable(self._pick.instance)
        # After a timeout the instance may still be working: repeating would multiply the load.
        may_repeat = (
            not is_timeout
            and self._request.method in SAFE_METHODS
            and isinstance(self._request.stream, httpx.ByteStream)
        )
        if (
            may_repeat
            and isinstance(error, CONNECTION_DROPPED)
            and instance not in self._dropped_once
        ):
            # A server may close an idle connection just as it is reused.
            self._dropped_once.add(instance)
            self._pick.end(is_error=None)
            return
        self._pick.end(is_error=None if is_local_fault else True)
        what = str(error) or type(error).__name__
        self._tried[instance] = f"did not answer ({what})"
        if is_local_fault or not (is_unsent or may_repeat) or len(self._tried) >= TRIES_MAX:
            raise error

    def answered(self, response: httpx.Response) -> httpx.Response:
        """Return the response; its instance counts as busy until the body is closed."""
        assert self._pick is not None
        is_error = response.status_code >= 500
        if response.is_closed:
            self._pick.end(is_error=is_error)
        else:
            self._pick._record_response()
            response.stream = _ResponseBody(response, self._pick, is_error)
        return response

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error is None or self._pick is None:
            return
        if isinstance(error, Exception):
            self._pick.end(is_error=None)
        else:
            self._pick._abandon()


def _lookup_error(service: str, reason: str) -> NowhereToConnect:
    return NowhereToConnect(f"service {service!r} cannot be looked up: {reason}", service=service)


def _forget_one(caches: dict[str, Copy], pickers: dict[str, Picker]) -> Copy:
    """Make room for another service by evicting a name without instances, such as a typo.

    Returns:
        The evicted cache, for the caller to close.

    Raises:
        Exhausted: All names have instances.
    """
    for service, cache in list(caches.items()):
        if (picker := pickers.get(service)) is not None and picker.hosts():
            continue  # Its instances may have expired, but they are still called.
        if not cache.instances(service, statuses=["*"]) and caches.pop(service, None) is cache:
            pickers.pop(service, None)
            return cache
    raise Exhausted(
        f"a transport can watch at most {SERVICES_MAX} services: create another transport for "
        "additional services",
        limit="services",
    )


class _FollowedServices(ExplainsAttributes, Generic[Copy]):
    """The caches and pickers of the services that a transport has called."""

    def __init__(
        self,
        client: Client | sync.Client,
        zone: str,
        disk: str | os.PathLike[str] | None,
        tags: Sequence[str],
        version: str,
        keep_expired: Duration,
    ) -> None:
        self._tags, self._version = to_str_list(tags, "tags"), version
        self._keep_seconds = to_seconds(keep_expired, "keep_expired")
        self._client, self._zone, self._disk = client, zone, disk
        self._caches: dict[str, Copy] = {}
        self._pickers: dict[str, Picker] = {}
        self._failures: dict[str, tuple[float, str]] = {}
        """When and why the last lookup of each service failed."""

    def _attribute_hint(self, name: str) -> str:
        if hasattr(httpx.BaseTransport, name):
            return (
                "this transport is asynchronous; pass it to `httpx.AsyncClient`, or create the "
                "transport with `coordinator_sdk.sync.Client`"
            )
        if hasattr(httpx.AsyncBaseTransport, name):
            return (
                "this transport is synchronous; pass it to `httpx.Client`, or create the "
                "transport with `coordinator_sdk.Client`"
            )
        return ""

    @contextlib.contextmanager
    def _adding(self, service: str, asked_at: float) -> Iterator[Copy]:
        """Yield a new cache of a service for the caller to open, then keep it.

        Raises:
            NowhereToConnect: Opening failed; or another lookup has failed since ``asked_at``, so
                that all requests that waited for it share its error.
        """
        failed_at, reason = self._failures.get(service, (float("-inf"), ""))
        if failed_at >= asked_at:
            raise _lookup_error(service, reason)
        try:
            cache = cast("Copy", self._client.cache(services=[service], disk=self._disk))
            picker = cast("Cache", cache)._call_picker(
                service, self._keep_seconds, zone=self._zone, tags=self._tags, version=self._version
            )
            yield cache
        except ClientClosed:
            raise
        except CoordinatorError as error:
            self._failures[service] = now(), str(error)
            raise _lookup_error(service, str(error)) from error
        self._caches[service] = cache
        self._pickers[service] = picker


class ServiceTransport(_FollowedServices["Cache"], httpx.AsyncBaseTransport):
    """Sends requests to healthy instances of services; see `Services.transport`."""

    def __init__(
        self,
        client: Client,
        zone: str,
        disk: str | os.PathLike[str] | None,
        inner: httpx.AsyncBaseTransport | None,
        *,
        tags: Sequence[str] = (),
        version: str = "",
        trust_env: bool = True,
        keep_expired: Duration = 600.0,
    ) -> None:
        super().__init__(client, zone, disk, tags, version, keep_expired)
        self._inner = _as_httpx(inner) or httpx.AsyncHTTPTransport(trust_env=trust_env)
        self._uses_proxies = trust_env and inner is None
        self._proxies: httpx.AsyncClient | None = None
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request, and retry it on other instances where that is safe."""
        if _is_from_httpx2(request):
            from ._parts.httpx2_bridge import send_async

            return cast("httpx.Response", await send_async(self.handle_async_request, request))
        service = request.url.host
        if not is_service(request.url):
            with _noting_port(request.url):
                return await self._transport_to(request.url).handle_async_request(request)
        picker = self._pickers.get(service) or await self._follow(service)
        with _Attempts(picker, request) as attempts:
            while True:
                target = attempts.next()
                if target is None:
                    await asyncio.sleep(_PICK_AGAIN_SECONDS)
                    continue
                try:
                    return attempts.answered(await self._inner.handle_async_request(target))
                except httpx.TransportError as error:
                    attempts.failed(error)

    def _transport_to(self, url: httpx.URL) -> httpx.AsyncBaseTransport:
        """Return the transport for a host that is not a service."""
        # Proxies are set up on first use, so that an unusable one does not affect services.
        if self._uses_proxies and self._proxies is None:
            self._proxies = _proxy_client(httpx.AsyncClient)
            self._uses_proxies = self._proxies is not None
        return self._inner if self._proxies is None else self._proxies._transport_for_url(url)

    async def _follow(self, service: str) -> Picker:
        asked_at = now()
        async with self._locks[service]:
            if service not in self._pickers:
                if len(self._caches) >= SERVICES_MAX:
                    await _forget_one(self._caches, self._pickers).close()
                with self._adding(service, asked_at) as cache:
                    await cache.open()
            return self._pickers[service]

    async def aclose(self) -> None:
        """Close the connections, and stop following services."""
        await self._inner.aclose()
        proxies, self._proxies = self._proxies, None
        if proxies is not None:
            await proxies.aclose()
        self._pickers.clear()
        while self._caches:
            await self._caches.popitem()[1].close()


class _InheritedService:
    """The instances that the parent process knew, for a child that cannot reach the cluster yet."""

    def __init__(self, picker: Picker) -> None:
        self.picker = picker
        self.wait_until: float | None = None
        """Until when requests wait for the child's own lookup; None until that has begun."""
        self.ended = threading.Event()


class SyncServiceTransport(_FollowedServices["sync.Cache"], httpx.BaseTransport):
    """The synchronous counterpart of `ServiceTransport`."""

    def __init__(
        self,
        client: sync.Client,
        zone: str,
        disk: str | os.PathLike[str] | None,
        inner: httpx.BaseTransport | None,
        *,
        tags: Sequence[str] = (),
        version: str = "",
        trust_env: bool = True,
        keep_expired: Duration = 600.0,
    ) -> None:
        super().__init__(client, zone, disk, tags, version, keep_expired)
        self._given_inner, self._trust_env = _as_httpx(inner), trust_env
        self._inherited: dict[str, _InheritedService] = {}
        self._reset()

    def _reset(self) -> None:
        """Start afresh in this process: a forked child must not use its parent's connections."""
        known = {service: each.picker for service, each in self._inherited.items()} | self._pickers
        self._inherited = {
            service: _InheritedService(picker._snapshot()) for service, picker in known.items()
        }
        self._inherited_lock = threading.Lock()
        self._inner = self._given_inner or httpx.HTTPTransport(trust_env=self._trust_env)
        self._uses_proxies = self._trust_env and self._given_inner is None
        self._proxies: httpx.Client | None = None
        self._proxies_lock = threading.Lock()
        self._locks: defaultdict[str, threading.Lock] = defaultdict(threading.Lock)
        self._caches, self._pickers, self._failures = {}, {}, {}
        self._generation = PROCESS.generation

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request, and retry it on other instances where that is safe."""
        if _is_from_httpx2(request):
            from ._parts.httpx2_bridge import send

            return cast("httpx.Response", send(self.handle_request, request))
        if self._generation != PROCESS.generation:
            with PROCESS.lock_of(self):
                if self._generation != PROCESS.generation:
                    self._reset()
        service = request.url.host
        if not is_service(request.url):
            with _noting_port(request.url):
                return self._transport_to(request.url).handle_request(request)
        picker = (
            self._pickers.get(service) or self._inherited_picker(service) or self._follow(service)
        )
        with _Attempts(picker, request) as attempts:
            while True:
                target = attempts.next()
                if target is None:
                    time.sleep(_PICK_AGAIN_SECONDS)
                    continue
                try:
                    return attempts.answered(self._inner.handle_request(target))
                except httpx.TransportError as error:
                    attempts.failed(error)

    def _transport_to(self, url: httpx.URL) -> httpx.BaseTransport:
        """Return the transport for a host that is not a service."""
        with self._proxies_lock:
            if self._uses_proxies and self._proxies is None:
                self._proxies = _proxy_client(httpx.Client)
                self._uses_proxies = self._proxies is not None
            return self._inner if self._proxies is None else self._proxies._transport_for_url(url)

    def _inherited_picker(self, service: str) -> Picker | None:
        """Return the parent's instances, unless a forked child's own lookup ends in time."""
        with self._inherited_lock:
            inherited = self._inherited.get(service)
            if inherited is None:
                return None
            if inherited.wait_until is None:
                threading.Thread(
                    target=self._resume,
                    args=(service, inherited),
                    name="coordinator-transport",
                    daemon=True,
                ).start()
                inherited.wait_until = now() + _FIRST_LOOKUP_SECONDS
        has_ended = inherited.ended.wait(max(0.0, inherited.wait_until - now()))
        return None if has_ended else inherited.picker

    def _resume(self, service: str, inherited: _InheritedService) -> None:
        """Follow a service in a forked child, retrying while the cluster is unreachable."""
        has_warned = False
        try:
            while not inherited.ended.is_set():
                try:
                    self._follow(service)
                except CoordinatorError as error:
                    cause = error.__cause__
                    if not (isinstance(cause, CoordinatorError) and cause.retryable):
                        return  # The next request looks the service up itself, and reports why.
                    if not has_warned:
                        _log.warning("using the instances of the parent process: %s", error)
                    has_warned = True
                    inherited.ended.wait(_RETRY_SECONDS)
                else:
                    if inherited.ended.is_set():  # The transport was closed meanwhile.
                        self._pickers.pop(service, None)
                        if (cache := self._caches.pop(service, None)) is not None:
                            cache.close()
                    return
        finally:
            self._inherited.pop(service, None)
            inherited.ended.set()

    def _follow(self, service: str) -> Picker:
        asked_at = now()
        with self._locks[service]:
            if service not in self._pickers:
                if len(self._caches) >= SERVICES_MAX:
                    _forget_one(self._caches, self._pickers).close()
                with self._adding(service, asked_at) as cache:
                    cache.open()
            return self._pickers[service]

    def close(self) -> None:
        """Close the connections, and stop following services."""
        if self._generation == PROCESS.generation:
            for inherited in list(self._inherited.values()):
                inherited.ended.set()
        self._inherited = {}
        self._inner.close()
        proxies, self._proxies = self._proxies, None
        if proxies is not None:
            proxies.close()
        self._pickers.clear()
        while self._caches:
            self._caches.popitem()[1].close()


# Names of earlier releases, which programs may still use.
BROKEN_OFF = CONNECTION_DROPPED
