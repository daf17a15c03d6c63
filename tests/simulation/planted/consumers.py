"""Mistakes in consumer groups."""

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


def give_out_again_twice(take_redeliveries: Any) -> Any:
    """What comes again goes to two members."""

    def mutant(group: Any, limit: int) -> Any:
        stored = group.txn.scan(*group.all_of("again"), limit=1)
        taken = take_redeliveries(group, limit)
        if stored:
            group.txn.put(stored[0].key, stored[0].value)
        return taken

    return mutant
