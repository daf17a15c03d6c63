"""Records in the data directory that the whole cluster has been upgraded."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.environment import DiskDirectory
    from coordinator.replica.replica import Replica

_log = logging.getLogger("coordinator.node")


class Upgrade:
    """Records the cluster's format in the data directory, so that no older release opens it.

    Args:
        replica: This member's replica.
        directory: Its data directory.
        on_failure: Called with a disk error.
    """

    def __init__(
        self,
        replica: Replica,
        directory: DiskDirectory,
        *,
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._replica = replica
        self._directory = directory
        self._on_failure = on_failure
        self._task: asyncio.Task[None] | None = None

    def tick(self) -> None:
        """Start recording the format if it has risen; call it periodically."""
        format = self._replica.machine.format
        if format > self._directory.format and self._task is None:
            self._task = asyncio.create_task(self._record(format))

    async def _record(self, format: int) -> None:
        try:
            await self._directory.raise_format(format)
            _log.info("all members support format %d, which is now in use", format)
        except Exception as error:
            self._on_failure(error)
        finally:
            self._task = None

    async def settle(self) -> None:
        """Wait for a write in progress."""
        if self._task is not None:
            await self._task
