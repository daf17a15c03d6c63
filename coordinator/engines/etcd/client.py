"""A client for etcd that fails over between its members.

It leaves an endpoint that fails, is a learner or does not respond. The certificate and key are
reloaded for each connection. Rejected credentials are fatal at startup, and an outage afterwards.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import ssl
from collections import deque
from typing import TYPE_CHECKING, Final

from coordinator.config import parse_url
from coordinator.engines.etcd.grpc_client import (
    LOGIN,
    CallFailed,
    GrpcConnection,
    OutgoingCall,
    dial,
)
from coordinator.engines.etcd.releases import check_release
from coordinator.engines.etcd.settings import tls_context
from coordinator.engines.shared.core.ports import LogError, LogFull, LogRefused, LogUnreachable
from coordinator.net.grpc.classes import METHODS
from coordinator.net.grpc.codes import Code
from coordinator.net.lookups import Target, resolve
from coordinator.wire.etcd_texts import NO_SPACE
from coordinator_sdk.files import read_secret
from coordinator_sdk.protocol.auth import (
    AUTH_FAILED,
    AUTH_NOT_ENABLED,
    INVALID_TOKEN,
    OLD_REVISION,
    PERMISSION_DENIED,
    USER_EMPTY,
    USER_NOT_FOUND,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence
    from typing import Any

    from coordinator.config import Address, Config
    from coordinator.net.grpc.classes import Message

logger: Final = logging.getLogger("coordinator.etcdlog")

PATIENCE_S: Final = 2.0
"""Timeout of a call; each megabyte of payload adds as much again."""
TIMEOUT_FACTOR_MAX: Final = 4.0
"""Timeouts grow by up to this factor, or no call to a slow etcd would ever succeed."""
GRACE_S: Final = 0.02
"""Extra time to read an answer that arrived while this process was busy."""
LOGIN_PAUSE_S: Final = 1.0
"""Time before a refused password is tried again; etcd computes a bcrypt hash for each attempt."""
_MEMBER_FAILURES: Final = (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED)
"""Status codes that indicate a problem with the member, not with the call."""
_LEARNER: Final = "etcdserver: rpc not supported for learner"
_MEMBER_STATES: Final = (_LEARNER, "etcdserver: not capable")
"""Errors of a member that cannot serve yet: UNAVAILABLE up to 3.5, FAILED_PRECONDITION since."""
_LOGIN_NEEDED: Final = (INVALID_TOKEN, OLD_REVISION, USER_EMPTY)
"""Errors after which a new login helps."""
_USER_CHANGES: Final = (PERMISSION_DENIED, USER_NOT_FOUND, INVALID_TOKEN, OLD_REVISION)
"""Errors that occur while a user or its role is recreated, even right after a login."""
_REFUSALS: Final = (
    Code.INVALID_ARGUMENT,
    Code.PERMISSION_DENIED,
    Code.FAILED_PRECONDITION,
    Code.UNIMPLEMENTED,
    Code.UNAUTHENTICATED,
    Code.DATA_LOSS,
)


_NO_TLS: Final = ("WRONG_VERSION_NUMBER", "HTTP_REQUEST", "RECORD_LAYER_FAILURE")
_REMEDIES: Final = {
    NO_SPACE: "compact and defragment it, or raise its quota; then `etcdctl alarm disarm`",
    AUTH_FAILED: (
        "if the password was changed, put it into the file that COORDINATOR_ETCD_PASSWORD_FILE "
        "names, or restart this replica with it"
    ),
    PERMISSION_DENIED: "the etcd user needs a role with readwrite on all of --etcd-prefix",
    USER_EMPTY: "authenticate with --etcd-user or --etcd-cert",
}
"""Advice for operators, by etcd's error message."""


