"""A model cluster for the blocking client, served from another thread."""

from __future__ import annotations

import asyncio
import threading

from tests.sdk.server import FakeServer, fake_server


class Background:
    """A model cluster served from another thread."""

    def __init__(self, port: int = 0) -> None:
        self.fake: FakeServer | None = None
        self._port = port
        self._loop = asyncio.new_event_loop()
        self._ready = threading.Event()
        self._stop: asyncio.Event | None = None
        self._thread = threading.Thread(target=self._loop.run_until_complete, args=[self._run()])

    async def _run(self) -> None:
        self._stop = asyncio.Event()
        async with fake_server(port=self._port) as self.fake:
            self._ready.set()
            await self._stop.wait()

    def __enter__(self) -> FakeServer:
        self._thread.start()
        self._ready.wait()
        assert self.fake is not None
        return self.fake

    def __exit__(self, *exc: object) -> None:
        assert self._stop is not None
        self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join()
        self._loop.close()
