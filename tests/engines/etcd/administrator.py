"""Manages the users and permissions of an etcd."""

from __future__ import annotations

from typing import Any

from tests.compat.etcd_v3.client import Grpc

PREFIX = "/ours/"
RIGHTS = {"key": PREFIX.encode(), "range_end": b"/ours0"}


class Administrator:
    """The root user of an etcd, with a connection."""

    def __init__(self, grpc: Grpc) -> None:
        self._grpc = grpc
        self._token: tuple[tuple[str, str], ...] = ()

    async def log_in(self) -> None:
        """Prove that we are root, from now on."""
        path = "/etcdserverpb.Auth/Authenticate"
        self._token = (("token", (await self._grpc.call(path, name="root", password="r")).token),)

    async def call(self, name: str, /, **fields: Any) -> Any:
        """Make a call."""
        return await self._grpc.call(f"/etcdserverpb.{name}", *self._token, **fields)

    async def grant(self) -> None:
        """Give the role its right."""
        right = {"permType": "READWRITE", **RIGHTS}
        await self.call("Auth/RoleGrantPermission", name="replica", perm=right)

    async def revoke(self) -> None:
        """Take it away."""
        await self.call("Auth/RoleRevokePermission", role="replica", **RIGHTS)
