"""Fetch a paginated list."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

if TYPE_CHECKING:
    from .._connection.connection import ClusterConnection
    from ..protocol.requests import RepeatableRequest

PAGE_ITEMS = 1000


async def fetch_all_pages(
    connection: ClusterConnection, request: RepeatableRequest[Any], field: str
) -> list[Any]:
    """Request a list page by page, and return all its items.

    Items that are added or removed meanwhile may or may not be included; all others appear once. A
    list at a past revision is fetched in a single answer.

    Args:
        connection: The connection to use.
        request: The request, without ``limit`` and ``page``.
        field: The field of the answer that holds the items.
    """
    is_paged = not getattr(request, "revision", 0)
    answer = await connection.call(replace(request, limit=PAGE_ITEMS) if is_paged else request)
    items: list[Any] = getattr(answer, field)
    while is_paged and answer.next:
        answer = await connection.call(replace(request, limit=PAGE_ITEMS, page=answer.next))
        items += getattr(answer, field)
    return items
