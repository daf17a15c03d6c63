"""Mutations of shared locks."""

from __future__ import annotations

from typing import Any


def let_readers_pass(join: Any) -> Any:
    """Whoever shares is let in, although somebody waits for the lock alone."""
    return lambda self, txn, namespace, name, holder, session: self._add_sharer(
        txn, namespace, name, holder, session
    )


def free_it_with_the_first(stop_sharing: Any) -> Any:
    """The first who goes frees the lock, although others still share it."""

    def mutant(self: Any, txn: Any, namespace: str, name: str) -> None:
        if txn.delete(self.holder_key(namespace, name)) is not None:
            self._grant_next_waiter(txn, namespace, name)

    return mutant


def leave_readers_behind(let_others_join: Any) -> Any:
    """Readers wait on when the writer in front of them has given up."""
    return lambda self, txn, namespace, name: None
