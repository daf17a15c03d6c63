"""Receives what the processes of a `coordinated` application report to ``coordctl run``."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import tempfile
from typing import TYPE_CHECKING, Any, Final, Self

import msgspec

from coordinator.cli import output
from coordinator_sdk import _internal
from coordinator_sdk.sessions import DEFAULT_TTL
from coordinator_sdk.web._run_channel import SOCKET_VARIABLE, Report

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator_sdk.web import ServedPort

LINE_BYTES_MAX: Final = 1 << 20
STARTING: Final = "the application is starting"
IDENTITY: Final = ("address", "instance")
"""Only flags can set these, because the port may be registered before the application starts."""

_decode = msgspec.json.Decoder(Report).decode


class Reports:
    """Applies an application's reports to its port, within an ``async with``.

    Attributes:
        folder: The private folder of the socket; empty if it could not be created.
        environment: The variables that let the application find the socket.
        refusal: Why the application was stopped; empty if it was not.
    """

    def __init__(
        self, served: ServedPort, service: str, flags: dict[str, Any], stop: Callable[[], None]
    ) -> None:
        """Prepare to listen; ``flags`` are the arguments with which ``served`` was created."""
        self.refusal = ""
        self._stop = stop
        self.folder = ""
        self.environment = {SOCKET_VARIABLE: ""}  # An outer command's socket must not be inherited.
        self._served = served
        self._instances = _internal.instances_of(served)
        self._instances.on_status.add(self._send_status)
        self._service = service
        self._flags = flags
        self._options: dict[str, Any] = {}
        self._reports: dict[asyncio.StreamWriter, Report | None] = {}
        self._server: asyncio.Server | None = None

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reports[writer] = None
        self._send_status()
        try:
            while (line := await reader.readline()).endswith(b"\n"):
                report = _decode(line)
                if report.service == self._service:
                    self._reports[writer] = report
                    self._describe(report.options)
                    self._update_health()
        except ConnectionError:
            pass  # The process has died.
        except (ValueError, msgspec.DecodeError) as error:
            output.notify(f"ignoring a report from the application: {error}")
        finally:
            del self._reports[writer]
            writer.close()
            self._update_health()

    def _send_status(self) -> None:
        """Tell the processes whether to hand their parts over."""
        for writer in self._reports:
            if not writer.is_closing():
                writer.write(f"{self._instances.status_of(self._served.registration)}\n".encode())

    def _update_health(self) -> None:
        """Fail if any ready process does, or none is ready; without processes, change nothing."""
        reports = [report for report in self._reports.values() if report is not None]
        if reports:
            failures = [report.failure for report in reports if report.is_ready] or [STARTING]
            _internal.set_failure(self._served, "application", next(filter(None, failures), ""))

    def _describe(self, options: dict[str, Any]) -> None:
        """Add the application's arguments to the flags, which take precedence.

        A flag that has its default value counts as not given. An `IDENTITY` argument without its
        flag stops the application.
        """
        if options == self._options or self.refusal:
            return
        self._options, flags = options, self._flags
        if "ttl" in options and flags["ttl"] == DEFAULT_TTL:
            output.notify(f"the instance has the --ttl of coordctl run, {DEFAULT_TTL:g} s")
        if missing := [name for name in IDENTITY if name in options and not flags[name]]:
            remedy = " ".join(f"--{name} {options[name]}" for name in missing)
            self.refusal = (
                f"the application's {' and '.join(missing)} cannot be applied: pass {remedy} to "
                "coordctl run, or omit that from coordinated()"
            )
            _internal.set_failure(self._served, "arguments", self.refusal)
            self._stop()
        _internal.describe(
            self._served,
            tags=list(dict.fromkeys([*flags["tags"], *options.get("tags", ())])),
            metadata=options.get("metadata", {}) | flags["metadata"],
            zone=flags["zone"] or options.get("zone", ""),
            version=flags["version"] or options.get("version", ""),
            weight=options.get("weight", 1) if flags["weight"] == 1 else flags["weight"],
        )

    async def __aenter__(self) -> Self:
        # A read-only file system must not keep a server from starting if it has nothing to report.
        with contextlib.suppress(OSError):
            self.folder = tempfile.mkdtemp(prefix="coordctl-")
            path = f"{self.folder}/run"
            self._server = await asyncio.start_unix_server(self._serve, path, limit=LINE_BYTES_MAX)
            self.environment[SOCKET_VARIABLE] = path
        return self

    async def __aexit__(self, *exc: object) -> None:
        if self._server is not None:
            self._server.close()
        for writer in self._reports:
            writer.close()
        if self.folder:
            shutil.rmtree(self.folder, ignore_errors=True)
