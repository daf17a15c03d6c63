"""Channels for gRPC that spread calls over the healthy instances of a service.

Created by `Services.channel`. A call is only sent on an established connection, so none is lost to
a dead instance. (gRPC can balance over addresses itself, but its Python API has no way to update
them.)
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Generic, Self, TypeVar

import grpc
import grpc.aio

from .._base.arguments import to_str_list
from .._connection.clock import now
from ..errors import ClientClosed, CoordinatorError, NoInstance, PermissionDenied
from ..picker import host_of
from ._registration import check_service

if TYPE_CHECKING:
    import os
    from collections.abc import Callable, Coroutine, Iterator, Sequence

    from .. import sync
    from ..cache import Cache
    from ..client import Client
    from ..picker import Pick, Picker

Copy = TypeVar("Copy", bound="Cache | sync.Cache")

CONNECT_SECONDS: Final = 5.0
"""How long an instance may take to accept a connection before another is tried."""
TRIES_MAX: Final = 5
NOT_REACHED: Final = "did not accept a connection"
TIMED_OUT: Final = "no instance accepted a connection within the timeout"
NEVER_SENT: Final = "failed to connect to all addresses"
"""How gRPC's error details start for a call that had no connection."""
CLOSE_SECONDS: Final = 60.0
"""Grace period for calls in flight at an instance that is no longer registered."""
POLL_SECONDS: Final = 0.02
POLLS_MAX: Final = 100
"""How many times to check whether gRPC has released a connection that is to be closed."""
INSTANCE_FAULTS: Final = frozenset(
    {
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.INTERNAL,
        grpc.StatusCode.UNKNOWN,
        grpc.StatusCode.DATA_LOSS,
    }
)
"""Status codes that blame the instance, not the request."""
READY: Final = grpc.ChannelConnectivity.READY
IDLE: Final = grpc.ChannelConnectivity.IDLE
CONNECTING: Final = grpc.ChannelConnectivity.CONNECTING
PENDING: Final = (IDLE, CONNECTING)


def _end_pick(pick: Pick, code: grpc.StatusCode, *, is_waiting: bool = True) -> None:
    """Record how a call ended; ``is_waiting`` says that no response had begun to arrive."""
    if code is not grpc.StatusCode.CANCELLED:
        pick.end(is_error=code in INSTANCE_FAULTS)
    elif is_waiting:
        pick._abandon()
    else:
        pick.end(is_error=None)


@contextlib.contextmanager
def _waiting_for(pick: Pick) -> Iterator[None]:
    """Record it if the caller stops waiting for an instance."""
    try:
        yield
    except asyncio.CancelledError:
        pick._abandon()
        raise


class _Route:
    """The instances tried for one call; ``unreachable`` builds the error when none is left."""

    def __init__(self, picker: Picker, unreachable: Callable[[str], Exception]) -> None:
        self._picker, self._unreachable = picker, unreachable
        self._tried: dict[str, str] = {}

    def next(self) -> Pick:
        """Pick an instance that has not been tried yet."""
        if len(self._tried) >= TRIES_MAX:
            raise self._unreachable(
                f"{TRIES_MAX} instances were tried, and none accepted a connection"
            )
        try:
            return self._picker._pick_again(self._tried)
        except NoInstance as error:
            raise self._unreachable(error.message) from None

    def failed(self, pick: Pick) -> None:
        """Record that an instance can't be reached."""
        pick.end(is_error=True)
        self._tried[pick.instance.instance] = NOT_REACHED


def _stub_factory(kind: str) -> Callable[..., Any]:
    def make(
        self: _BaseChannel[Any],
        method: str,
        request_serializer: Any = None,
        response_deserializer: Any = None,
        _registered_method: bool | None = False,
    ) -> Any:
        """Return the callable that a stub uses for one method."""
        return self._callable(kind, method, (request_serializer, response_deserializer))

    return make


