"""Replaces root's password when a file in the member's data directory asks for it.

The change is an ordinary command in the log. So it needs no downtime, works with every engine and
format, reaches all members alike, and is recorded in the audit log.
"""

from __future__ import annotations

import asyncio
import logging
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.api.reading import fresh
from coordinator.storage import root_reset_files as files
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.auth import ROOT, UserChangePassword

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.node import Node

CHECK_MS: Final = 1000
EXPIRED: Final = "the request has expired; the password is unchanged"

audit = logging.getLogger("coordinator.audit")


class RootReset:
    """Carries out the requests of ``coordinator reset-root-password``.

    Args:
        node: The member.
        clock_ms: Returns Unix time.
    """

    def __init__(self, node: Node, clock_ms: Callable[[], int]) -> None:
        self._node = node
        self._clock_ms = clock_ms
        self._folder = Path(node.config.data_dir)
        self._next_check_ms = 0
        self._task: asyncio.Task[None] | None = None

    def tick(self) -> None:
        """Look for a request once per `CHECK_MS`."""
        now_ms = self._node.replica.now_ms
        if now_ms < self._next_check_ms or (self._task is not None and not self._task.done()):
            return
        self._next_check_ms = now_ms + CHECK_MS
        if os.access(self._folder / files.REQUEST, os.R_OK):
            self._task = asyncio.ensure_future(self._serve())

    async def _serve(self) -> None:
        try:
            request = await asyncio.to_thread(files.take_request, self._folder)
            if request is None:
                return
            result = files.ResetResult(request.id, await self._reset(request))
            if await self._is_awaited():
                await asyncio.to_thread(files.write_result, self._folder, result)
        except (OSError, msgspec.DecodeError) as error:
            audit.warning("a request to reset root's password was not answered: %s", error)

    async def _is_awaited(self) -> bool:
        return await asyncio.to_thread(files.is_awaited, self._folder)

    async def _reset(self, request: files.ResetRequest) -> str:
        """Change the password; return the error, or an empty text after a success."""
        node = self._node
        origin = f"reset-root-password by {request.author} on member {node.name}"
        try:
            await fresh(node)
            if self._clock_ms() >= request.expires_ms or not await self._is_awaited():
                return EXPIRED
            command = UserChangePassword(ROOT, password_hash=request.password_hash)
            revision = node.machine.auth.revision
            await node.execute(command, actor=ROOT, origin=origin, auth_revision=revision)
        except CoordinatorError as error:
            return str(error)
        audit.warning("root has a new password: %s", origin)
        return ""
