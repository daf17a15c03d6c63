"""Re-authorize the open streams of all connections after a logout or a change of users or roles."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from coordinator.api.login.authentication import Authenticator
    from coordinator.node.node import Node

STREAMS_PER_TICK: Final = 5000
"""How many open streams one tick re-authorizes after users or roles have changed."""


class Reauthorizable(Protocol):
    """Has open streams that end when its caller loses the permission for them."""

    def reauthorize(self) -> int:
        """End the streams that the caller has lost permission for; return the cost in streams."""


class Reauthorizer:
    """Ends streams whose callers have lost permission by a logout or a change of users or roles.

    Args:
        node: The member.
        authenticator: Counts the logouts.
        connections: Lists every connection that may have streams.

    Attributes:
        calls: The open calls of etcd's clients, as keys.
    """

    def __init__(
        self,
        node: Node,
        authenticator: Authenticator,
        connections: Callable[[], Iterable[Reauthorizable]],
    ) -> None:
        self._node = node
        self._authenticator = authenticator
        self._connections = connections
        self.calls: dict[Reauthorizable, None] = {}
        self._checked = (-1, -1)  # The auth revision and the number of logouts at the last pass.
        self._waiting: deque[Reauthorizable] = deque()

    def tick(self) -> None:
        """Re-authorize a bounded number of streams; to be called several times a second."""
        if not self._waiting:
            state = (self._node.machine.auth.revision, self._authenticator.logouts)
            if state == self._checked:
                return
            self._checked = state
            self._waiting.extend(self._connections())
            self._waiting.extend(self.calls)
        budget = STREAMS_PER_TICK
        while self._waiting and budget > 0:
            budget -= 1 + self._waiting.popleft().reauthorize()
