"""Sets root's password when a file in the member's data directory asks for it.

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

from coordinator.api.login.periodic import PeriodicTask
from coordinator.api.reading import fresh
from coordinator.storage import root_reset_files as files
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.auth import ROOT, AuthInit, UserChangePassword

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.api.login.credentials.key_ring import KeyRing
    from coordinator.node.node import Node

EXPIRED: Final = "the request has expired; the password is unchanged"

audit = logging.getLogger("coordinator.audit")


class RootReset(PeriodicTask):
    """Serves ``coordinator reset-root-password`` and ``coordctl auth init``."""

    def __init__(self, node: Node, clock_ms: Callable[[], int], keys: KeyRing) -> None:
        super().__init__(node, clock_ms)
        self._keys = keys
        self._folder = Path(node.config.data_dir)
        self._state_owner = files.state_owner(self._folder)
        self._task: asyncio.Task[None] | None = None

    def _is_needed(self) -> bool:
        return self._task is None or self._task.done()

    def _run(self) -> None:
        if os.access(self._folder / files.REQUEST, os.R_OK):
            self._task = asyncio.ensure_future(self._serve())

    async def _serve(self) -> None:
        try:
            request = await asyncio.to_thread(files.take_request, self._folder, self._state_owner)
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
        name = "auth init" if request.init_cluster else "reset-root-password"
        origin = f"{name} by {request.author} on member {node.name}"
        command: AuthInit | UserChangePassword
        try:
            await fresh(node)
            if not request.init_cluster:
                command = UserChangePassword(ROOT, password_hash=request.password_hash)
            elif request.init_cluster == f"{node.cluster_id:x}":
                command = AuthInit(password_hash=request.password_hash)
                await self._keys.ensure_shared_secret()
            else:  # The endpoint is a tunnel to a machine with the same paths.
                return f"{self._folder} belongs to another cluster than the endpoint"
            if self._clock_ms() >= request.expires_ms or not await self._is_awaited():
                return EXPIRED
            revision = node.machine.auth.revision
            await node.execute(command, actor=ROOT, origin=origin, auth_revision=revision)
        except CoordinatorError as error:
            return str(error)
        audit.warning("root has a new password: %s", origin)
        return ""
