"""Encode as many requests as fit into a frame, refusing only those that can never be sent.

Pure.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..errors import InvalidRequest, RequestTooLarge
from ..protocol.codec import MSGPACK

if TYPE_CHECKING:
    from collections.abc import Callable

    from msgspec import Struct

    from ..errors import CoordinatorError

ENVELOPE_BYTES = 64
"""Allowance for the frame around a single request."""


def frame(
    floor: int,
    batch: list[tuple[int, Struct]],
    clock_ms: int,
    bytes_max: int,
    refuse: Callable[[int, CoordinatorError], None],
    put_back: Callable[[list[tuple[int, Struct]], int], None],
) -> bytes:
    """Encode a batch of requests, or as many from its start as fit into one frame.

    Args:
        floor: The id of the oldest unanswered change; the cluster may forget outcomes below it.
        batch: The requests with their ids.
        clock_ms: The estimated time on the member's clock; 0 if unknown.
        bytes_max: The size limit of a frame.
        refuse: Called if the first request can't be sent; the result is empty then.
        put_back: Called with the batch and the number of requests handled, if others must wait.
    """
    count = len(batch)
    while True:
        taken = batch if count == len(batch) else batch[:count]
        problem: InvalidRequest
        try:
            payload = MSGPACK.encode_requests(floor, taken, clock_ms)
        except (ValueError, OverflowError, TypeError, RecursionError) as error:
            problem = InvalidRequest(f"{_name_of(batch[0][1])}: cannot be encoded: {error}")
            fitting = count // 2
        else:
            size = len(payload)
            if size <= bytes_max + (ENVELOPE_BYTES if count == 1 else 0):
                break
            problem = RequestTooLarge(
                f"{_name_of(batch[0][1])}: the request is {size} bytes, but the limit is "
                f"{bytes_max}",
                limit=bytes_max,
            )
            fitting = min(count // 2, count * bytes_max // size)
        if count == 1:
            refuse(batch[0][0], problem)
            payload = b""
            break
        count = max(1, fitting)
    if count < len(batch):
        put_back(batch, count)
    return payload


def _name_of(body: Struct) -> str:
    return str(body.__struct_config__.tag)
