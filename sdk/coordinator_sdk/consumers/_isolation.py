"""Keep apart the messages that must not run at the same time in one process.

A message that may have killed an earlier consumer runs alone, so that it cannot use up the tries
of others. A message waits for a handler that has lost its own message but still runs, if both have
the same ordering value. The consumers of a process may run in different threads, so this state is
only ever replaced, and those who wait for it poll.
"""

from __future__ import annotations

import threading
import weakref
from typing import TYPE_CHECKING

from .._connection.clock import now
from .._connection.process import PROCESS
from .._workers.slot import enclosing_slots

if TYPE_CHECKING:
    from .._workers.slot import Slot
    from ._consumer import Consumer
    from ._message_state import MessageState

POLL_SECONDS = 0.05
"""How often a paused reader checks whether it may continue."""
RESERVE_SECONDS = 1.0
"""How long a consumer waits for the process to become idle before it asks for its message again.

The other consumers pause twice as long, so that it can renew the reservation.
"""


class Isolation:
    """What the consumers of this process know about each other.

    Attributes:
        is_restricted: False if no consumer has to pause; saves the call of `must_pause`.
        overruns: The messages that were lost while their handlers ran, with the handlers' slots.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forget everything; the handlers of a parent process do not run in its child."""
        self.is_restricted = False
        self.overruns: tuple[tuple[MessageState, Slot], ...] = ()
        self._lock = threading.RLock()
        self._consumers: weakref.WeakSet[Consumer] = weakref.WeakSet()
        self._alone: MessageState | None = None
        self._reserved_by: weakref.ref[Consumer] | None = None
        self._reserved_at = 0.0

    def add(self, consumer: Consumer) -> None:
        """Register a consumer."""
        with self._lock:
            self._consumers.add(consumer)

    def run_alone(self, message: MessageState) -> bool:
        """Give a message the whole process; if others are running, reserve it and return False."""
        with self._lock:
            self.is_restricted = True
            if self._is_idle():
                self._alone, self._reserved_by = message, None
                return True
            self._reserved_by, self._reserved_at = weakref.ref(message.batch.consumer), now()
            return False

    def must_pause(self, consumer: Consumer) -> bool:
        """Return whether a consumer must start no message for now."""
        with self._lock:
            if self._alone is not None:
                if _is_held(self._alone):
                    return not _encloses_caller(self._alone)
                self._alone = None
            waited = now() - self._reserved_at
            if self._reserved_by is None or waited > 2 * RESERVE_SECONDS:
                self.is_restricted = False
                return False
            if self._reserved_by() is consumer:
                return waited < RESERVE_SECONDS and not self._is_idle()
            return not enclosing_slots()  # A handler that reads must be able to finish.

    def _is_idle(self) -> bool:
        return not any(
            message.is_started and _is_held(message) and not _encloses_caller(message)
            for consumer in list(self._consumers)
            for batch in list(consumer._batches)
            for message in list(batch.messages.values())
        )

    def add_overrun(self, message: MessageState, slot: Slot) -> None:
        """Note that a handler still runs although its message has returned to the group."""
        with self._lock:
            self.overruns = (*self._running_overruns(), (message, slot))

    def overrun_headers(self, consumer: Consumer) -> list[dict[str, str]]:
        """Return the headers of the overrunning messages of a consumer's group."""
        with self._lock:
            self.overruns = self._running_overruns()
            return [
                message.content.headers
                for message, _ in self.overruns
                if message.batch.consumer.group == consumer.group
                and message.batch.consumer._namespace == consumer._namespace
            ]

    def _running_overruns(self) -> tuple[tuple[MessageState, Slot], ...]:
        # Nothing frees the slots of an event loop that has been closed.
        return tuple(
            (message, slot)
            for message, slot in self.overruns
            if not (slot.is_free or message.batch.loop.is_closed())
        )


def _is_held(message: MessageState) -> bool:
    return not (message.is_settled or message.is_lost or message.batch.loop.is_closed())


def _encloses_caller(message: MessageState) -> bool:
    """Return whether the calling code is a message's handler, which must not wait for itself."""
    return message.slot in enclosing_slots()


ISOLATION = Isolation()
PROCESS.after_fork(ISOLATION.reset)
