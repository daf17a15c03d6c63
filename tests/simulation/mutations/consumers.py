"""Mutations of consumer groups."""

from __future__ import annotations

from typing import Any


def forget_what_lost_members_had(take_back: Any) -> Any:
    """What a member had when its session ended comes to nobody any more."""
    return lambda txn, namespace, name, batch, reason: None


def settle_what_others_have(pop: Any) -> Any:
    """Who acknowledges a message gets it a second time: it stays in the batch."""
    return lambda batch, numbers: [
        batch.items[number] for number in numbers if number in batch.items
    ]


def give_out_again_twice(redeliver: Any) -> Any:
    """A redelivery stays in its queue, and so goes to two consumers."""

    def mutant(selection: Any, queue: tuple[bytes, bytes]) -> Any:
        txn = selection._group.txn
        stored = txn.scan(*queue, limit=1)
        has_room = redeliver(selection, queue)
        if stored:
            txn.put(stored[0].key, stored[0].value)
        return has_room

    return mutant
