"""Read the body of an HTTP request, but keep no more of it than its caller may send."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.api.admission.untrusted import admit_size, wait_for_turn
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node


async def admitted_body(
    node: Node, caller: Caller, kind: type[Any] | None, chunks: AsyncIterator[bytes]
) -> bytes:
    """Return a body once it may be decoded; ``kind`` is the type of its request, if it has one.

    Raises:
        CoordinatorError: The body is too large for this caller.
    """
    body = bytearray()
    try:
        async for chunk in chunks:
            await admit_size(node, caller, kind, len(body) + len(chunk))
            body += chunk
    except CoordinatorError:
        await discard_body(node, caller, chunks)
        raise
    await wait_for_turn(node, caller, len(body))
    return bytes(body)


async def discard_body(node: Node, caller: Caller, chunks: AsyncIterator[bytes]) -> None:
    """Skip the rest of a refused body, as many clients read no response until they have sent it."""
    async for _ in chunks:
        await wait_for_turn(node, caller)
