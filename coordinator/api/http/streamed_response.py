"""A response whose body is streamed until it ends or the client hangs up."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from starlette.responses import StreamingResponse

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send


class StreamedResponse(StreamingResponse):
    """Starlette's streaming response without anyio's task group, which leaves a reference cycle."""

    async def stream_response(self, send: Send) -> None:
        """Send the chunks of the body, and keep none of them while waiting for the next."""
        start = {"status": self.status_code, "headers": self.raw_headers}
        await send({"type": "http.response.start", **start})
        async for chunk in self.body_iterator:
            await send({"type": "http.response.body", "body": chunk, "more_body": True})
            del chunk
        await send({"type": "http.response.body"})

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the response."""
        writing = asyncio.create_task(self.stream_response(send))
        listening = asyncio.create_task(self.listen_for_disconnect(receive))
        listening.add_done_callback(lambda _: writing.cancel())
        try:
            await asyncio.wait([writing])
        finally:
            listening.cancel()
            writing.cancel()
        if not writing.cancelled():
            writing.result()
