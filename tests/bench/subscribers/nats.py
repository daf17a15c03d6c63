"""A minimal NATS client with TLS, which reconnects and can call JetStream."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import random
import secrets
import ssl
from collections.abc import Callable, Sequence
from typing import Any

from tests.bench.subscribers.gaps import Gaps

STREAM = "bench"
RECONNECT_SECONDS = 1.0
ANSWER_SECONDS = 5.0
RETRY_SECONDS = 0.25
ATTEMPTS = 120
ACK_WAIT_SECONDS = 2
NANOSECONDS = 10**9
CONNECT = b'CONNECT {"verbose":false,"headers":true,"no_responders":true,"protocol":1}\r\n'


class NatsClient:
    """One connection, on which answers and deliveries arrive below one inbox.

    Like the official Go and Python clients by default, it stays at a server in lame duck mode
    until that closes the connection.
    """

    def __init__(
        self,
        ports: Sequence[int],
        context: ssl.SSLContext,
        on_message: Callable[[bytes], None] = lambda payload: None,
    ) -> None:
        self.port = 0
        self.gaps = Gaps()
        self._ports = itertools.cycle(random.sample(ports, len(ports)))
        self._context = context
        self._on_message = on_message
        self._inbox = f"_INBOX.{secrets.token_hex(8)}"
        self._subjects = [f"{self._inbox}.answer.*"]
        self._numbers = itertools.count()
        self._answers: dict[str, asyncio.Future[bytes]] = {}
        self._ready = asyncio.Event()
        self._writer: asyncio.StreamWriter
        self._task = asyncio.create_task(self._stay_connected())

    @property
    def connected(self) -> bool:
        return self._ready.is_set()

    def close(self) -> None:
        """Disconnect for good."""
        self._task.cancel()

    def send(self, subject: str, payload: bytes) -> None:
        """Publish without asking for an answer."""
        self._writer.write(f"PUB {subject} {len(payload)}\r\n".encode() + payload + b"\r\n")

    async def request(self, subject: str, payload: bytes) -> dict[str, Any]:
        """Repeat a request until JetStream accepts it; a message is stored only once."""
        reply = f"{self._inbox}.answer.{next(self._numbers)}"
        headers = f"NATS/1.0\r\nNats-Msg-Id: {reply}\r\n\r\n"
        line = f"HPUB {subject} {reply} {len(headers)} {len(headers) + len(payload)}\r\n"
        answer = b""
        for _ in range(ATTEMPTS):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ANSWER_SECONDS):
                    await self._ready.wait()
                    future = self._answers[reply] = asyncio.Future()
                    self._writer.write((line + headers).encode() + payload + b"\r\n")
                    answer = await future
                if answer and "error" not in (result := json.loads(answer)):
                    return result
            await asyncio.sleep(RETRY_SECONDS)
        raise ConnectionError(f"{subject} failed: {answer!r}")

    async def subscribe(self, pattern: str, replicas: int) -> None:
        """Receive new messages through a durable push consumer, which resumes by itself."""
        name = secrets.token_hex(8)
        subject = f"{self._inbox}.{name}"
        await self._ready.wait()
        self._subjects.append(subject)
        self._writer.write(_subscription(subject))
        config = {
            "durable_name": name,
            "deliver_subject": subject,
            "filter_subject": pattern,
            "deliver_policy": "new",
            "ack_policy": "explicit",
            "ack_wait": ACK_WAIT_SECONDS * NANOSECONDS,
            "num_replicas": replicas,
        }
        body = json.dumps({"stream_name": STREAM, "config": config}).encode()
        await self.request(f"$JS.API.CONSUMER.DURABLE.CREATE.{STREAM}.{name}", body)

    async def _stay_connected(self) -> None:
        for port in self._ports:
            with contextlib.suppress(OSError, EOFError):
                reader, self._writer = await asyncio.open_connection("127.0.0.1", port)
                with contextlib.closing(self._writer):
                    await reader.readuntil(b"\r\n")  # The greeting precedes TLS.
                    await self._writer.start_tls(self._context, server_hostname="127.0.0.1")
                    self._writer.write(CONNECT + b"".join(map(_subscription, self._subjects)))
                    self._ready.set()
                    self.port = port
                    self.gaps.end()
                    try:
                        await self._read(reader)
                    finally:
                        self._ready.clear()
                        self.gaps.begin("without standby")
            await asyncio.sleep(random.uniform(0, RECONNECT_SECONDS))

    async def _read(self, reader: asyncio.StreamReader) -> None:
        while True:
            verb, *fields = (await reader.readuntil(b"\r\n")).decode().split()
            if verb == "PING":
                self._writer.write(b"PONG\r\n")
            elif verb in ("MSG", "HMSG"):
                data = await reader.readexactly(int(fields.pop()) + 2)
                header_bytes = int(fields.pop()) if verb == "HMSG" else 0
                payload = data[header_bytes:-2]
                subject, _, *reply = fields
                if reply:
                    self._on_message(payload)
                    self.send(reply[0], b"+ACK")
                elif (future := self._answers.pop(subject, None)) and not future.done():
                    future.set_result(payload)


def _subscription(subject: str) -> bytes:
    return f"SUB {subject} {subject.rpartition('.')[2]}\r\n".encode()
