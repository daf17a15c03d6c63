"""An adapter for requests that calls services by name; created by `sync.Services.adapter`.

A request keeps the URL of its service, and only its connection goes to the instance. Cookies,
redirects and authentication therefore belong to the service, whichever instance answers.
"""

from __future__ import annotations

import contextlib
import math
import ssl
import time
import weakref
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

try:
    import requests
except ModuleNotFoundError as error:
    error.add_note("`adapter()` needs the package requests: pip install requests")
    raise

import urllib3
from requests.adapters import BaseAdapter, HTTPAdapter
from urllib3.connection import HTTPConnection, HTTPSConnection
from urllib3.exceptions import ConnectTimeoutError, MaxRetryError, NewConnectionError, ProtocolError

from .._base.targets import TO, target_of
from .._connection.clock import now
from ..errors import NoInstance
from .attempts import (
    KEEP_ALIVE_SECONDS,
    PICK_AGAIN_SECONDS,
    Attempts,
    Failure,
    explain_host,
    is_service_name,
)
from .followed import SyncFollowedServices
from .loans import LookupTimeouts, Selection

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .. import sync
    from ..picker import Pick

POOLS_MAX: Final = 100
"""The number of instances to which idle connections are kept."""
IDLE_SECONDS: Final = 60.0
"""The connections to an instance that got no request for this long yield to a new instance."""
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


class NowhereToConnect(NoInstance, requests.ConnectionError, code=""):
    """A `NoInstance` error that can also be caught as an error of requests."""


class ConnectTimeout(NowhereToConnect, requests.ConnectTimeout, code=""):
    """The lookup timed out, or no instance is left and connecting to one of them timed out."""


class SSLError(NowhereToConnect, requests.exceptions.SSLError, code=""):
    """No instance is left to try, and the TLS handshake with the last one failed."""


class _Connection(HTTPConnection):
    """Expires when it is idle; urllib3 itself reuses a connection until the server closes it."""

    _expires_at = math.inf

    def getresponse(self) -> urllib3.HTTPResponse:  # type: ignore[override]
        response = super().getresponse()
        self._expires_at = now() + KEEP_ALIVE_SECONDS
        return response

    @property
    def is_connected(self) -> bool:
        return now() < self._expires_at and super().is_connected


class _TlsConnection(_Connection, HTTPSConnection):
    """Reports a failed handshake as a failure to connect, since no request has been sent yet."""

    def connect(self) -> None:
        try:
            super().connect()
        except TimeoutError as error:
            raise ConnectTimeoutError(self, "the TLS handshake timed out") from error
        except (OSError, ValueError) as error:  # A name mismatch is a `ValueError`.
            raise NewConnectionError(self, f"the TLS handshake failed: {error}") from error


class _Pool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Connection


class _TlsPool(urllib3.HTTPSConnectionPool):
    ConnectionCls = _TlsConnection


# urllib3 puts these names into its errors, which people search for in their logs.
_Connection.__name__, _Pool.__name__ = "HTTPConnection", "HTTPConnectionPool"


class _InstanceRequest(requests.PreparedRequest):
    """A request for a service, with the address of the instance that gets it."""

    def __init__(self, request: requests.PreparedRequest, host: str, port: int | None) -> None:
        super().__init__()
        urllib3.util.parse_url(f"//[{host}]" if ":" in host else f"//{host}")  # Validates the host.
        self.method, self.url, self.body = request.method, request.url, request.body
        self.headers = request.headers.copy()
        self.service = urlsplit(request.url or "").hostname or ""
        self.host, self.port = host, port
        self.headers.setdefault("Host", self.service)
        # After a redirect, requests adds the credential of a proxy that this request bypasses.
        self.headers.pop("Proxy-Authorization", None)
        self.headers.pop(TO, None)


