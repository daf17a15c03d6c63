"""The HTTP route that waits for messages of a consumer group, and takes them."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.api.http.json_writer import HTTP_JSON
from coordinator.api.http.routes import answer_json, call
from coordinator.api.http.waiting import Wait, waiting
from coordinator.api.route import WaitingRoute
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupFollow,
    GivenBack,
    MessageSettle,
    MessagesReady,
    MessagesTaken,
    MessageTake,
)

if TYPE_CHECKING:
    from fastapi import Request, Response


async def _serve(request: Request, take: MessageTake, timeout_ms: int | None) -> Response:
    clock = asyncio.get_running_loop().time
    deadline = None if timeout_ms is None else clock() + timeout_ms / 1000
    async with waiting(request, MessagesReady) as wait:
        revision, taken = await call(request, take)
        while not (taken.deliveries or taken.gaps) and (deadline is None or clock() < deadline):
            if not wait.opened.done():
                await wait.follow(
                    ConsumerGroupFollow(take.namespace, take.name, pattern=take.pattern)
                )
                wait.end_with_session(take.session)
            try:
                async with asyncio.timeout_at(deadline):
                    if not taken.has_more:
                        await wait.next_item()
            except TimeoutError:
                deadline = 0.0  # Take once more: the notice may have gone to another consumer.
            wait.check()
            revision, taken = await call(request, take)
        encoded = await HTTP_JSON.encode_in_turns(wait.node, taken)
        if wait.has_hung_up and taken.deliveries:
            await _return_unused(wait, take, taken)
    return answer_json(request, encoded, revision)


async def _return_unused(wait: Wait, take: MessageTake, taken: MessagesTaken) -> None:
    """Return a batch that nobody is going to receive, without using up a try."""
    back = [GivenBack(delivery.number, is_unused=True) for delivery in taken.deliveries]
    await wait.undo(MessageSettle(take.namespace, take.name, take.session, taken.token, back=back))


WAITING_TAKE: Final = WaitingRoute(
    "Wait for messages, and take them",
    "Responds as soon as there are messages or gaps, or with an empty batch after `timeout_ms`. "
    "Keep the session alive meanwhile.",
    _serve,
)
