"""The `list` and `get` that most parts of a client have: locks, elections, jobs and so on."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypeVar

from .._base.arguments import Duration, to_milliseconds
from .pages import fetch_all_pages
from .part import ClientPart

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..protocol.requests import RepeatableRequest

InfoT = TypeVar("InfoT")


class Listing(ClientPart, Generic[InfoT]):
    """Provides ``list`` for `Client.locks`, `services`, `jobs` and the like."""

    _kind: ClassVar[str]  # The field of the list answer that holds the items.
    _list_request: Callable[[str, str, int, bool, int], RepeatableRequest[Any]]

    async def list(
        self,
        prefix: str = "",
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: Duration = 0,
    ) -> list[InfoT]:
        """List the objects of this kind that are in use, sorted by name.

        Args:
            prefix: Only names with this prefix.
            revision: Read as of this revision; 0 for the latest.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.
        """
        staleness_ms = to_milliseconds(max_staleness, "max_staleness")
        request = self._list_request(self._namespace, prefix, revision, serializable, staleness_ms)
        return await fetch_all_pages(self._connection, request, self._kind)


class Grants(Listing[InfoT]):
    """Provides ``get`` and ``list`` for `Client.locks`, `elections`, `jobs` and the like."""

    _get_request: Callable[[str, str, int, bool, int], RepeatableRequest[InfoT]]

    async def get(
        self,
        name: str,
        *,
        revision: int = 0,
        serializable: bool = False,
        max_staleness: Duration = 0,
    ) -> InfoT:
        """Read its current state, such as who holds it and who is waiting.

        Args:
            name: Name of the lock, semaphore, election, job or schedule.
            revision: Read as of this revision; 0 for the latest.
            serializable: See `KV.get`.
            max_staleness: See `KV.get`.

        Raises:
            NotFound: There is no such schedule, or no run of the job.
        """
        staleness_ms = to_milliseconds(max_staleness, "max_staleness")
        return await self._connection.call(
            self._get_request(self._namespace, name, revision, serializable, staleness_ms)
        )