class _BaseChannel(Generic[Copy]):
    """What both channels share: the service's cache, and the factories that stubs call."""

    unary_unary: Callable[..., Any] = _stub_factory("unary_unary")
    unary_stream: Callable[..., Any] = _stub_factory("unary_stream")
    stream_unary: Callable[..., Any] = _stub_factory("stream_unary")
    stream_stream: Callable[..., Any] = _stub_factory("stream_stream")

    def __init__(
        self,
        client: Client | sync.Client,
        service: str,
        zone: str,
        disk: str | os.PathLike[str] | None,
        tags: Sequence[str],
        version: str,
    ) -> None:
        check_service(service)
        self._tags, self._version = to_str_list(tags, "tags"), version
        self._new_cache: Callable[[], Any] = partial(client.cache, services=[service], disk=disk)
        self._service, self._zone = service, zone
        self._cache: Copy | None = None
        self._picker: Picker | None = None
        self._is_closed = False

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClientClosed("the channel has been closed")

    def _keep(self, cache: Copy) -> Picker:
        """Keep an opened cache, and return its picker."""
        picker = cache.picker(
            self._service, zone=self._zone, tags=self._tags, version=self._version
        )
        self._cache, self._picker = cache, picker
        return picker

    def _registered_hosts(self) -> set[str]:
        if self._cache is None:  # The channel was closed meanwhile.
            return set()
        return set(map(host_of, self._cache.instances(self._service, statuses=["*"])))

    def _callable(self, kind: str, method: str, codecs: tuple[Any, Any]) -> Any:
        raise NotImplementedError


# ---------------------------------------------------------------- asyncio


class ServiceChannel(_BaseChannel["Cache"], grpc.aio.Channel):
    """A channel to the healthy instances of a service; see `Services.channel`."""

    def __init__(
        self,
        client: Client,
        service: str,
        zone: str,
        disk: str | os.PathLike[str] | None,
        connect: Callable[[str], grpc.aio.Channel] | None,
        *,
        tags: Sequence[str] = (),
        version: str = "",
    ) -> None:
        super().__init__(client, service, zone, disk, tags, version)
        self._connect = connect or grpc.aio.insecure_channel
        self._opening = asyncio.Lock()
        self._subchannels: dict[str, grpc.aio.Channel] = {}
        """The connections to instances, by host and port."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._codecs: dict[str, tuple[Any, Any]] = {}
        # Never connected: the interceptors send each call to an instance.
        kinds = (_UnaryUnary, _UnaryStream, _StreamUnary, _StreamStream)
        interceptors = [kind(self) for kind in kinds]
        self._intercepted = grpc.aio.insecure_channel("service.invalid", interceptors=interceptors)

    async def _follow(self) -> Picker:
        """Open the service's cache, and return its picker."""
        async with self._opening:
            self._check_open()
            if self._picker is None:
                cache = self._new_cache()
                await cache.open()
                try:
                    self._check_open()
                except ClientClosed:  # meanwhile
                    await cache.close()
                    raise
                return self._keep(cache)
            return self._picker

    async def _route(self) -> _Route:
        """Start routing a call; raise `AioRpcError` if the service can't be looked up."""
        try:
            return _Route(self._picker or await self._follow(), _not_reached)
        except ClientClosed:
            raise
        except CoordinatorError as error:
            raise _not_reached(error.message, _lookup_code(error)) from error

    async def _connect_next(self, route: _Route) -> tuple[Pick, grpc.aio.Channel]:
        """Choose an instance, and wait until there is a connection to it.

        Raises:
            AioRpcError: None can be reached.
        """
        while True:
            pick = route.next()
            if pick.host not in self._subchannels:
                for host in self._subchannels.keys() - self._registered_hosts():
                    self._spawn(self._subchannels.pop(host).close(CLOSE_SECONDS))
                self._subchannels[pick.host] = self._connect(pick.host)
            subchannel = self._subchannels[pick.host]
            with _waiting_for(pick):
                if await _is_ready(subchannel):
                    return pick, subchannel
            route.failed(pick)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _start_call(self, kind: str, details: Any, request: Any) -> Any:
        """Start a call at an instance, which counts as busy until the call ends."""
        method = details.method if isinstance(details.method, str) else details.method.decode()
        deadline = None if details.timeout is None else now() + details.timeout
        route = None
        while True:
            try:
                async with asyncio.timeout(None if deadline is None else deadline - now()):
                    route = route or await self._route()
                    pick, subchannel = await self._connect_next(route)
            except TimeoutError:
                raise _not_reached(TIMED_OUT, grpc.StatusCode.DEADLINE_EXCEEDED) from None
            call = getattr(subchannel, kind)(method, *self._codecs[method])(
                request,
                timeout=None if deadline is None else max(0.0, deadline - now()),
                metadata=details.metadata,
                credentials=details.credentials,
                wait_for_ready=details.wait_for_ready,
            )
            with _waiting_for(pick):
                if kind.startswith("unary") and await _was_never_sent(call):
                    route.failed(pick)  # The instance has just become unreachable.
                    continue
            self._spawn(_end_pick_after(call, pick))
            return call

    def _callable(self, kind: str, method: str, codecs: tuple[Any, Any]) -> Any:
        self._codecs[method] = codecs
        return getattr(self._intercepted, kind)(method, *codecs)

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        """Return the best state among the connections to instances."""
        states = [subchannel.get_state(try_to_connect) for subchannel in self._subchannels.values()]
        return next((state for state in (READY, CONNECTING, IDLE) if state in states), IDLE)

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        """Wait until `get_state` changes."""
        while self.get_state() is last_observed_state:
            if not self._subchannels:
                await self.channel_ready()
                continue
            changes = [
                asyncio.ensure_future(subchannel.wait_for_state_change(subchannel.get_state()))
                for subchannel in self._subchannels.values()
            ]
            await asyncio.wait(changes, return_when=asyncio.FIRST_COMPLETED)
            for change in changes:
                change.cancel()

    async def channel_ready(self) -> None:
        """Wait until there is a connection to some instance.

        Raises:
            AioRpcError: None can be reached.
        """
        pick, _ = await self._connect_next(await self._route())
        pick.end(is_error=None)

    async def close(self, grace: float | None = None) -> None:
        """Close the connections, and stop following the service; see `grpc.aio.Channel.close`."""
        self._is_closed = True
        subchannels, self._subchannels = list(self._subchannels.values()), {}
        await asyncio.gather(
            self._intercepted.close(grace), *(subchannel.close(grace) for subchannel in subchannels)
        )
        cache, self._cache, self._picker = self._cache, None, None
        if cache is not None:
            await cache.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()