@contextlib.asynccontextmanager
async def lenient_timeout(seconds: float) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but do not blame the server for a stall of this process.

    When the time is up, the event loop still gets `GRACE_S` to read an answer that has arrived.
    """
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(None) as limit:
        timer = loop.call_later(seconds, lambda: limit.reschedule(loop.time() + GRACE_S))
        try:
            yield
        finally:
            timer.cancel()


class EtcdClient:
    """Makes calls to an etcd cluster.

    It keeps one connection, to one member. When that breaks or a call times out, the next call goes
    to the next member.

    Args:
        config: The endpoints and credentials.
        timeout_s: The timeout of a call.

    Attributes:
        was_authorized: Set by the caller once the user's rights have proved sufficient. From then
            on, missing rights are a temporary failure rather than a wrong configuration.
    """

    def __init__(self, config: Config, timeout_s: float = PATIENCE_S) -> None:
        self._config = config
        self._timeout_s = timeout_s
        self._timeout_factor = 1.0
        self._addresses = deque(map(parse_url, config.etcd_endpoints))
        # Spread the replicas of a cluster over the members of etcd.
        self._addresses.rotate(random.randrange(len(self._addresses)))
        self._connection: GrpcConnection | None = None
        self._connecting: asyncio.Task[GrpcConnection] | None = None
        self._renewing = asyncio.Lock()
        self._context: ssl.SSLContext | None = None
        self._is_closed = self._has_connected = False
        self._warnings: set[str] = set()
        self._password = config.etcd_password
        self._next_login_at = float("-inf")
        self.was_authorized = False

    async def call(self, name: str, request: dict[str, Any], megabytes: int = 0) -> Message:
        """Make a unary call and return its response; log in again if the token has expired.

        Args:
            name: Service and method, such as ``KV/Txn``.
            request: The fields of the request.
            megabytes: Approximate size of a large request or response, to extend the timeout.

        Raises:
            LogError: The call failed.
        """
        path = f"/etcdserverpb.{name}"
        message = METHODS[path].request(**request)
        timeout_s = self._timeout_s * (1 + megabytes)
        connection = await self._connected()
        token = connection.token
        try:
            return await self._call_with_timeout(connection, path, message, timeout_s)
        except CallFailed as failure:
            if failure.message not in _LOGIN_NEEDED or not self._config.etcd_user:
                raise self._handle_failure(connection, failure) from failure
        try:
            async with self._renewing:
                if connection.token == token:  # No concurrent call has renewed it.
                    await self._log_in(connection)
            return await self._call_with_timeout(connection, path, message, timeout_s)
        except CallFailed as failure:
            raise self._handle_failure(connection, failure) from failure

    async def do_all(
        self, operations: Sequence[dict[str, Any]], megabytes: int = 0
    ) -> list[Message]:
        """Read or delete several keys in one transaction; return each operation's response.

        Old releases refuse every transaction while they are full, even one that frees space. The
        operations then run one by one.

        Args:
            operations: Such as ``{"request_range": {"key": b"a"}}``.
            megabytes: Approximate size of large responses, to extend the timeout.

        Raises:
            LogError: The call failed.
        """
        try:
            answer = await self.call("KV/Txn", {"success": operations}, megabytes)
        except LogFull:
            names = {"request_range": "KV/Range", "request_delete_range": "KV/DeleteRange"}
            return [
                await self.call(names[kind], fields)
                for operation in operations
                for kind, fields in operation.items()
            ]
        return [getattr(part, part.WhichOneof("response")) for part in answer.responses]

    async def watch(self, request: dict[str, Any]) -> OutgoingCall:
        """Start a watch, to be read with `next_answer`.

        Args:
            request: The fields of a WatchCreateRequest.

        Raises:
            LogError: There is no connection.
        """
        path = "/etcdserverpb.Watch/Watch"
        message = METHODS[path].request(create_request=request)
        connection = await self._connected()
        try:
            return connection.begin(path, message, is_unary=False)
        except CallFailed as failure:
            raise self._handle_failure(connection, failure) from failure

    async def next_answer(self, call: OutgoingCall, within_s: float) -> Message | None:
        """Return the next response of a watch; None if none arrives in time.

        Raises:
            LogError: The watch has ended.
        """
        try:
            async with lenient_timeout(within_s):
                answer = await call.answer()
        except TimeoutError:
            return None
        except CallFailed as failure:
            raise self._handle_failure(call.connection, failure) from failure
        if answer is None:
            raise LogUnreachable("etcd ended the watch")
        return answer

    async def close(self) -> None:
        """Close the connection; calls in progress raise `LogUnreachable`."""
        self._is_closed = True
        if self._connecting is not None:
            self._connecting.cancel()
            await asyncio.wait((self._connecting,))
        if self._connection is not None:
            self._connection.close("this replica closes its connection")

    # ---------------------------------------------------------------- connecting

    async def _connected(self) -> GrpcConnection:
        """Return the connection, connecting if needed; concurrent callers share one attempt."""
        if self._connection is not None and self._connection.is_open:
            return self._connection
        if self._is_closed:
            raise LogUnreachable("the connection to etcd is closed")
        if self._connecting is None:
            self._connecting = asyncio.ensure_future(self._connect())
            self._connecting.add_done_callback(self._on_connect_done)
        connecting = self._connecting
        # Callers fail early, while the task keeps trying one member after the other.
        await asyncio.wait((connecting,), timeout=self._timeout_s / 2)
        if not connecting.done():
            raise LogUnreachable("no etcd member has responded yet")
        if connecting.cancelled():
            raise LogUnreachable("the connection to etcd is closed")
        if error := connecting.exception():
            raise type(error)(*error.args) from error
        return connecting.result()

    def _on_connect_done(self, connecting: asyncio.Task[GrpcConnection]) -> None:
        self._connecting = None
        if not connecting.cancelled() and connecting.exception() is None:
            self._connection = connecting.result()
            self._has_connected = True

    async def _connect(self) -> GrpcConnection:
        """Connect to the first usable member."""
        problems: dict[str, bool] = {}  # Each with whether it is permanent.
        for _ in range(len(self._addresses)):
            address = self._addresses[0]
            try:
                targets = await resolve(address.host, address.port)
                async with lenient_timeout(self._timeout_s * self._timeout_factor):
                    return await self._connect_to(address, targets)
            except TimeoutError:
                self._timeout_factor = min(2 * self._timeout_factor, TIMEOUT_FACTOR_MAX)
                problems[f"{address}: no answer within {self._timeout_s:g} s"] = False
            except (OSError, LogError) as error:
                problems[f"{address}: {_describe(error)}"] = self._is_refusal(error)
            self._addresses.rotate(-1)
        kind = LogRefused if all(problems.values()) else LogUnreachable
        raise kind(f"no etcd member is usable: {'; '.join(problems)}")

    async def _connect_to(self, address: Address, targets: Sequence[Target]) -> GrpcConnection:
        """Connect to a member, log in, and check its role and release."""
        connection = await dial(
            address, self._tls() if address.scheme == "https" else None, targets
        )
        try:
            if self._config.etcd_user:
                await self._log_in(connection)
            await self._check_member(connection)
        except CallFailed as failure:
            connection.close(failure.message)
            if isinstance(connection.error, ssl.SSLError):
                raise connection.error from failure
            raise self._log_error(failure) from failure
        except BaseException:
            connection.close("the member is not usable")
            raise
        return connection

    def _is_refusal(self, error: Exception) -> bool:
        """Return whether an error looks permanent, so that retrying the member is pointless."""
        if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | ssl.SSLSyscallError):
            return False
        # After a first success, a TLS error may be an expired certificate that is about to be
        # renewed.
        is_first = not self._has_connected
        return isinstance(error, LogRefused) or (is_first and isinstance(error, ssl.SSLError))

    def _tls(self) -> ssl.SSLContext:
        """Reload the certificates, which may have been renewed."""
        try:
            self._context = tls_context(self._config)
        except OSError as error:
            if self._context is None:
                raise LogRefused(str(error)) from error
            # The files may be in the middle of being replaced.
            logger.warning("%s; keeping the previous certificates", error)
        return self._context

    async def _log_in(self, connection: GrpcConnection) -> None:
        now = asyncio.get_running_loop().time
        self._reload_password()
        if now() < self._next_login_at:
            raise CallFailed(Code.INVALID_ARGUMENT, AUTH_FAILED)
        request = METHODS[LOGIN].request(name=self._config.etcd_user, password=self._password)
        try:
            answer = await self._call_with_timeout(connection, LOGIN, request, self._timeout_s)
            connection.token = answer.token
        except CallFailed as failure:
            if failure.message == AUTH_FAILED and self._has_connected:
                self._next_login_at = now() + LOGIN_PAUSE_S
            if failure.message != AUTH_NOT_ENABLED:
                raise
            connection.token = ""

    def _reload_password(self) -> None:
        """Read the password file again, if there is one; a new password may be tried at once."""
        if not (path := self._config.etcd_password_file):
            return
        try:
            password = read_secret(path)
        except (OSError, ValueError) as error:
            # The file may be in the middle of being replaced.
            self._warn_once(
                f"COORDINATOR_ETCD_PASSWORD_FILE {path}: {_describe(error)}; keeping the previous "
                "password"
            )
            return
        if password != self._password:
            self._password, self._next_login_at = password, float("-inf")

    async def _check_member(self, connection: GrpcConnection) -> None:
        path = "/etcdserverpb.Maintenance/Status"
        try:
            status = await connection.call(path, METHODS[path].request())
            if status.isLearner:
                raise CallFailed(Code.UNAVAILABLE, _LEARNER)
            release = status.version
        except CallFailed as failure:
            # Some releases show the version only to root; none of those is one that is refused.
            if failure.code != Code.PERMISSION_DENIED:
                raise
            release = ""
        verdict = check_release(release, has_users=bool(connection.token))
        if verdict.refusals and not self._config.etcd_allow_faulty:
            raise LogRefused("; ".join(verdict.refusals))
        for text in (*verdict.refusals, *verdict.warnings):
            self._warn_once(text)

    def _warn_once(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            logger.warning("%s", text)

    # ---------------------------------------------------------------- calls

    async def _call_with_timeout(
        self, connection: GrpcConnection, path: str, message: Message, timeout_s: float
    ) -> Message:
        timeout_s *= self._timeout_factor
        try:
            async with lenient_timeout(timeout_s):
                answer = await connection.call(path, message)
            self._timeout_factor = max(0.9 * self._timeout_factor, 1.0)
            return answer
        except TimeoutError:
            self._timeout_factor = min(2 * self._timeout_factor, TIMEOUT_FACTOR_MAX)
            text = f"no answer within {timeout_s:g} s"
            raise CallFailed(Code.DEADLINE_EXCEEDED, text) from None

    def _handle_failure(self, connection: GrpcConnection, failure: CallFailed) -> LogError:
        """Translate a failure; if the member is at fault, switch to the next one."""
        is_member_failure = failure.code in _MEMBER_FAILURES or failure.message in _MEMBER_STATES
        if is_member_failure and connection is self._connection:
            connection.close(failure.message)
            self._connection = None
            self._addresses.rotate(-1)
        return self._log_error(failure)

    def _log_error(self, failure: CallFailed) -> LogError:
        """Translate a gRPC status into an error of the shared log."""
        remedy = _REMEDIES.get(failure.message, "")
        text = f"etcd: {failure.message.removeprefix('etcdserver: ')}{remedy and f': {remedy}'}"
        if failure.message == NO_SPACE:
            return LogFull(text)
        # A password that has worked before is being changed, and all replicas share it.
        is_password_changed = failure.message == AUTH_FAILED and self._has_connected
        is_user_changed = failure.message in _USER_CHANGES and self.was_authorized
        if is_password_changed or is_user_changed or failure.message in _MEMBER_STATES:
            return LogUnreachable(text)
        if failure.code in _REFUSALS or "larger than max" in failure.message:
            return LogRefused(text)
        return LogUnreachable(text)


def _describe(error: Exception) -> str:
    """Describe why a member can't be used."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}"
    if isinstance(error, ssl.SSLError) and error.reason in _NO_TLS:
        return "it does not speak TLS; should its URL be http?"
    if isinstance(error, ssl.SSLError):
        return f"TLS failed: {str(error.reason or error).replace('_', ' ').lower()}"
    return str(getattr(error, "strerror", None) or error).removeprefix("etcd: ")
