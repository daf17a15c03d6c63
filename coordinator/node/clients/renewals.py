"""Gathers the periodic renewals of many clients into one request to the leader."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.cluster_view import OnLeaseTimes

    _Renewal = tuple[list[int], OnLeaseTimes]

GATHER_MS: Final = 100
"""The shortest interval between two batches, and therefore the longest wait of a renewal."""
BATCH_LEASES: Final = 1000
"""A batch with this many leases is sent at once."""


class GatheredRenewals:
    """Renews leases in batches.

    Each request to the leader costs a round of messages between all members, which is far more than
    the renewal itself. A renewal waits only if another one was sent just before it.

    Args:
        keepalive: Renews leases, and calls back with their TTLs.
    """

    def __init__(self, keepalive: Callable[[list[int], OnLeaseTimes], None]) -> None:
        self._keepalive = keepalive
        self._waiting: list[_Renewal] = []
        self._leases: list[int] = []
        self._is_gathering = False

    def renew(self, leases: list[int], done: OnLeaseTimes) -> None:
        """Renew leases within `GATHER_MS`; ``done`` gets their TTLs, or the error."""
        self._waiting.append((leases, done))
        self._leases += leases
        if not self._is_gathering:
            self._end_interval()
        elif len(self._leases) >= BATCH_LEASES:
            self._send()

    def _end_interval(self) -> None:
        self._is_gathering = bool(self._waiting)
        if self._is_gathering:
            asyncio.get_running_loop().call_later(GATHER_MS / 1000, self._end_interval)
            self._send()

    def _send(self) -> None:
        waiting, leases, self._waiting, self._leases = self._waiting, self._leases, [], []
        self._keepalive(leases, partial(_answer, waiting))


def _answer(renewals: list[_Renewal], ttls: list[int] | CoordinatorError) -> None:
    start = 0
    for leases, done in renewals:
        done(ttls if isinstance(ttls, CoordinatorError) else ttls[start : start + len(leases)])
        start += len(leases)
