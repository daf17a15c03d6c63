"""HTTP requests with httpx, which is slow to import: import this module where it is needed.

They use httpx's transports and not its clients. So they log no URL, follow no redirect, decompress
nothing, and ignore the proxies of the environment.
"""

from __future__ import annotations

import ssl
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import httpx

if TYPE_CHECKING:
    from collections.abc import Iterator


@contextmanager
def os_errors() -> Iterator[None]:
    """Replace an error of httpx by the `OSError` that caused it, or else by a `ConnectionError`."""
    try:
        yield
    except httpx.TimeoutException:
        raise TimeoutError("timed out") from None
    except (httpx.LocalProtocolError, UnicodeEncodeError):  # Their messages quote the header.
        raise OSError("the API key or token must be a single line of ASCII text") from None
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        cause: BaseException | None = error
        while cause is not None and not (isinstance(cause, OSError) and cause.errno):
            cause = cause.__cause__ or cause.__context__
        raise cause or ConnectionError(str(error) or "the connection was closed") from None


def connections(tls: ssl.SSLContext | None, proxy: str | None = None) -> httpx.HTTPTransport:
    """Return a pool of connections; without ``tls``, it trusts no certificate."""
    return httpx.HTTPTransport(tls or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), proxy=proxy)


def send(
    pool: httpx.HTTPTransport, method: str, url: str, timeout: float, limit: int = 0, **parts: Any
) -> tuple[int, bytes]:
    """Send a request with the ``parts`` of `httpx.Request`; return the status and body. Blocks.

    With a ``limit``, the body must fit in so many bytes, and arrive within ``timeout`` as a whole.

    Raises:
        OSError: There is no complete response.
    """
    with os_errors():
        extensions = {"timeout": httpx.Timeout(timeout).as_dict()}
        request = httpx.Request(method, url, extensions=extensions, **parts)
        request.headers["Accept-Encoding"] = "identity"  # Otherwise a server may use any.
        response = pool.handle_request(request)
        body, deadline = bytearray(), time.monotonic() + timeout
        for chunk in response.iter_raw():
            body += chunk
            if limit and (len(body) > limit or time.monotonic() > deadline):
                raise OSError(0, "the response is too long or too slow")
        return response.status_code, bytes(body)
