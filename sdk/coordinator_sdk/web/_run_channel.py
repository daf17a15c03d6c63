"""An application's side of its connection to ``coordctl run``, which registers its port.

Each process of the application sends lines of JSON over a Unix socket: a `Report` when it starts,
when it is ready, and whenever the result of its health check changes. It receives the
status of the instance, as one line after each change.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING, Any, Final, Self

import msgspec
from msgspec.structs import replace

from .._connection.calls import start_task
from ..errors import InvalidRequest

if TYPE_CHECKING:
    from .._base.health import HealthCheck
    from .._workers.own_instances import OwnInstances

SOCKET_VARIABLE: Final = "COORD_RUN_SOCKET"
"""Names the socket on which ``coordctl run`` listens."""
NAMESPACE_VARIABLE: Final = "COORD_SERVICE_NAMESPACE"
"""Names the namespace in which it registers the port, even if the application overrides its own."""
REASON_CHARACTERS: Final = 1000


class Report(msgspec.Struct):
    """The state of one process of an application.

    Attributes:
        service: The service that it belongs to.
        options: The arguments of `coordinated` that describe the instance, unless they are default.
        is_ready: Whether its startup is complete.
        failure: Why its health check fails; empty while it passes.
    """

    service: str
    options: dict[str, Any] = {}
    is_ready: bool = False
    failure: str = ""


class RunChannel:
    """Reports to ``coordctl run`` within an ``async with``."""

    def __init__(
        self,
        service: str,
        options: dict[str, Any],
        health: HealthCheck | None,
        instances: OwnInstances,
    ) -> None:
        self._report = Report(service, options)
        self._health = health
        self._failure = ""
        self._writer: asyncio.StreamWriter | None = None
        self._instances = instances
        self._following: asyncio.Task[None] | None = None

    async def ready(self) -> None:
        """Report that startup is complete, and from now on the results of the health check."""
        if self._writer is None:
            return
        if self._health is not None:
            self._report.failure = (await self._health.run())[:REASON_CHARACTERS]
            self._health.start(self._on_check_result)
        self._report.is_ready = True
        self._send()

    async def _on_check_result(self, reason: str) -> None:
        reason = reason[:REASON_CHARACTERS]
        if reason != self._report.failure:
            self._report.failure = reason
            self._send()

    def set_failure(self, reason: str) -> None:
        """Report a failure that overrides the health check; an empty reason ends it."""
        if reason != self._failure:
            self._failure = reason
            self._send()

    def _send(self) -> None:
        if self._writer is not None and not self._writer.is_closing():
            report = replace(self._report, failure=self._failure or self._report.failure)
            self._writer.write(msgspec.json.encode(report) + b"\n")

    async def _follow_status(self, reader: asyncio.StreamReader) -> None:
        with contextlib.suppress(ConnectionError):
            async for line in reader:
                self._instances.report(self, line.decode().strip())

    async def __aenter__(self) -> Self:
        if path := os.environ.get(SOCKET_VARIABLE):
            with contextlib.suppress(OSError):
                reader, self._writer = await asyncio.open_unix_connection(path)
                self._following = start_task(self._follow_status(reader))
        ignored = [*self._report.options, *(["check"] if self._health else [])]
        if self._writer is None and ignored:
            raise InvalidRequest(
                f"{self._report.service} is registered by its parent process, which cannot be "
                f"reached to apply {', '.join(f'{name}=' for name in ignored)}: let the "
                f"application inherit {SOCKET_VARIABLE} and open that socket, or pass these "
                "settings to `coordctl run` instead"
            )
        self._send()
        return self

    async def __aexit__(self, *exc: object) -> None:
        if self._health is not None:
            self._health.stop()
        if self._following is not None:
            self._following.cancel()
        if self._writer is not None:
            self._writer.close()
