"""Compares the orders that the customer has placed with the records in the cluster."""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

from coordinator_sdk.sync import Client
from examples.order_system import common
from tests.support.waiting import block_until

PREFIXES = (common.SETTLED_PREFIX, common.INVOICED_PREFIX, common.SHIPPED_PREFIX)


def keys_of(orders: set[str]) -> set[str]:
    """Return the keys that some orders must leave."""
    return {prefix + order for order in orders for prefix in PREFIXES}


class Ledger:
    """Every order must be settled, invoiced and shipped, each exactly once.

    Attributes:
        excused: Orders placed after the restored backup, which may be lost.
        archived: Orders whose keys were checked and deleted.
    """

    def __init__(self, log: Path) -> None:
        self._log = log
        self.excused: set[str] = set()
        self.archived: set[str] = set()

    def placed(self) -> set[str]:
        """Return the orders that all services have accepted."""
        return set(re.findall(r"^placed (\S+)\n", self._log.read_text(), re.MULTILINE))

    def await_orders(self) -> None:
        """Wait until an order that starts after this call is complete."""
        count = len(self.placed()) + 2
        block_until("new orders", lambda: len(self.placed()) >= count)

    def compare(self, orders: set[str], versions: dict[str, int]) -> None:
        """Fail unless each key of the orders was written once, and no archived key is back."""
        archived = keys_of(self.archived)
        duplicated = [key for key, version in versions.items() if version > 1 or key in archived]
        assert not duplicated, f"duplicated orders: {duplicated[:5]}"
        lost = sorted(keys_of(orders) - versions.keys())
        assert not lost, f"lost orders: {lost[:5]}"

    def audit(self, root: Client) -> set[str]:
        """Check the orders placed so far once the workers have settled them, and return them."""
        orders = self.placed() - self.archived - self.excused

        def versions() -> dict[str, int]:
            records = [kv for prefix in PREFIXES for kv in root.kv.range(prefix=prefix).kvs]
            return {kv.key.decode(): kv.version for kv in records}

        with contextlib.suppress(AssertionError):  # The comparison names what is missing.
            block_until("settlement", lambda: keys_of(orders) <= versions().keys())
        self.compare(orders, versions())
        return orders

    def archive(self, root: Client) -> None:
        """Audit the orders and delete their keys, so that the live data does not grow."""
        orders = self.audit(root)
        for key in keys_of(orders):
            root.kv.delete(key)
        self.archived |= orders
