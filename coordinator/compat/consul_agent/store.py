"""The agent's data directory: a file for each service, the statuses, the catalog, and a lock."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import hashlib
import logging
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import msgspec

from coordinator.compat.consul_agent.definitions import ServiceDefinition
from coordinator.compat.consul_agent.errors import CannotStart
from coordinator.storage.files import DiskFiles, discard, write_file
from coordinator_sdk.protocol.services import Instance

COPY_FILE: Final = "catalog.msgpack"
INDEX_FILE: Final = "index"
STATUSES_FILE: Final = "statuses.json"
logger = logging.getLogger("coordinator.agent")


class StoredService(msgspec.Struct):
    """A registration, with its maintenance reason and the status of each check.

    Attributes:
        statuses: As of this write; `StoredStatuses` has later ones.
        incarnation: Identifies one run of the service, to which a drain applies.
        file_checks: The ids of the checks from definition files; None if no file defines it.
    """

    definition: ServiceDefinition
    maintenance: str | None
    statuses: dict[str, str]
    incarnation: str = "initial"
    file_checks: list[str] | None = None


StoredStatuses = dict[str, tuple[str, dict[str, str]]]
"""For each service, its incarnation and the status of each check."""


class StoredCatalog(msgspec.Struct):
    """The last copy of the catalog; ``confirmed_at`` is a time of the wall clock."""

    namespace: str
    cluster: int
    revision: int
    index: int
    confirmed_at: float
    instances: list[Instance]


class Store:
    """Locks a data directory, and writes its files atomically, durably and in the order of calls.

    Attributes:
        downtime: Seconds for which no agent had been running in the directory.

    Raises:
        CannotStart: The directory can't be used, or another agent has it.
    """

    def __init__(self, directory: str) -> None:
        self._root = Path(directory).absolute()
        self._services = self._root / "services"
        self._files = DiskFiles()
        try:
            self._root.mkdir(0o700, parents=True, exist_ok=True)
            self._files.make_directory(str(self._services))
            for parent in (self._root, self._root.parent):
                with contextlib.suppress(PermissionError):
                    self._files.sync_directory(str(parent))
            self._lock = os.open(self._root / "agent.lock", os.O_RDWR | os.O_CREAT, 0o600)
        except OSError as error:
            raise CannotStart(f"--data-dir {directory}: {error}") from None
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(self._lock)
            raise CannotStart(f"--data-dir {directory}: another agent is using it") from None
        self.downtime = abs(time.time() - os.fstat(self._lock).st_mtime)
        self._writer = ThreadPoolExecutor(1, "agent-store")

    def close(self) -> None:
        """Finish the writes, and release the directory."""
        self._writer.shutdown()
        os.close(self._lock)

    def mark_running(self) -> None:
        """Record that an agent is running now, for the next one's `downtime`."""
        with contextlib.suppress(OSError):  # The next agent then merely distrusts the statuses.
            os.utime(self._lock)

    def mark_left(self) -> None:
        """Make the next agent distrust the statuses, however quickly the host has rebooted."""
        with contextlib.suppress(OSError):
            os.utime(self._lock, (0, 0))

    def read_services(self) -> list[StoredService]:
        """Read all registrations.

        Raises:
            CannotStart: One is unreadable; skipping it would silently drop a service.
        """
        services = []
        for path in sorted(self._services.glob("*.json")):
            try:
                services.append(msgspec.json.decode(path.read_bytes(), type=StoredService))
            except (OSError, ValueError) as error:
                raise CannotStart(f"{path} is unreadable; repair or delete it: {error}") from None
        latest = self._read_statuses()
        for service in services:
            if latest is None:
                service.statuses = {}
            elif (saved := latest.get(service.definition.id)) and saved[0] == service.incarnation:
                service.statuses = saved[1]
        return services

    def _read_statuses(self) -> StoredStatuses | None:
        path = self._root / STATUSES_FILE
        try:
            return msgspec.json.decode(path.read_bytes(), type=StoredStatuses)
        except FileNotFoundError:
            return {}
        except (OSError, ValueError) as error:
            logger.warning("checks start with their initial status: %s: %s", path, error)
            return None

    def read_catalog(self) -> StoredCatalog | None:
        """Read the copy of the catalog; None if there is no usable one."""
        path = self._root / COPY_FILE
        try:
            return msgspec.msgpack.decode(path.read_bytes(), type=StoredCatalog)
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            logger.warning("the copy of the catalog in %s is not used: %s", path, error)
            return None

    def read_index(self) -> int:
        """Read what `write_index` wrote; 0 if there is no usable index."""
        try:
            return int((self._root / INDEX_FILE).read_bytes())
        except (OSError, ValueError):
            return 0

    async def write_service(self, id: str, service: StoredService | None) -> None:
        """Write a registration, or delete it if ``service`` is None."""
        data = None if service is None else msgspec.json.encode(service)
        await self._write(self._services, f"{hashlib.sha256(id.encode()).hexdigest()}.json", data)

    async def write_statuses(self, statuses: StoredStatuses) -> None:
        """Write the statuses of all checks."""
        await self._write(self._root, STATUSES_FILE, msgspec.json.encode(statuses))

    async def write_index(self, index: int) -> None:
        """Write the catalog's index, which is saved more often than a large catalog."""
        await self._write(self._root, INDEX_FILE, b"%d" % index)

    async def write_catalog(self, data: bytes) -> None:
        """Write the copy of the catalog, which is a `StoredCatalog` in MessagePack."""
        await self._write(self._root, COPY_FILE, data)

    async def _write(self, directory: Path, name: str, data: bytes | None) -> None:
        """Write a file in the writer thread, or delete it if ``data`` is None."""

        def write() -> None:
            if data is None:
                discard(self._files, str(directory / name))
                self._files.sync_directory(str(directory))
            else:
                write_file(self._files, str(directory), name, data)

        await asyncio.get_running_loop().run_in_executor(self._writer, write)
