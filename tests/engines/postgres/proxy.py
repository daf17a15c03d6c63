"""A TCP proxy in front of PostgreSQL, which can be silent or slow."""

import asyncio
from contextlib import asynccontextmanager, suppress


class Proxy:
    """Forwards connections to the port that a function returns.

    Attributes:
        bytes_per_second: The bandwidth of each connection; 0 for no limit.
        swallowed: How many connections were accepted during a silence.
    """

    def __init__(self, target):
        self._target = target
        self._tasks = set()
        self._era = 0
        self._is_silent = False
        self.bytes_per_second = self.swallowed = 0

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        return self

    async def __aexit__(self, *error):
        self._server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks)

    def url_for(self, postgres):
        """Return a server's URL with the proxy's port."""
        port = self._server.sockets[0].getsockname()[1]
        return postgres.url.replace(f":{postgres.port}/", f":{port}/")

    @asynccontextmanager
    async def silent(self):
        """Accept connections, but never answer or close them, nor those that were open before."""
        self._is_silent, self._era = True, self._era + 1
        yield
        self._is_silent = False

    async def _serve(self, reader, writer):
        self._tasks.add(asyncio.current_task())
        era = -1 if self._is_silent else self._era
        self.swallowed += self._is_silent
        with suppress(OSError, asyncio.CancelledError):
            inner = await asyncio.open_connection("127.0.0.1", self._target())
            await asyncio.gather(
                self._pump(reader, inner[1], era), self._pump(inner[0], writer, era)
            )
        writer.transport.abort()

    async def _pump(self, reader, writer, era):
        try:
            while (data := await reader.read(65536)) and not writer.is_closing():
                if era == self._era:
                    writer.write(data)
                if self.bytes_per_second:
                    await asyncio.sleep(len(data) / self.bytes_per_second)
        finally:
            writer.transport.abort()
