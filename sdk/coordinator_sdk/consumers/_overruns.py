"""Track the handlers that still run although their messages have returned to the group.

A thread cannot be cancelled, and no message with the same ordering value may start beside it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from .._connection.process import PROCESS

if TYPE_CHECKING:
    from .._workers.slot import Slot
    from ._consumer import Consumer
    from ._message_state import MessageState

OVERRUNS: dict[Slot, MessageState] = {}
"""Shared by the consumers of all threads, which therefore iterate over copies."""
PROCESS.after_fork(OVERRUNS.clear)


def overrun_headers(consumer: Consumer) -> list[dict[str, str]]:
    """Return the headers of the overrunning messages of a consumer's group."""
    headers = []
    for slot, message in OVERRUNS.copy().items():
        other = message.batch.consumer
        if slot.is_free or message.batch.loop.is_closed():  # A closed loop frees no slots.
            OVERRUNS.pop(slot, None)
        elif (other._namespace, other.group) == (consumer._namespace, consumer.group):
            headers.append(message.content.headers)
    return headers
