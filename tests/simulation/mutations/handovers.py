"""Mutations of planned hand-overs."""

from __future__ import annotations

from typing import Any

from coordinator.state.grants.planned_handover import HandOver


def leave_the_queue_as_it_is(put_first: Any) -> Any:
    """Whoever is to follow stays where it is in the queue."""
    return lambda self, txn, namespace, name, record: None


def replace_whoever_holds(replace: Any) -> Any:
    """The time of a holder that has left ends the grant of the next one."""

    def mutant(self: HandOver, txn: Any, namespace: str, name: str, _: int, *rest: Any) -> None:
        held = txn.get(self._queue.holder_key(namespace, name))
        if held is not None:
            replace(self, txn, namespace, name, held.create_revision, *rest)

    return mutant
