"""Tells the cluster which clients are connected, so that it keeps their request history.

The request table forgets a client when many others have come since it was last known to live. So
each member tells who is connected, long before that, and only if others came. Now and then it tells
who has said goodbye. While nobody comes or goes, nothing is written.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Protocol

from coordinator.replica import requests
from coordinator.wire.command import ClientsSeen

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.replica.machine import Machine
    from coordinator.replica.requests import Outcome

BATCH: Final = 10_000
"""Clients that are named in one entry."""
GOODBYE_MS: Final = 10_000
"""How long goodbyes are gathered."""
GONE_MAX: Final = 100_000
"""Goodbyes that may wait for a leader; one that is lost is like a connection that broke."""


class Propose(Protocol):
    """A way to have a command proposed."""

    def __call__(self, body: Any, /, *, done: Callable[[Outcome], None]) -> None:
        """Propose ``body``, and tell ``done`` what became of it."""


class ConnectedClients:
    """The clients that are connected to this member.

    Args:
        machine: Gives the state machine.
        propose: Proposes a command.
    """

    def __init__(self, machine: Callable[[], Machine], propose: Propose) -> None:
        self._machine = machine
        self._propose = propose
        self._connected: dict[object, int] = {}
        self._gone: dict[int, int] = {}
        """Clients that have said goodbye, and the applied index when they did."""
        self._unreported: list[int] = []
        """Connected clients that the cluster is to hear of."""
        self._reported_registered = 0
        """How many clients had ever registered when it was last told who is connected."""
        self._due_ms = 0
        self._is_reporting = False

    def came(self, connection: object, client: int) -> None:
        """A client has been greeted on a connection; one without an id is not known to anybody."""
        if not client:
            return
        self._connected[connection] = client
        self._gone.pop(client, None)

    def went(self, connection: object, *, is_goodbye: bool) -> None:
        """A connection has ended, whether it had been greeted or not.

        Args:
            connection: The connection.
            is_goodbye: Whether its client will never ask for anything again.
        """
        client = self._connected.pop(connection, 0)
        if client and is_goodbye and len(self._gone) < GONE_MAX:
            self._gone[client] = self._machine().index

    def tick(self, now_ms: int) -> None:
        """Tell what the cluster has to know by now; to be called several times a second."""
        machine = self._machine()
        if machine.format < 2:
            self._gone.clear()
            return
        registered = machine.requests.registered
        if (
            not self._unreported
            and registered - self._reported_registered >= requests.CLIENTS_MAX // 4
        ):
            self._reported_registered = registered
            self._unreported = list(dict.fromkeys(self._connected.values()))
        if self._gone and not self._due_ms:
            self._due_ms = now_ms + GOODBYE_MS
        if not self._is_reporting and (self._unreported or 0 < self._due_ms <= now_ms):
            self._due_ms = 0
            self._report()

    def _report(self) -> None:
        here, self._unreported = self._unreported[:BATCH], self._unreported[BATCH:]
        gone = list(self._gone.items())[:BATCH]
        for client, _ in gone:
            del self._gone[client]
        self._is_reporting = True

        def on_outcome(outcome: Outcome) -> None:
            self._is_reporting = False
            if outcome.error is not None:
                self._unreported += here
                self._gone.update(gone)

        self._propose(ClientsSeen(here, gone), done=on_outcome)
