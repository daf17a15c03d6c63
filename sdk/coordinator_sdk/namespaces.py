"""Add a namespace for a team, list the namespaces with their usage, and remove one."""

from __future__ import annotations

import asyncio
from typing import Final

from ._parts.pages import fetch_all_pages
from ._parts.part import ClientPart
from .errors import NotFound
from .protocol.namespaces import (
    NamespaceAdd,
    NamespaceAddResult,
    NamespaceInfo,
    NamespaceList,
    NamespaceRemove,
)

__all__ = ["NamespaceAddResult", "NamespaceInfo", "Namespaces"]

_POLL_SECONDS: Final = 0.05


class Namespaces(ClientPart):
    """The namespaces of the cluster; `Client.namespaces`."""

    async def add(
        self,
        name: str,
        *,
        prefix: str = "",
        max_bytes: int | None = None,
        max_objects: int | None = None,
    ) -> NamespaceAddResult:
        """Set up a team's namespace with its roles, key prefix and quota in one step.

        A repeated call changes only the given settings, and creates any missing roles.

        Args:
            name: The namespace.
            prefix: The prefix of its keys; by default its name and a slash.
            max_bytes: Its quota in bytes; 0 for no limit.
            max_objects: Its quota in objects; 0 for no limit.

        Raises:
            AlreadyExists: One of its role names is taken by a role that was not created for it.
            Conflict: The prefix overlaps another namespace's, the previous prefix still has keys,
                or the namespace is being removed.
        """
        return await self._connection.call(NamespaceAdd(name, prefix, max_bytes, max_objects))

    async def get(self, name: str = "") -> NamespaceInfo:
        """Read a namespace with its usage and quota; by default the client's.

        Raises:
            NotFound: The namespace has no records, quota or roles, or is not visible to the caller.
        """
        name = name or self._namespace
        info = await self._find(name)
        if info is None:
            raise NotFound(
                f"namespace {name!r} has no records, quota or roles, or you lack permission to "
                "read its usage",
                namespace=name,
            )
        return info

    async def remove(self, name: str, *, wait: bool = True) -> bool:
        """Remove a namespace with all its records, its keys, its quota and its roles.

        Once the cluster has accepted the request, it completes the removal even if the caller
        exits.

        Args:
            name: The namespace.
            wait: Whether to wait until the removal is complete.

        Returns:
            Whether there was anything to remove.

        Raises:
            Conflict: Keys under its prefix belong to another namespace.
        """
        result = await self._connection.call(NamespaceRemove(name))
        while wait:
            info = await self._find(name)
            if info is None or not info.is_removing:
                break
            await asyncio.sleep(_POLL_SECONDS)
        return result.changed

    async def _find(self, name: str) -> NamespaceInfo | None:
        first = (await self._connection.call(NamespaceList(name, limit=1))).namespaces
        return first[0] if first and first[0].name == name else None

    async def list(self, prefix: str = "") -> list[NamespaceInfo]:
        """List the namespaces that the caller may see, with their usage and quota, by name."""
        return await fetch_all_pages(self._connection, NamespaceList(prefix), "namespaces")