def _lookup_code(error: CoordinatorError) -> grpc.StatusCode:
    """Return the status of a call whose service could not be looked up."""
    is_denied = isinstance(error, PermissionDenied)
    return grpc.StatusCode.PERMISSION_DENIED if is_denied else grpc.StatusCode.UNAVAILABLE


def _not_reached(
    reason: str, code: grpc.StatusCode = grpc.StatusCode.UNAVAILABLE
) -> grpc.aio.AioRpcError:
    nothing = grpc.aio.Metadata()
    return grpc.aio.AioRpcError(code, nothing, nothing, details=reason)


async def _is_ready(subchannel: grpc.aio.Channel) -> bool:
    """Wait until a connection is established or fails; return whether it is established."""
    state = subchannel.get_state(try_to_connect=True)
    if state in PENDING:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CONNECT_SECONDS):
                while state in PENDING:
                    await subchannel.wait_for_state_change(state)
                    state = subchannel.get_state(try_to_connect=True)
    return state is READY


async def _was_never_sent(call: Any) -> bool:
    """Wait until a call has been sent; return True if it found no connection after all."""
    try:
        await call.wait_for_connection()
    except grpc.aio.AioRpcError as error:  # The caller gets it too, by awaiting the call.
        return (error.details() or "").startswith(NEVER_SENT)
    return False


async def _end_pick_after(call: grpc.aio.Call, pick: Pick) -> None:
    await call.initial_metadata()  # This also returns if the call ends without a response.
    is_waiting = call.done()
    if not is_waiting:
        pick._record_response()
    _end_pick(pick, await call.code(), is_waiting=is_waiting)


