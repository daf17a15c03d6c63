"""Send the clients of a stopping member away, no faster than the other members take them over.

A move costs the client and its new member far more than a renewal. If moves queue up, renewals wait
behind them and sessions expire, whereas a client that stays here a little longer loses nothing.

A greeting goes through the log, so this member sees when a client has arrived elsewhere. Visitors
leave no such trace, and hold no sessions. They go last, so that no lock holder queues behind them.

The batches take up to 7 s, or up to 42 s on busy machines. The SDKs resend unanswered calls at the
new member, except signals and topic requests, which fail.
"""

from __future__ import annotations

import math
from asyncio import sleep
from time import monotonic
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.node.node import Node
    from coordinator.server.websocket.connection import WebSocketConnection

BATCH_CLIENTS_MIN: Final = 10
BATCHES_MAX: Final = 70
PAUSE_SECONDS: Final = 0.1
"""If the clients keep up, the whole stop fits into Docker's default timeout of 10 s."""
BATCH_SECONDS_MAX: Final = 0.6
"""The longest average time for a batch; the stop then fits into the 60 s of the deployments."""
MOVING_BATCHES_MAX: Final = 3
MOVE_SECONDS_MAX: Final = 5.0
"""A client that takes longer has probably exited, and is no longer awaited."""
FIRST_MOVE_SECONDS_MAX: Final = 2.5
"""If no client has arrived by then, they have nowhere to go, and need this member back soon."""
LEADERLESS_SECONDS_MAX: Final = 3.0
"""A shorter loss of the leader is no reason to send all remaining clients away at once."""
STANDBYS_PER_TURN: Final = 20
"""Closing thousands in one turn of the loop would take so long that the peers drop their links."""
STANDBY_PAUSE_SECONDS: Final = 0.005


async def drain(node: Node, connections: Iterable[WebSocketConnection]) -> None:
    """Send all but the last batch of clients away, and serve the remaining ones meanwhile."""
    reached_at = monotonic() if node.serving.is_serving else -math.inf
    clients = await _close_standbys(list(connections))
    # The list is emptied from its end, and visitors are not registered.
    clients.sort(key=lambda client: bool(node.connected_clients.client_of(client)))
    size = max(BATCH_CLIENTS_MIN, math.ceil(len(clients) / BATCHES_MAX))
    moves = _Moves(node)
    due_at = monotonic()
    while len(clients) > size and len(node.machine.members) > 1:
        if node.serving.is_serving:
            reached_at = monotonic()
        if node.stopped.is_set() or monotonic() >= reached_at + LEADERLESS_SECONDS_MAX:
            return
        if moves.count_pending() < MOVING_BATCHES_MAX * size or monotonic() >= due_at:
            for _ in range(size):
                moves.begin(clients.pop())
            due_at += BATCH_SECONDS_MAX
        await sleep(PAUSE_SECONDS)


async def _close_standbys(connections: list[WebSocketConnection]) -> list[WebSocketConnection]:
    """Close the standbys, so that their clients look for others; return the other connections."""
    clients = []
    closed = 0
    for connection in connections:
        if not connection.slot.is_standby:
            clients.append(connection)
            continue
        connection.shutdown()
        closed += 1
        if closed % STANDBYS_PER_TURN == 0:
            await sleep(STANDBY_PAUSE_SECONDS)
    return clients


class _Moves:
    """The clients that were sent away, and have not greeted another member yet."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._began_at = monotonic()
        self._has_any_arrived = False
        self._pending: dict[int, tuple[int, float]] = {}
        """For each client, the applied index and the time at which it was sent away."""

    def begin(self, connection: WebSocketConnection) -> None:
        """Send a client away; one that is not registered leaves no trace, and is not awaited."""
        if client := self._node.connected_clients.client_of(connection):
            self._pending[client] = self._node.machine.index, monotonic()
        connection.shutdown()

    def count_pending(self) -> int:
        """Return how many clients are worth waiting for."""
        now = monotonic()
        for client, (index, sent_at) in list(self._pending.items()):
            has_arrived = self._node.machine.requests.last_use(client) > index
            self._has_any_arrived |= has_arrived
            if has_arrived or now >= sent_at + MOVE_SECONDS_MAX:
                del self._pending[client]
        if not self._has_any_arrived and now >= self._began_at + FIRST_MOVE_SECONDS_MAX:
            return 0
        return len(self._pending)
