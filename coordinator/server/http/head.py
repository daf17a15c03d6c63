"""Serve a HEAD request like the corresponding GET request, without the body."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Message, Receive, Scope, Send


def without_body(app: ASGIApp) -> ASGIApp:
    """Wrap an application to serve HEAD as GET; a stream ends right after its headers."""

    async def answer(scope: Scope, receive: Receive, send: Send) -> None:
        async def send_head(message: Message) -> None:
            if message["type"] == "http.response.start":
                await send(message)
                # This completes the response; the application then sees a disconnect.
                await send({"type": "http.response.body", "body": b""})

        await app({**scope, "method": "GET"}, receive, send_head)

    return answer
