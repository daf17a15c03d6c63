"""Mutations of lock sets."""

from __future__ import annotations

from typing import Any

from coordinator.domains.locks.model import LOCKS


def look_at_one_only(can_have: Any) -> Any:
    """Whoever can have one of its locks takes them all."""
    return lambda self, txn, namespace, names, order, *, is_shared, after="": any(
        can_have(self, txn, namespace, [name], order, is_shared=is_shared, after=after)
        for name in names
    )


def give_back_one_only(end_set: Any) -> Any:
    """What was taken with a lock stays held when that one is given back."""

    def mutant(self: Any, txn: Any, namespace: str, name: str, held: Any) -> None:
        txn.delete(held.key)
        self._grant_if_available(txn, namespace, name)

    return mutant


def free_for_anybody(admit: Any) -> Any:
    """A lock that is kept for who waits for others, too, goes to whoever asks."""

    def mutant(self: Any, txn: Any, namespace: str, name: str) -> Any:
        admit(self, txn, namespace, name)
        return txn.get(self.holder_key(namespace, name))

    return mutant


def overlook_holders(is_free: Any) -> Any:
    """Whoever writes without taking the lock minds who waits for it, and not who has it."""
    return lambda txn, namespace, name: not txn.scan(*LOCKS.waiters(namespace, name), limit=1)
