"""Makes a visitor's large HTTP response wait for memory, as a read over WebSocket does."""

import asyncio
from collections.abc import Awaitable, Callable

from fastapi import Request, Response

from coordinator.api.admission.large_changes import SMALL_BYTES
from coordinator.api.admission.untrusted import untrusted_account, wait_for_turn
from coordinator.api.http.credentials import transport_of
from coordinator.api.login.caller import Caller


async def answer_within_limits(
    request: Request, caller: Caller, answer: Callable[[Request], Awaitable[Response]]
) -> Response:
    """Answer a GET request; a response that does not fit is built again once there is room."""
    serving, transport = request.app.state.serving, transport_of(request.scope)
    buffers, account = serving.quotas.untrusted_buffers, untrusted_account(serving.node, caller)

    def fits(size: int) -> bool:
        return bool(buffers.room(account) > 0 or buffers.fits_reserve(account, size))

    while True:
        response = await answer(request)
        size = len(getattr(response, "body", b""))  # A stream counts its own items.
        if size <= SMALL_BYTES or fits(size):
            return response
        del response
        while not fits(size):
            retry = asyncio.Event()
            buffers.defer(account, retry.set)
            await retry.wait()
            if transport is not None and transport.is_closing():
                return Response()
            if fits(size):
                await wait_for_turn(serving.node, caller)  # Else all would build theirs at once.