class _InstanceAdapter(HTTPAdapter):
    """Sends each `_InstanceRequest` to its instance."""

    def init_poolmanager(self, *args: Any, **options: Any) -> None:
        super().init_poolmanager(*args, **options)
        self.poolmanager.pool_classes_by_scheme = {"http": _Pool, "https": _TlsPool}
        self._used_at: weakref.WeakKeyDictionary[object, float] = weakref.WeakKeyDictionary()

    def get_connection_with_tls_context(self, *args: Any, **options: Any) -> Any:
        pool = super().get_connection_with_tls_context(*args, **options)
        is_new = pool not in self._used_at
        self._used_at[pool] = now()
        if is_new:
            self._drop_idle_pools()
        return pool

    def _drop_idle_pools(self) -> None:
        """Release the sockets of replaced instances, which urllib3 would never look at again."""
        pools, at = self.poolmanager.pools, now()
        for key in pools.keys():  # The container itself refuses iteration.
            pool = pools.get(key)
            if pool is not None and at - self._used_at.get(pool, at) > IDLE_SECONDS:
                with contextlib.suppress(KeyError):  # Another thread was faster.
                    del pools[key]

    def build_connection_pool_key_attributes(
        self, request: requests.PreparedRequest, verify: Any, cert: Any = None
    ) -> tuple[Any, Any]:
        assert isinstance(request, _InstanceRequest)
        place, pool = super().build_connection_pool_key_attributes(request, verify, cert)
        # An instance's certificate is issued for the name of its service.
        name = {"server_hostname": request.service} if place["scheme"] == "https" else {}
        return {**place, "host": request.host, "port": request.port}, {**pool, **name}


class _InstanceResponse(requests.Response):
    """A response whose instance counts as busy until the body is read or closed."""

    _pick: Pick | None = None
    """None in a copy that was pickled."""
    _is_error = False

    def iter_content(self, *args: Any, **options: Any) -> Iterator[Any]:
        return self._until_end(super().iter_content(*args, **options))

    def _until_end(self, parts: Iterator[Any]) -> Iterator[Any]:
        try:
            yield from parts
        except (requests.ConnectionError, requests.exceptions.ChunkedEncodingError):
            self._end(is_error=True)
            raise
        self._end(is_error=self._is_error)

    def close(self) -> None:
        try:
            super().close()
        finally:
            self._end(is_error=self._is_error)

    def _end(self, *, is_error: bool) -> None:
        if self._pick is not None:
            self._pick.end(is_error=is_error)


def _reason_of(error: requests.RequestException) -> object:
    """Return the exception of urllib3 that requests has wrapped."""
    reason = error.args[0] if error.args else None
    return reason.reason if isinstance(reason, MaxRetryError) else reason


def _failure_of(error: requests.RequestException) -> Failure:
    reason = _reason_of(error)
    if isinstance(error, requests.ConnectTimeout):
        return Failure.UNSENT | Failure.TIMEOUT
    if isinstance(reason, NewConnectionError):
        return Failure.UNSENT
    # A timeout while the body is being sent arrives as a broken connection.
    cause = reason.args[-1] if isinstance(reason, ProtocolError) else None
    if isinstance(error, requests.Timeout) or isinstance(cause, TimeoutError):
        return Failure.TIMEOUT
    return Failure.DROPPED if isinstance(error, requests.ConnectionError) else Failure.LOCAL


def _is_handshake_error(error: requests.RequestException) -> bool:
    cause = getattr(_reason_of(error), "__cause__", None)
    return isinstance(cause, ssl.SSLError | ValueError)


def _timeouts_of(timeout: object) -> LookupTimeouts:
    """Return the timeouts of a request, from any form that requests accepts."""
    if isinstance(timeout, urllib3.Timeout):
        started = timeout.clone()
        started.start_connect()  # Otherwise the read timeout may be unknown.
        timeout = started.connect_timeout, started.read_timeout
    connect, read = timeout if isinstance(timeout, tuple) and len(timeout) == 2 else (timeout, 0)
    return LookupTimeouts(_seconds(connect), 0.0 if read == 0 else _seconds(read))


