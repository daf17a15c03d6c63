"""Declare the HTTP route of an operation; `coordinator.api.http.routes` builds and serves it."""

from __future__ import annotations

from dataclasses import KW_ONLY, dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from fastapi import Request, Response
    from msgspec import Struct

    from coordinator_sdk.errors import CoordinatorError


class StreamPosition:
    """The position of a stream, sent as the ``id`` of its events, from which it can resume.

    After a broken connection, a browser reconnects by itself and sends the last id that it saw.

    Args:
        body: The request that opens the stream.
    """

    def __init__(self, body: Any) -> None:
        self.body = body

    def resume(self, last: int, compacted: int) -> None:
        """Make the request resume after a revision.

        Args:
            last: The last revision that the client saw.
            compacted: The compact revision. If ``last`` is older, the stream restarts with the
                current state.
        """
        self.body.start_revision = last if last >= compacted else 0

    def id_of(self, item: Any) -> int | None:
        """Return the revision from which a client with this item can resume; None if unknown."""
        revision: int | None = getattr(item, "revision", None)
        return revision

    def wanted(self, item: Struct) -> Struct | None:
        """Return the part of an item that comes after the position; None if nothing does.

        Other streams share the item, so it must not be changed.
        """
        return item


@dataclass(frozen=True)
class WaitingRoute:
    """A second route of an operation, at its path plus ``/wait``, that waits for the outcome.

    It has the fields of the first route, and always ``timeout_ms``.

    Attributes:
        summary: A one-line summary.
        description: How it waits.
        serve: Takes the HTTP request, the struct and ``timeout_ms``.
        raises: Its errors in addition to those of the first route.
    """

    summary: str
    description: str
    serve: Callable[[Request, Any, int | None], Awaitable[Response]]
    raises: Sequence[type[CoordinatorError]] = ()


@dataclass(frozen=True)
class Route:
    """The HTTP route of an operation, with its documentation.

    Attributes:
        place: The method and the path below ``/v1``; ``{field}`` or ``{field:path}`` names fields.
        summary: A one-line summary; the description is the docstring of the request type.
        raises: The operation's errors in addition to the common ones, which
            `coordinator.api.http.routes` adds.
        status: The status of a successful answer.
        example: An example request body.
        descriptions: The descriptions of fields.
        defaults: Values for omitted fields of the body, where they differ from the struct's.
        position: Tracks a stream's position, so that a browser can resume it; None if it can't be
            resumed.
        adjust: Changes the request in place before it is served.
        serve: Replaces the default handler; takes the HTTP request and the struct.
        waiting: The form of this route that waits, if there is one.
    """

    place: str
    summary: str
    _: KW_ONLY
    raises: Sequence[type[CoordinatorError]] = ()
    status: int = 200
    example: Mapping[str, Any] | None = None
    descriptions: Mapping[str, str] = field(default_factory=dict)
    defaults: Mapping[str, Any] = field(default_factory=dict)
    position: type[StreamPosition] | None = None
    adjust: Callable[[Any], None] | None = None
    serve: Callable[[Request, Any], Awaitable[Response]] | None = None
    waiting: WaitingRoute | None = None
