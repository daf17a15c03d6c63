"""Keeps the messages that may have crashed their consumers apart from each other. Pure.

A message that crashes its consumer soon becomes a *suspect*, and so do those that run beside it.
Messages that keep failing together, as one batch of the program, are suspects on their last try.
A session starts its suspects a few seconds apart, and never runs one on its last try beside
another. So only the guilty one runs out of tries, and no other message ever waits.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.domains.topics.consumers import records

if TYPE_CHECKING:
    from coordinator.domains.topics.consumers.open_group import OpenGroup

KIND: Final = "suspects"
APART_MS: Final = 3000
LOSSES: Final = 2
"""The number of `Item.losses` that always makes a suspect."""
FAILED_TOGETHER: Final = -1
"""The `Item.losses` of a message that is a suspect only because its batch kept failing."""

_Running = tuple[bytes, int, bool]
"""The key of a suspect's batch, when it was taken, and whether this is its last try."""
_decode = msgspec.msgpack.Decoder(list[_Running]).decode


def is_suspect(item: records.Item, tries: int) -> bool:
    """Return whether a message may crash its consumer; one loss is usually not its fault."""
    return item.losses >= LOSSES or (item.losses != 0 and item.tries + 1 >= tries)


def losses_of_batch(item: records.Item, tries: int) -> int:
    """Return the `Item.losses` of a message that is failing together with others.

    Most failures are transient, so a batch is retried whole, at least once however few its tries.
    """
    return FAILED_TOGETHER if item.tries and item.tries + 2 >= tries else 0


def admit(group: OpenGroup, session: int, is_last_try: bool) -> bool:
    """Record that this entry's batch is a suspect; False if the session must not start it now."""
    txn, key = group.txn, records.key(KIND, group.namespace, "", session)
    stored, now_ms = txn.get(key), txn.meta.clock_ms
    running = [each for each in _decode(stored.value) if txn.get(each[0])] if stored else []
    if any(is_last_try or is_last or 0 <= now_ms - at < APART_MS for _, at, is_last in running):
        return False
    running.append((group.key("batch", txn.revision), now_ms, is_last_try))
    txn.put(key, records.encode(running), lease=session)
    return True
