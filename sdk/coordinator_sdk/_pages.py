"""Follows the pages in which long lists are answered."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

if TYPE_CHECKING:
    from ._connection.connection import ClusterConnection
    from .protocol.requests import RepeatableRequest

PAGE_ITEMS = 1000


async def whole_list(
    link: ClusterConnection, request: RepeatableRequest[Any], field: str
) -> list[Any]:
    """Ask for a list page by page, and give all of it.

    What comes or goes meanwhile may be missing or there; the rest is there once. The past does not
    change, so a list of it comes in one answer, of one revision.

    Args:
        link: Whom to ask.
        request: The request, without ``limit`` and ``page``.
        field: The field of the answers that has the list.
    """
    is_paged = not getattr(request, "revision", 0)
    answer = await link.call(replace(request, limit=PAGE_ITEMS) if is_paged else request)
    items: list[Any] = getattr(answer, field)
    while is_paged and answer.next:
        answer = await link.call(replace(request, limit=PAGE_ITEMS, page=answer.next))
        items += getattr(answer, field)
    return items
