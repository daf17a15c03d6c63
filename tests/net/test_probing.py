"""The cluster's probes and the agent's checks decide by the status line of a response."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, NamedTuple

import pytest

from coordinator.compat.consul_agent.definitions import CheckDefinition
from coordinator.compat.consul_agent.probes import probe
from coordinator.domains.services.dialing import Dialer
from coordinator.domains.services.networks import Networks
from coordinator_sdk.protocol.services import CRITICAL, PASSING, WARNING, Instance, Probe

OK = b"HTTP/1.1 200 OK\r\n"
ERROR = b"HTTP/1.1 500 Oops\r\n"
HINTS = b"HTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\n"
TWO_BYTES = b"content-length: 2\r\n"
LARGE_HEADER = b"x-policy: " + b"a" * 5000 + b"\r\n"
FAILED = "500 Internal Server Error"
NO_ANSWER = "the connection closed without a response"
NOT_HTTP = "the response is not valid HTTP"


class Case(NamedTuple):
    """A response, and what both readers make of it.

    Attributes:
        response: The bytes that the server sends.
        reason: Why the cluster's probe fails; empty if it passes.
        status: The status of the agent's check.
        output: The beginning of that check's output.
        ending: What the server does next: ``close``, ``reset``, ``stall`` or ``stream``.
    """

    response: bytes
    reason: str
    status: str
    output: str
    ending: str = "close"


def passes(response: bytes, output: str = "200 OK", ending: str = "close") -> Case:
    """Return a case that passes for both."""
    return Case(response, "", PASSING, output, ending)


def fails(response: bytes, reason: str, ending: str = "close") -> Case:
    """Return a case that fails for both, with the same words."""
    return Case(response, reason, CRITICAL, reason.replace(": ", " "), ending)


CASES = {
    "plain": passes(OK + TWO_BYTES + b"\r\nok", "200 OK ok"),
    "no content": passes(b"HTTP/1.0 204 No Content\r\n\r\n", "204 No Content"),
    "no reason phrase": passes(b"HTTP/1.1 200\r\n\r\n"),
    "leading blank line": passes(b"\r\n" + OK + b"\r\n"),
    "status line only": passes(OK),
    "chunked": passes(OK + b"transfer-encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "200 OK ok"),
    "reset": passes(OK + b"\r\nok", ending="reset"),
    "excess body": passes(OK + TWO_BYTES + b"\r\nok, and more", "200 OK ok"),
    "204 with a body": passes(b"HTTP/1.1 204 No Content\r\n" + TWO_BYTES + b"\r\nok", "204"),
    "bare LF": passes(b"HTTP/1.1 200 OK\ncontent-type: text/plain\n\nok\n", "200 OK ok"),
    "repeated length": passes(OK + TWO_BYTES * 2 + b"\r\nok"),
    "large headers": passes(OK + LARGE_HEADER + b"\r\nok", "200 OK ok"),
    "huge headers": passes(OK + LARGE_HEADER * 20 + b"\r\n"),
    "stalled body": passes(OK + b"\r\nok", "200 OK ok", "stall"),
    "endless body": passes(OK + b"\r\nok", "200 OK ok", "stream"),
    "interim, then 200": passes(b"HTTP/1.1 100 Continue\n\n" + HINTS + OK + b"\r\n"),
    "interim, then 500": fails(HINTS + ERROR + b"\r\nno disk", f"{FAILED}: no disk"),
    "interim only": fails(HINTS, "103 Early Hints"),
    "countless interims": fails(HINTS * 2000 + OK + b"\r\n", "103 Early Hints"),
    "404": fails(b"HTTP/1.1 404 \r\ncontent-length: 0\r\n\r\n", "404 Not Found"),
    "429": Case(b"HTTP/1.1 429 X\r\n\r\n", "429 Too Many Requests", WARNING, "429"),
    "500, bare LF": fails(b"HTTP/1.1 500 X\n\nno disk\n", f"{FAILED}: no disk"),
    "500, excess body": fails(ERROR + TWO_BYTES + b"\r\nno disk", f"{FAILED}: no"),
    "500, large headers": fails(ERROR + LARGE_HEADER + b"\r\nno disk", f"{FAILED}: no disk"),
    "500, long body": fails(ERROR + b"\r\n" + b"a" * 9000, f"{FAILED}: " + "a" * 200),
    "500, stalled body": fails(ERROR + b"\r\nno disk", f"{FAILED}: no disk", "stall"),
    "500, unprintable": Case(ERROR + b"\r\nno\x07 disk\n", f"{FAILED}: no? disk", CRITICAL, FAILED),
    "500, HTML": fails(ERROR + b"Content-Type: text/html\r\n\r\n<html>", FAILED),
    "redirect": Case(b"HTTP/1.1 302 X\nLocation: /ok\n\n", "302 Found", PASSING, "200 OK moved"),
    "redirect loop": Case(b"HTTP/1.1 302 X\nLocation: /\n\n", "302 Found", CRITICAL, "more than"),
    "redirect to nowhere": fails(b"HTTP/1.1 302 X\r\n\r\n", "302 Found"),
    "another protocol": fails(b"220 mail.example.org ESMTP\r\n", NOT_HTTP, "stall"),
    "four digits": fails(b"HTTP/1.1 2000 OK\r\n\r\n", NOT_HTTP),
    "cut status line": fails(b"HTTP/1.1 200", NO_ANSWER),
    "nothing": fails(b"", NO_ANSWER),
}


@asynccontextmanager
async def serving(response: bytes, ending: str) -> AsyncIterator[int]:
    """Run a server that sends this response for every path but ``/ok``; yield its port."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError):
            request = await reader.readuntil(b"\r\n\r\n")
            writer.write(OK + b"\r\nmoved" if request.startswith(b"GET /ok ") else response)
            if ending == "reset":
                linger = struct.pack("ii", 1, 0)
                writer.get_extra_info("socket").setsockopt(
                    socket.SOL_SOCKET, socket.SO_LINGER, linger
                )
            elif ending == "stall":
                await reader.read()
            while ending == "stream" and not writer.is_closing():
                writer.write(b"." * 8192)
                await writer.drain()
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()

    async with asyncio.TaskGroup() as handlers:

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            handlers.create_task(serve(reader, writer))

        async with await asyncio.start_server(accept, "127.0.0.1", 0) as server:
            yield server.sockets[0].getsockname()[1]