# gRPC uses each interceptor object for only one kind of method.


class _Interceptor:
    def __init__(self, channel: ServiceChannel) -> None:
        self._channel = channel


class _UnaryUnary(_Interceptor, grpc.aio.UnaryUnaryClientInterceptor):
    async def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
        return await self._channel._start_call("unary_unary", details, request)


class _UnaryStream(_Interceptor, grpc.aio.UnaryStreamClientInterceptor):
    async def intercept_unary_stream(self, continuation: Any, details: Any, request: Any) -> Any:
        return await self._channel._start_call("unary_stream", details, request)


class _StreamUnary(_Interceptor, grpc.aio.StreamUnaryClientInterceptor):
    async def intercept_stream_unary(self, continuation: Any, details: Any, requests: Any) -> Any:
        return await self._channel._start_call("stream_unary", details, requests)


class _StreamStream(_Interceptor, grpc.aio.StreamStreamClientInterceptor):
    async def intercept_stream_stream(self, continuation: Any, details: Any, requests: Any) -> Any:
        return await self._channel._start_call("stream_stream", details, requests)


# ---------------------------------------------------------------- threads


class NotReached(grpc.RpcError):
    """No instance of a service can be reached."""

    def __init__(self, reason: str, code: grpc.StatusCode = grpc.StatusCode.UNAVAILABLE) -> None:
        super().__init__(reason)
        self._reason, self._code = reason, code

    def code(self) -> grpc.StatusCode:
        """Return the gRPC status code."""
        return self._code

    def details(self) -> str:
        """Return the reason."""
        return self._reason


class _Subchannel:
    """A connection to one instance, and its last reported state."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel
        self._state = CONNECTING
        self._changed = threading.Condition()
        channel.subscribe(self._on_state, try_to_connect=True)

    def _on_state(self, state: grpc.ChannelConnectivity) -> None:
        with self._changed:
            self._state = state
            self._changed.notify_all()

    def drop(self) -> None:
        """Release the connection; gRPC closes it once its last call has ended."""
        self.channel.unsubscribe(self._on_state)

    @property
    def is_polled(self) -> bool:
        """Whether a gRPC thread still polls its state, as it does for up to 0.2 s."""
        state = getattr(self.channel, "_connectivity_state", None)
        return getattr(state, "polling", False)

    def is_ready(self, within: float) -> bool:
        """Wait until the connection is established or fails; return whether it is established."""
        with self._changed:
            if self._state is IDLE:  # The instance closed it, or it was idle for long.
                self.channel.unsubscribe(self._on_state)
                self.channel.subscribe(self._on_state, try_to_connect=True)
            self._changed.wait_for(lambda: self._state not in PENDING, within)
            return self._state is READY


def _close(subchannels: Sequence[_Subchannel]) -> None:
    """Close each connection once gRPC stops polling it: its thread crashes on a closed one."""
    for subchannel in subchannels:
        for _ in range(POLLS_MAX):
            if not subchannel.is_polled:
                break
            time.sleep(POLL_SECONDS)
        subchannel.channel.close()


class SyncServiceChannel(_BaseChannel["sync.Cache"], grpc.Channel):
    """The synchronous counterpart of `ServiceChannel`."""

    def __init__(
        self,
        client: sync.Client,
        service: str,
        zone: str,
        disk: str | os.PathLike[str] | None,
        connect: Callable[[str], grpc.Channel] | None,
        *,
        tags: Sequence[str] = (),
        version: str = "",
    ) -> None:
        super().__init__(client, service, zone, disk, tags, version)
        self._connect = connect or grpc.insecure_channel
        self._lock = threading.Lock()
        self._subchannels: dict[str, _Subchannel] = {}
        """The connections to instances, by host and port."""

    def _follow(self) -> Picker:
        """Open the service's cache, and return its picker."""
        with self._lock:
            self._check_open()
            if self._picker is None:
                cache = self._new_cache()
                cache.open()
                return self._keep(cache)
            return self._picker

    def _route(self) -> _Route:
        """Start routing a call; raise `NotReached` if the service can't be looked up."""
        try:
            return _Route(self._picker or self._follow(), NotReached)
        except ClientClosed:
            raise
        except CoordinatorError as error:
            raise NotReached(error.message, _lookup_code(error)) from error

    def _connect_next(self, route: _Route, deadline: float) -> tuple[Pick, grpc.Channel]:
        """Choose an instance, and wait until there is a connection to it.

        Raises:
            NotReached: None can be reached, or not in time.
        """
        while True:
            pick = route.next()
            with self._lock:
                if pick.host not in self._subchannels:
                    for host in self._subchannels.keys() - self._registered_hosts():
                        self._subchannels.pop(host).drop()
                    self._subchannels[pick.host] = _Subchannel(self._connect(pick.host))
                subchannel = self._subchannels[pick.host]
            if subchannel.is_ready(min(CONNECT_SECONDS, deadline - now())):
                return pick, subchannel.channel
            if now() >= deadline:
                pick._abandon()
                raise NotReached(TIMED_OUT, grpc.StatusCode.DEADLINE_EXCEEDED)
            route.failed(pick)

    def _callable(self, kind: str, method: str, codecs: tuple[Any, Any]) -> Any:
        return _Method(self, kind, method, codecs)

    def subscribe(
        self, callback: Callable[[grpc.ChannelConnectivity], None], try_to_connect: bool = False
    ) -> None:
        """Report ``READY`` at once: each call connects by itself."""
        callback(READY)

    def unsubscribe(self, callback: Callable[[grpc.ChannelConnectivity], None]) -> None:
        """Do nothing: see `subscribe`."""

    def close(self) -> None:
        """Close the connections, and stop following the service."""
        with self._lock:
            self._is_closed = True
            subchannels, self._subchannels = list(self._subchannels.values()), {}
            cache, self._cache, self._picker = self._cache, None, None
        for subchannel in subchannels:
            subchannel.drop()
        if subchannels:
            threading.Thread(target=_close, args=(subchannels,), daemon=True).start()
        if cache is not None:
            cache.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()


