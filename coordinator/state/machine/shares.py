"""Each user's share of one limit of the request table, and whose turn it is to yield. Pure."""

from __future__ import annotations

from collections import OrderedDict
from heapq import heapify, heapreplace
from itertools import takewhile
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator


class Shares:
    """Amounts by user, and the clients that hold them, least recently used first.

    Attributes:
        total: The amount of all users.
    """

    __slots__ = ("_amounts", "_clients", "total")

    def __init__(self) -> None:
        self.total = 0
        self._amounts: dict[str, int] = {}
        # Unlike a dict, this finds its first key quickly after many deletions.
        self._clients: dict[str, OrderedDict[int, None]] = {}

    def add(self, user: str, client: int, amount: int) -> None:
        """Change a client's amount. A client that is new here counts as the one used last."""
        self.total += amount
        try:
            self._amounts[user] += amount
            self._clients[user][client] = None
        except KeyError:
            self._amounts[user] = amount
            self._clients[user] = OrderedDict({client: None})

    def remove(self, user: str, client: int, amount: int) -> None:
        """Remove a client with the amount that it has left; an unknown one is ignored."""
        clients = self._clients.get(user)
        if clients is None or client not in clients:
            return
        self.total -= amount
        self._amounts[user] -= amount
        del clients[client]
        if not clients:
            del self._clients[user], self._amounts[user]

    def touch(self, user: str, client: int) -> None:
        """Make a client the one used last; an unknown one is ignored."""
        clients = self._clients.get(user)
        if clients is not None and client in clients:
            clients.move_to_end(client)

    def insert(self, user: str, client: int, amount: int, is_later: Callable[[int], bool]) -> None:
        """Add a client before those of the user's clients that were used later."""
        later = list(takewhile(is_later, reversed(self._clients.get(user, OrderedDict()))))
        self.add(user, client, amount)
        for other in reversed(later):
            self.touch(user, other)

    def by_largest_user(self) -> Iterator[int]:
        """Yield the oldest client of the user that has the most; remove it before the next."""
        largest = [(-amount, user) for user, amount in self._amounts.items()]
        heapify(largest)
        while self.total:
            _, user = largest[0]
            yield next(iter(self._clients[user]))
            heapreplace(largest, (-self._amounts.get(user, 0), user))
