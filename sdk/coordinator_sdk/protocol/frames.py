"""Frames: what one WebSocket message carries.

A client's message is ``[floor, [[id, body], ...]]``. ``id`` increases for the life of the client,
across its connections, and identifies the request in every answer. ``floor`` is the lowest id of a
change whose answer the client still waits for; the cluster may forget the outcomes below it. An
optional third element is the send time on the member's clock: the value in the last header, plus
the time since then. A change that was in transit for too long is not applied.

A server's message is
``[[cluster, member, term, revision, members, clock_ms, leaderless_ms], [item, ...]]``.
"""

from __future__ import annotations

from typing import Any

from msgspec import Raw, Struct

from .kv import Id

SUBPROTOCOL_MSGPACK = "coordinator.v1.msgpack"
SUBPROTOCOL_JSON = "coordinator.v1.json"
SUBPROTOCOL_NAMED = "coordinator.v2.json"
WEBSOCKET_PATH = "/v1/ws"
ALPN_STANDBY = "coordinator-standby"
"""Offered, and never selected, in a TLS handshake that may wait for those of other clients."""


class Header(Struct, array_like=True):
    """The member that answers, and its state.

    ``members`` changes whenever the cluster's membership does; it can't be compared across
    connections. ``clock_ms`` counts up from an arbitrary origin; 0 if the member does not send it.
    ``leaderless_ms`` is 0 while the member has a leader; otherwise it is how long the member has
    had none, and so how stale its state may be.
    """

    cluster: Id
    member: Id
    term: int
    revision: int
    members: int = 0
    clock_ms: int = 0
    leaderless_ms: int = 0

    def clock_after(self, elapsed_ms: int) -> int:
        """Return a lower bound of the member's clock, ``elapsed_ms`` after this; 0 if unknown."""
        return self.clock_ms + elapsed_ms if self.clock_ms else 0


class Result(Struct, array_like=True, tag=0):
    """The answer to request ``id``. ``revision`` is that of the write, or of the read."""

    id: int
    revision: int
    result: Raw


class Failure(Struct, array_like=True, tag=1):
    """Request ``id`` failed, or stream ``id`` ended with an error."""

    id: int
    code: str
    message: str
    details: dict[str, Any] = {}


class Stream(Struct, array_like=True, tag=2):
    """An item for each of the streams ``ids``; its type depends on the opening request."""

    ids: list[int]
    item: Raw


class Closing(Struct, array_like=True, tag=3):
    """The member is about to close the connection; ``endpoints`` are the other members'."""

    code: str
    message: str
    endpoints: list[str] = []


class Part(Struct, array_like=True, tag=4):
    """A part of an item that is too large for one message, for clients that support parts.

    The parts of one item arrive in order, possibly with other items between them. Concatenated,
    they are the encoded item.
    """

    is_last: bool
    data: bytes


Item = Result | Failure | Stream | Closing | Part
