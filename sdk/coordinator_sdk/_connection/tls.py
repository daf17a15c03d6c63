"""TLS for connections to members: the context, a limit on handshakes, and explained errors."""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
import time
import weakref
from functools import cached_property
from typing import TYPE_CHECKING

from ..credentials import TLS
from ..errors import ConnectFailed, InvalidRequest
from ..protocol.frames import ALPN_STANDBY

if TYPE_CHECKING:
    from .endpoints import Endpoint

Stamp = tuple[tuple[int, int, int], ...]  # modification time, size and inode of each file

REPLACING_SECONDS = 2.0
"""How long replacing a certificate and its key is assumed to take at most."""

# The numbers are OpenSSL's verification codes, X509_V_ERR_*.
_FLAWS = {
    9: "is not valid yet: check the clocks of the client and the server",
    10: "has expired",
    23: "was revoked",
}
_UNKNOWN_ISSUER = frozenset((2, 18, 19, 20, 21))
_OTHER_NAME = frozenset((62, 64))
_WANTS_CERTIFICATE = ("CERTIFICATE_REQUIRED", "HANDSHAKE_FAILURE")
_REFUSES_CERTIFICATE = ("UNKNOWN_CA", "BAD_CERTIFICATE", "CERTIFICATE_UNKNOWN", "ACCESS_DENIED")
_NO_TLS = ("WRONG_VERSION_NUMBER", "HTTP_REQUEST", "RECORD_LAYER_FAILURE", "UNEXPECTED_MESSAGE")

ATTEMPTS_AT_ONCE = 16
STANDBYS_AT_ONCE = 4


class HandshakeLimit(asyncio.Semaphore):
    """The queue for the handshakes with one endpoint.

    Attributes:
        advanced_at: When a handshake last succeeded, which shows those who wait that it is alive.
    """

    advanced_at = float("-inf")


_handshake_limits = weakref.WeakValueDictionary[object, HandshakeLimit]()


def handshake_limit(endpoint: Endpoint, *, is_standby: bool) -> HandshakeLimit:
    """Return what limits the concurrent TLS handshakes of all clients in this event loop.

    A handshake takes milliseconds of the loop's thread. If hundreds of clients connected at once,
    the loop would fall so far behind that the connected ones would miss their renewals.

    Each endpoint has its own limit, so that a frozen member does not block the way to the others.
    Standbys have their own too, so that no urgent attempt waits behind them.
    """
    limit = HandshakeLimit(STANDBYS_AT_ONCE if is_standby else ATTEMPTS_AT_ONCE)
    if not endpoint.secure:
        return limit  # It is not shared, and so limits nothing.
    return _handshake_limits.setdefault(
        (asyncio.get_running_loop(), endpoint.url, is_standby), limit
    )


class TlsContexts:
    """Builds the SSL context from a client's `TLS`, and again whenever a file has changed."""

    def __init__(self, tls: TLS | None, alpn: tuple[str, ...] = ()) -> None:
        self._alpn = alpn
        self._tls = tls or TLS()
        self._context: ssl.SSLContext | None = None
        self._stamp: Stamp = ()

    @cached_property
    def for_standbys(self) -> TlsContexts:
        """The same settings, for handshakes that a busy member should answer last."""
        return TlsContexts(self._tls, ("http/1.1", ALPN_STANDBY))

    def context(self, endpoint: Endpoint) -> ssl.SSLContext | None:
        """Return the context for an endpoint; None if it does not use TLS.

        While the files are being replaced, the previous context stays in use.

        Raises:
            InvalidRequest: A file is unreadable or invalid.
            ConnectFailed: The files are invalid, but one has just been written, and others may
                follow, such as the key of a new certificate. Retry.
        """
        if not endpoint.secure:
            return None
        if not hasattr(self._tls, "ca"):
            raise InvalidRequest(
                f"tls: expected TLS(ca=...), got {type(self._tls).__name__}; omit it to trust the "
                "system's certificate authorities",
                field="tls",
            )
        stamp: Stamp = ()
        try:
            stamp = self._read_stamp()
            if self._context is None or stamp != self._stamp:
                self._context = self._make_context()
                if self._alpn:
                    self._context.set_alpn_protocols(self._alpn)
                self._stamp = stamp
        except InvalidRequest as error:
            if self._context is None:
                # The files may have been replaced after their times were read.
                if stamp and _was_just_written(self._read_stamp()):
                    raise ConnectFailed(error.message, endpoints=[endpoint.url]) from error
                raise
        return self._context

    def name(self, endpoint: Endpoint) -> str | None:
        """Return the name expected in the endpoint's certificate; None without TLS."""
        return (self._tls.server_name or endpoint.host) if endpoint.secure else None

    def _read_stamp(self) -> Stamp:
        stamps = []
        for name in ("ca", "cert", "key"):
            if (path := getattr(self._tls, name)) is not None:
                try:
                    with open(path, "rb") as file:
                        status = os.fstat(file.fileno())
                except OSError as error:
                    why = error.strerror or type(error).__name__
                    raise InvalidRequest(
                        f"tls.{name}: {os.fspath(path)!r} cannot be read: {why}",
                        field=f"tls.{name}",
                    ) from None
                stamps.append((status.st_mtime_ns, status.st_size, status.st_ino))
        return tuple(stamps)

    def _make_context(self) -> ssl.SSLContext:
        from ..trust import PEM_RULE, dialling_context  # Only TLS needs this module.

        tls = self._tls
        try:
            return tls.context()
        except (ssl.SSLError, OSError) as error:
            if error.strerror == PEM_RULE:
                raise InvalidRequest(f"tls: {error.filename!r}: {PEM_RULE}", field="tls") from None
            reason = str(getattr(error, "reason", None) or "")
        with contextlib.suppress(ssl.SSLError, OSError):
            if tls.cert is not None:
                dialling_context(tls.ca)  # If this succeeds, the client's certificate is at fault.
                raise _unusable(tls, reason)
        raise InvalidRequest(
            f"tls.ca: {os.fspath(tls.ca or '')!r} contains no PEM certificate", field="tls.ca"
        )