class _Method:
    """A method of a service, as stubs call it."""

    def __init__(
        self, channel: SyncServiceChannel, kind: str, method: str, codecs: tuple[Any, Any]
    ) -> None:
        self._channel, self._kind, self._method, self._codecs = channel, kind, method, codecs

    def __call__(self, request: Any, timeout: float | None = None, **options: Any) -> Any:
        return self._start_call("__call__", request, timeout, options)

    def with_call(self, request: Any, timeout: float | None = None, **options: Any) -> Any:
        """Wait for the response, and return it with the call."""
        return self._start_call("with_call", request, timeout, options)

    def future(self, request: Any, timeout: float | None = None, **options: Any) -> Any:
        """Return a future for the response, as soon as there is a connection."""
        return self._start_call("future", request, timeout, options)

    def _start_call(
        self, invocation: str, request: Any, timeout: float | None, options: Any
    ) -> Any:
        """Start a call at an instance, which counts as busy until the call ends."""
        deadline = float("inf") if timeout is None else now() + timeout
        route = self._channel._route()
        while True:
            pick, channel = self._channel._connect_next(route, deadline)
            if timeout is not None:
                timeout = max(0.0, deadline - now())
            method = getattr(channel, self._kind)(self._method, *self._codecs)
            try:
                result = getattr(method, invocation)(request, timeout=timeout, **options)
                break
            except grpc.RpcError as error:
                if "stream" not in self._kind and (error.details() or "").startswith(NEVER_SENT):
                    route.failed(pick)  # The instance has just become unreachable.
                    continue
                _end_pick(pick, error.code())
                raise
        if isinstance(result, grpc.Future):  # The call is still running.
            call: Any = result
            # Cancelling is the usual way to end a stream of responses.
            is_waiting = self._kind.endswith("unary")
            call.add_done_callback(
                lambda ended: _end_pick(pick, ended.code(), is_waiting=is_waiting)
            )
        else:
            pick.end()
        return result
