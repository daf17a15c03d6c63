"""The last will of a connection: changes that are applied once its process has ended.

Python cannot stop a thread, so a process that resigned and then exited would work beside its
successor for a moment. It sends its releases as a will instead, and the end of its connection
shows that it has exited.

A proxy can end a connection too, and a member cannot tell the difference. So a client promises to
exit within `WILL_EXIT_MS` of sending its will, and the member waits for longer than that. In
any doubt the will is dropped, and the sessions expire as after a crash.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.api.field_rules import invalid
from coordinator_sdk.errors import RequestTooLarge
from coordinator_sdk.protocol.cluster import WILL_EXIT_MS
from coordinator_sdk.protocol.codec import MSGPACK

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller
    from coordinator.server.serving import Serving

WILL_BYTES_MAX: Final = 65_536
WILL_REQUESTS_MAX: Final = 1000
DELAY_SECONDS: Final = 3 * WILL_EXIT_MS / 1000
"""The shortest time from the arrival of a will until it is applied."""
LAPSE_SECONDS: Final = 2.0
"""A connection that outlasts its will by more than this belongs to a process that has not exited.

The kernel frees the memory of a process before it closes its sockets, which can take a second.
"""


class Will:
    """The changes that a client has left.

    Raises:
        CoordinatorError: The frame is too large or malformed, or has a request that is no change.
    """

    def __init__(self, serving: Serving, frame: bytes) -> None:
        if len(frame) > WILL_BYTES_MAX:
            text = f"frame: a will must be at most {WILL_BYTES_MAX} bytes"
            raise RequestTooLarge(text, field="frame", limit=WILL_BYTES_MAX)
        _, requests, failures, _ = serving.decoders[MSGPACK.name].decode_timed(frame)
        if failures:
            raise failures[0][1]
        self._changes = [request.body for request in requests]
        if len(self._changes) > WILL_REQUESTS_MAX:
            raise invalid("frame", f"a will can have at most {WILL_REQUESTS_MAX} requests")
        if not all(change.is_change for change in self._changes):
            raise invalid("frame", "a will can contain only changes")
        self._dispatcher = serving.dispatcher
        self._loop = asyncio.get_running_loop()
        self._arrived_at = self._loop.time()

    def execute(self, caller: Caller) -> None:
        """Apply the changes as the caller's own requests, unless the will has lapsed."""
        if self._loop.time() <= self._arrived_at + LAPSE_SECONDS:
            # They have no request IDs, and nobody retries them.
            self._loop.call_at(self._arrived_at + DELAY_SECONDS, self._apply, caller.greeted(0))

    def _apply(self, caller: Caller) -> None:
        calls = (self._dispatcher.call(change, caller) for change in self._changes)
        asyncio.gather(*calls, return_exceptions=True)  # The dispatcher counts each refusal.