def _seconds(timeout: object) -> float | None:
    # An invalid value is left for requests to reject.
    return timeout if isinstance(timeout, int | float) and timeout > 0 else None


class ServiceAdapter(SyncFollowedServices, BaseAdapter):
    """Sends requests to healthy instances of services, and all others as usual."""

    _no_instance = NowhereToConnect
    _timed_out = ConnectTimeout

    def __init__(self, client: sync.Client, selection: Selection, pool_maxsize: int) -> None:
        self._pool_maxsize = pool_maxsize
        self._max_retries = urllib3.Retry(0, read=False)  # The default of requests.
        super().__init__(client, selection)

    def _open_pools(self) -> None:
        self._to_instances = _InstanceAdapter(POOLS_MAX, self._pool_maxsize)
        self._to_other_hosts = HTTPAdapter(
            pool_maxsize=self._pool_maxsize, max_retries=self._max_retries
        )

    @property
    def max_retries(self) -> urllib3.Retry:
        """The retries of requests to other hosts; a call by name tries other instances instead."""
        return self._max_retries

    @max_retries.setter
    def max_retries(self, retries: urllib3.Retry) -> None:
        self._max_retries = self._to_other_hosts.max_retries = retries

    def send(
        self,
        request: requests.PreparedRequest,
        stream: bool = False,
        timeout: Any = None,
        verify: Any = True,
        cert: Any = None,
        proxies: Any = None,
    ) -> requests.Response:
        """Send a request, and retry it on other instances where that is safe."""
        self._reset_after_fork()
        options = {"stream": stream, "timeout": timeout, "verify": verify, "cert": cert}
        url = urlsplit(request.url or "")
        host = url.hostname or ""
        try:
            if is_service_name(host) and url.port in (None, _DEFAULT_PORTS.get(url.scheme)):
                return self._send_to_service(host, request, options)
            return self._to_other_hosts.send(request, proxies=proxies, **options)
        except NowhereToConnect as error:
            error.request = request
            raise
        except requests.ConnectionError as error:
            if Failure.UNSENT in _failure_of(error):
                explain_host(error, host, url.port)
            raise

    def _send_to_service(
        self, service: str, request: requests.PreparedRequest, options: dict[str, Any]
    ) -> requests.Response:
        timeouts = _timeouts_of(options["timeout"])
        picker, method = self._picker_of(service, timeouts), request.method or ""
        is_replayable = request.body is None or isinstance(request.body, bytes | str)
        kind = NowhereToConnect
        with Attempts(
            picker,
            method,
            is_replayable=is_replayable,
            timeout=timeouts.connect,
            target=target_of(request.headers),
        ) as attempts:
            while True:
                try:
                    target = attempts.next(lambda *place: _InstanceRequest(request, *place))
                except NoInstance as error:
                    kind = ConnectTimeout if attempts.has_timed_out else kind
                    raise kind(error.message, **error.details) from None
                if target is None:
                    time.sleep(PICK_AGAIN_SECONDS)
                    continue
                try:
                    answer = self._to_instances.send(target, **options)
                except requests.RequestException as error:
                    error.request = request
                    is_untrusted = _is_handshake_error(error)
                    kind = SSLError if is_untrusted else NowhereToConnect
                    if attempts.may_retry(error, _failure_of(error)):
                        continue
                    if is_untrusted:
                        raise requests.exceptions.SSLError(*error.args, request=request) from error
                    raise
                if attempts.is_misdirected(answer.status_code, answer.headers):
                    answer.close()
                    continue
                response = _InstanceResponse()
                vars(response).update(vars(answer), request=request, connection=self)
                response._pick, response._is_error = attempts.answered(answer.status_code)
                return response

    def close(self) -> None:
        """Close the connections; the adapter stays usable, and the client keeps its copies."""
        self._to_instances.close()
        self._to_other_hosts.close()
        self._return_copies()
