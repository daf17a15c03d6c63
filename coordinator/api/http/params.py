"""Requests with all their fields in one JSON object, as the named WebSocket protocol sends them.

The object is validated and converted like an HTTP body. It also has the fields that an HTTP route
takes from its path or query, and those that only a WebSocket can use.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.api.http.conversion import plan_of
from coordinator_sdk.protocol.requests import BaseRequest, items_of
from coordinator_sdk.protocol.tickets import TicketState

if TYPE_CHECKING:
    from msgspec import Struct

MEMBER_FIELDS: Final = frozenset({"password_hash", "secret_hash", "verified_at"})
"""Fields of requests that only the member fills in."""


def implied_defaults(kind: type[Struct]) -> dict[str, Any]:
    """Return the values of fields that a client may omit although the struct requires them."""
    required = {part.name for part in plan_of(kind).fields if part.default is None}
    return {"namespace": "default"} if "namespace" in required else {}


def stream_items(kind: type[BaseRequest[Any]]) -> tuple[type[Struct], ...]:
    """Return the item types of a request's stream, including that of a followed ticket."""
    return items_of(kind) or ((TicketState,) if "follow" in kind.__struct_fields__ else ())
