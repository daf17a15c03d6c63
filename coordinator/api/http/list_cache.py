"""The URLs of cached lists, as FastAPI has parsed them.

A parsed URL depends neither on the caller nor on the state. Each request is still authorized, and
waits for its read index, before `coordinator.api.listing` looks an answer up.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from coordinator.api.answer_cache import ENTRY_OVERHEAD_BYTES, SizedLru

if TYPE_CHECKING:
    from collections.abc import Mapping

REQUEST_BYTES: Final = 4 << 20
"""The size of all parsed URLs."""
PARSED_BYTES_PER_BYTE: Final = 24
"""An upper bound for the memory that one byte of a URL takes once it is parsed."""


class ListCache(SizedLru[Struct]):
    """The requests of one member's cached lists, by their path and query."""

    def __init__(self) -> None:
        super().__init__(REQUEST_BYTES)

    def request_of(self, scope: Mapping[str, Any]) -> Struct | None:
        """Return the request that a GET of this URL stands for; None if the URL is not known."""
        return self.get((scope["raw_path"], scope["query_string"]))

    def keep_request(self, scope: Mapping[str, Any], request: Struct) -> None:
        """Remember the request that a GET of this URL stands for."""
        path, query = scope["raw_path"], scope["query_string"]
        size = ENTRY_OVERHEAD_BYTES + PARSED_BYTES_PER_BYTE * (len(path) + len(query))
        self.put((path, query), request, size)
