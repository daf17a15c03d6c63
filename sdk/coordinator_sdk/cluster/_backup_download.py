"""Download a backup from a member over plain HTTP, in a thread, and verify its checksum.

A file appears under its name only once it is complete, checked and durable.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import os
import threading
from collections.abc import Callable, Iterator
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import TYPE_CHECKING, Any, BinaryIO

from msgspec import Struct

from .._threads import run_in_thread
from ..errors import (
    ClientError,
    ClusterMismatch,
    ConnectFailed,
    CoordinatorError,
    NoSpace,
    Unavailable,
    error_from_wire,
)
from ..reaching import connect
from ._backup_target import CANCELED, BackupSink, opened

if TYPE_CHECKING:
    import socket

    from .._connection.connection import ClusterConnection
    from .._connection.endpoints import Endpoint

PATH = "/v1/maintenance/snapshot"
CHUNK_BYTES = 256 << 10
DIGEST_BYTES = 32
CONNECT_SECONDS = 30.0
READ_TIMEOUT_SECONDS = 600.0
"""Generous, because the member makes the whole backup before it sends the first byte."""
READY_SECONDS = 3.0
"""The timeout of each step in asking another member whether it is ready."""
STALL_SECONDS = 30.0
"""The longest silence during the TLS handshake and after the first byte."""

Progress = Callable[[int, int], None]
"""Called with the bytes received and the total."""


class SnapshotInfo(Struct, frozen=True):
    """A backup that was taken.

    Attributes:
        size_bytes: Size of the file.
        sha256: Its digest in hexadecimal; the file ends with this digest.
        revision: The revision it holds.
    """

    size_bytes: int
    sha256: str
    revision: int


class Download:
    """One transfer. `run` blocks; `stop` may be called from any thread.

    Args:
        connection: The client's connection; its endpoints, TLS settings and credential are used.
        progress: Called after every chunk, in the thread of `run`.

    Attributes:
        may_be_stale: Whether the backup came from a member that is not serving.
    """

    def __init__(self, connection: ClusterConnection, progress: Progress | None) -> None:
        self._endpoint = endpoint = connection.endpoint
        self._others = [other for other in connection.given_endpoints if other != endpoint]
        self._is_serving = not connection.stands_still
        self._tls = {
            each: (connection.tls_contexts.context(each), connection.tls_contexts.name(each))
            for each in (endpoint, *self._others)
        }
        self.may_be_stale = False
        self._headers = dict(connection.credentials.headers())
        self._cluster = connection.protocol_state.cluster
        self._progress = progress
        self._is_stopped = threading.Event()
        self._connection = HTTPConnection(endpoint.host, endpoint.port)

    @property
    def url(self) -> str:
        """The endpoint that was asked last, and so the source of a finished backup."""
        return self._endpoint.url

    async def save(self, target: str | os.PathLike[str] | BinaryIO) -> SnapshotInfo:
        """Call `run` in a thread, and stop it upon cancellation."""
        try:
            return await run_in_thread(self.run, target)
        except asyncio.CancelledError:
            self.stop()
            raise

    def stop(self) -> None:
        """Make `run` fail soon."""
        self._is_stopped.set()
        with contextlib.suppress(OSError):
            if self._connection.sock is not None:
                self._connection.sock.shutdown(2)  # SHUT_RDWR

    def run(self, target: str | os.PathLike[str] | BinaryIO) -> SnapshotInfo:
        """Download, verify and store the backup.

        Raises:
            ConnectFailed: The member can't be reached, or the connection broke.
            ClusterMismatch: It belongs to another cluster.
            ClientError: The backup arrived damaged.
            CoordinatorError: The member refused.
            OSError: The file can't be written.
        """
        if not isinstance(target, str | os.PathLike):
            return self._transfer(target)
        with opened(target, self._is_stopped.is_set) as sink:
            return self._transfer(sink)

    def _transfer(self, file: BackupSink) -> SnapshotInfo:
        try:
            response = self._find_backup()
            self.may_be_stale = "coordinator-leaderless-ms" in response.headers
            size = int(response.headers["content-length"])
            digest = self._receive(response, file, size)
        finally:
            self._connection.close()
        if digest != response.headers["coordinator-snapshot-sha256"]:
            raise ClientError("the backup was corrupted in transit: its checksum does not match")
        return SnapshotInfo(size, digest, int(response.headers["coordinator-snapshot-revision"]))

    def _find_backup(self) -> HTTPResponse:
        """Return the response of a member that sends a backup, or raise the current one's error."""
        current = self._endpoint
        if not self._is_serving:  # If it has lost files, it sends even outdated data.
            return self._ask_others() or self._ask(current)
        try:
            return self._ask(current)
        except (NoSpace, Unavailable):
            if (response := self._ask_others()) is None:
                raise
            return response

    def _ask_others(self) -> HTTPResponse | None:
        """Ask the other endpoints that are ready; a frozen one would hold a request for minutes."""
        for endpoint in self._others:
            with contextlib.suppress(CoordinatorError), self._network_errors():
                self._open(endpoint, READY_SECONDS, READY_SECONDS)
                self._connection.request("GET", "/readyz")
                with self._connection.getresponse() as readiness:
                    if readiness.status != 200:
                        continue
                return self._ask(endpoint)
        return None

    def _ask(self, endpoint: Endpoint) -> HTTPResponse:
        with self._network_errors():
            sock = self._open(endpoint, CONNECT_SECONDS, STALL_SECONDS)
            sock.settimeout(READ_TIMEOUT_SECONDS)
            self._connection.request("GET", PATH, headers=self._headers)
            response = self._connection.getresponse()
            sock.settimeout(STALL_SECONDS)
            self._check(response)
        return response

    def _open(
        self, endpoint: Endpoint, connect_seconds: float, stall_seconds: float
    ) -> socket.socket:
        """Connect like the rest of the client, to whichever address of the host answers."""

        async def connected() -> socket.socket:
            async with asyncio.timeout(connect_seconds):
                return await connect(endpoint.host, endpoint.port)

        if self._is_stopped.is_set():
            raise ConnectFailed(CANCELED)
        self._connection.close()
        self._endpoint = endpoint
        self._connection = HTTPConnection(endpoint.host, endpoint.port)
        sock = asyncio.run(connected())
        sock.settimeout(stall_seconds)
        context, name = self._tls[endpoint]
        if context is not None:
            sock = context.wrap_socket(sock, server_hostname=name)
        self._connection.sock = sock
        return sock

    @contextlib.contextmanager
    def _network_errors(self) -> Iterator[None]:
        """Convert socket and HTTP errors in the body to `ConnectFailed`."""
        try:
            yield
        except (OSError, HTTPException) as error:
            reason = str(error) or type(error).__name__
            raise ConnectFailed(
                f"{self._endpoint.url}: the backup download failed: {reason}"
            ) from error

    def _check(self, response: HTTPResponse) -> None:
        if response.status != 200:
            raise _error_of(response)
        cluster = int(response.headers["coordinator-cluster"], 16)
        if self._cluster not in (0, cluster):
            raise ClusterMismatch(
                f"{self._endpoint.url} belongs to cluster {cluster:016x}, not to "
                f"{self._cluster:016x}",
                cluster=f"{cluster:016x}",
            )

    def _receive(self, response: HTTPResponse, file: BackupSink, size: int) -> str:
        """Copy the response to the file, verify its trailing digest, and return that digest."""
        digest = hashlib.sha256()
        tail = b""
        received = 0
        while True:
            with self._network_errors():
                chunk = response.read(CHUNK_BYTES)
            if not chunk:
                break
            if self._is_stopped.is_set():
                raise ConnectFailed(CANCELED)
            file.write(chunk)
            received += len(chunk)
            tail += chunk
            digest.update(tail[:-DIGEST_BYTES])
            tail = tail[-DIGEST_BYTES:]
            if self._progress is not None:
                self._progress(received, size)
        if received != size:
            raise ConnectFailed(f"the backup was interrupted after {received} of {size} bytes")
        if digest.digest() != tail:
            raise ClientError("the backup is damaged: its checksum does not match")
        return tail.hex()


def _error_of(response: HTTPResponse) -> Exception:
    try:
        error: dict[str, Any] = json.loads(response.read())["error"]
        return error_from_wire(error["code"], error["message"], error["details"])
    except (ValueError, KeyError, TypeError):
        return ConnectFailed(f"the backup request failed with HTTP status {response.status}")