async def check(port: int, timeout: float = 30, method: str = "GET") -> tuple[str, str]:
    """Run an agent's check; return its status, and its output without the title."""
    url = f"http://127.0.0.1:{port}/"
    fields: dict[str, Any] = dict.fromkeys(CheckDefinition.__struct_fields__, "")
    fields |= {"kind": "http", "target": url, "timeout": timeout, "method": method}
    status, output = await probe(
        CheckDefinition(**fields | {"headers": {}, "follows_redirects": True})
    )
    return status, output.removeprefix(f"HTTP {url}: ")


@pytest.mark.parametrize("name", CASES)
async def test_the_status_line_decides(name: str) -> None:
    """Nothing after the status line changes the result, except a redirect for the agent."""
    case = CASES[name]
    async with serving(case.response, case.ending) as port:
        instance = Instance(
            "default", "legacy", "i", 1, "127.0.0.1", port, probe=Probe("http", "/")
        )
        assert await Dialer(Networks(["127.0.0.0/8"])).ask(instance) == case.reason
        status, output = await check(port, 0.5 if case.ending == "stall" else 30)
    assert (status, output[: len(case.output)]) == (case.status, case.output)


@pytest.mark.parametrize("response", [b"", HINTS])
async def test_a_check_without_a_final_status_times_out(response: bytes) -> None:
    """The timeout fails a check until the final status line has arrived."""
    async with serving(response, "stall") as port:
        assert await check(port, 0.05) == (CRITICAL, "no answer within 0.05 s")


async def test_a_head_check_does_not_wait_for_a_body() -> None:
    """The response to HEAD ends with its headers, although they state a length."""
    async with serving(OK + TWO_BYTES + b"\r\n", "stall") as port, asyncio.timeout(20):
        assert await check(port, 3600, "HEAD") == (PASSING, "200 OK")
