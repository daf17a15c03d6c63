"""Count the large changes of one WebSocket against the member's budget."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.api.limits.large_changes import COUNTED_CHANGES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.api.limits.large_changes import LargeChangeBudget, LargeSender
    from coordinator_sdk.protocol.codec import Request


class ConnectionLargeChanges:
    """Tracks one WebSocket's share of the `LargeChangeBudget`."""

    def __init__(self, budget: LargeChangeBudget) -> None:
        self._budget = budget
        self._sizes: dict[int, int] = {}

    def take(
        self, connection: LargeSender, requests: Sequence[Request[Any]], size: int
    ) -> int | None:
        """Count a large message until the first change in it is answered; the others soon follow.

        Messages without one of `COUNTED_CHANGES` may wait for other clients; they do not count.

        Returns:
            The id of the request for which `answered` must be called; None if nothing is counted.
        """
        id = next((each.id for each in requests if isinstance(each.body, COUNTED_CHANGES)), None)
        if id is None or id in self._sizes:
            return None
        self._sizes[id] = size
        self._budget.take(size, connection)
        return id

    def answered(self, id: int) -> None:
        """Release the bytes counted for a request, if any."""
        if size := self._sizes.pop(id, 0):
            self._budget.release(size)

    def end(self, connection: LargeSender) -> None:
        """Release everything, as the client is gone."""
        self._budget.waiting.pop(connection, None)
        sizes, self._sizes = self._sizes, {}
        self._budget.release(sum(sizes.values()))