def _unusable(tls: TLS, reason: str) -> InvalidRequest:
    """Return an error that says which file of the client certificate is unusable, and why."""
    from ..trust import is_encrypted

    assert tls.cert is not None
    key = tls.cert if tls.key is None else tls.key
    with open(key, "rb") as file:
        has_password = is_encrypted(file.read())
    name, path = ("cert", tls.cert) if tls.key is None else ("key", key)
    if has_password and not tls.password:
        why = "is encrypted: pass its password as tls=TLS(password=...)"
    elif has_password and reason in ("", "BAD_DECRYPT", "BAD_PASSWORD_READ"):
        why = "is encrypted with a different password than the one in tls=TLS(password=...)"
    elif reason == "KEY_VALUES_MISMATCH":
        name, path = "cert", tls.cert
        why = (
            "does not match the private key; if the file contains several certificates, the "
            "client's own must be the first"
        )
    else:
        name, path = "cert", tls.cert
        why = "does not contain a PEM certificate and its key"
    return InvalidRequest(f"tls.{name}: {os.fspath(path)!r} {why}", field=f"tls.{name}")


def _was_just_written(stamp: Stamp) -> bool:
    return any(
        abs(time.time() - changed_ns / 1e9) < REPLACING_SECONDS for changed_ns, _, _ in stamp
    )


def explain_tls_error(error: Exception, endpoint: Endpoint) -> tuple[Exception, bool]:
    """Turn a TLS error into one that says how to fix it; return other errors unchanged.

    Returns:
        The error, and whether it is certain to recur.
    """
    if isinstance(error, ssl.SSLError):
        return _connect_error(f"{endpoint.url} {_why(error, endpoint)}", error, endpoint), True
    if endpoint.secure and isinstance(error, ConnectionResetError):
        text = (
            f"{endpoint.url} reset the connection during the TLS handshake; if it does not use "
            f"TLS, use http://{endpoint.authority}. If it is a load balancer, it may have no "
            "healthy member"
        )
        return _connect_error(text, error, endpoint), False
    return error, False


def _connect_error(text: str, error: Exception, endpoint: Endpoint) -> ConnectFailed:
    failure = ConnectFailed(text, endpoints=[endpoint.url], is_listening=True)
    failure.__cause__ = error
    return failure


def explain_silence(endpoint: Endpoint) -> str:
    """Explain a connection that was closed before anything was received on it."""
    reply = f"{endpoint.url} closed the connection without an answer"
    if endpoint.secure:
        return f"{reply}; it may require a client certificate, tls=TLS(cert=..., key=...)"
    return f"{reply}; if it speaks TLS, use https://{endpoint.authority}"


def _why(error: Exception, endpoint: Endpoint) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return _why_not_trusted(error)
    reason = str(getattr(error, "reason", None) or "")
    if any(word in reason for word in _NO_TLS):
        return f"does not speak TLS: use http://{endpoint.authority}, or enable TLS on the server"
    if any(word in reason for word in _WANTS_CERTIFICATE):
        return "requires a client certificate: pass tls=TLS(cert=..., key=...)"
    if any(word in reason for word in _REFUSES_CERTIFICATE):
        return (
            "does not accept the certificate of this client, given as tls=TLS(cert=...): check "
            "that it is valid and issued by a CA that the server trusts"
        )
    return f"cannot be reached over TLS: {reason or error}"


def _why_not_trusted(error: ssl.SSLCertVerificationError) -> str:
    code = error.verify_code
    if code in _OTHER_NAME:
        return (
            "presents a certificate for another name: use that name as the host, or pass "
            "tls=TLS(server_name=...)"
        )
    if code in _UNKNOWN_ISSUER:
        return (
            "presents a certificate whose issuer this client does not trust: pass the CA "
            "certificate file as tls=TLS(ca=...)"
        )
    flaw = _FLAWS.get(code, f"cannot be trusted: {error.verify_message}")
    return f"presents a certificate that {flaw}"
