"""What the targets for network protocols share: a transport in memory, a loop and a member."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from coordinator.server.serving import Serving
from tests.fuzz import Parse


class Transport:
    """Records what a protocol writes, and whether it has closed the connection."""

    def __init__(self) -> None:
        self.written = bytearray()
        self.is_closed = False
        self.is_paused = False

    def write(self, data: bytes) -> None:
        self.written += data

    def writelines(self, parts: Iterable[bytes]) -> None:
        self.written += b"".join(parts)

    def close(self) -> None:
        self.is_closed = True

    abort = close

    def is_closing(self) -> bool:
        return self.is_closed

    def can_write_eof(self) -> bool:
        return False

    def pause_reading(self) -> None:
        self.is_paused = True

    def resume_reading(self) -> None:
        self.is_paused = False

    def set_write_buffer_limits(self, high: int = 0) -> None:
        """Ignore the limits, as nothing is buffered."""

    def get_write_buffer_size(self) -> int:
        return 0

    def get_extra_info(self, name: str) -> Any:
        return None


def pieces(data: bytes, size: int) -> list[bytes]:
    """Split a stream into reads of ``size`` bytes; 0 means a single read."""
    size = size or len(data) or 1
    return [data[at : at + size] for at in range(0, len(data), size)]


async def feed(protocol: asyncio.Protocol, transport: Transport, data: bytes, size: int) -> None:
    """Deliver a stream as the event loop would: not while reading is paused, nor after a close."""
    for piece in pieces(data, size):
        if transport.is_closed:
            break
        protocol.data_received(piece)
        while transport.is_paused and not transport.is_closed:  # noqa: ASYNC110 - else a hang
            await asyncio.sleep(0)
    await asyncio.sleep(0)


class _Errors(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.records: list[logging.LogRecord] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.records.append(record)


@contextlib.contextmanager
def new_loop() -> Iterator[asyncio.AbstractEventLoop]:
    """Make an event loop that does not become the thread's current one."""
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        yield runner.get_loop()


@contextlib.contextmanager
def checked(
    loop: asyncio.AbstractEventLoop, parse: Callable[[bytes], Awaitable[bool]]
) -> Iterator[Parse]:
    """Run inputs on a loop. An exception that is only logged, as in a callback, is a fault too."""
    errors = _Errors()

    def run(data: bytes) -> bool:
        errors.records.clear()
        is_accepted = loop.run_until_complete(parse(data))
        for record in errors.records:
            if record.exc_info:
                raise AssertionError(record.getMessage()) from record.exc_info[1]
        return is_accepted

    logging.getLogger().addHandler(errors)
    try:
        yield run
    finally:
        logging.getLogger().removeHandler(errors)


@contextlib.contextmanager
def member(loop: asyncio.AbstractEventLoop, folder: Path) -> Iterator[Serving]:
    """Run a real member with all domains.

    The targets replace its request handlers. Otherwise one input could change how the next is
    treated, or make the member dial an address that the fuzzer made up.
    """
    from coordinator.all_domains import apis  # Targets without a member start faster without these.
    from tests.support.member import running

    stack = contextlib.AsyncExitStack()
    started = loop.run_until_complete(stack.enter_async_context(running(folder, domains=apis())))
    try:
        yield started.serving
    finally:
        loop.run_until_complete(stack.aclose())
