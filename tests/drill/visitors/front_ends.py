"""One TLS connection to each front end of a member on this machine.

Each function sends messages until the member disconnects, and yields the outcome of each request.
"""

from __future__ import annotations

import asyncio
import itertools
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import grpc
import msgspec
from websockets.asyncio.client import connect
from websockets.typing import Subprotocol

from coordinator_sdk.protocol.cluster import Hello
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import SUBPROTOCOL_MSGPACK, SUBPROTOCOL_NAMED, Failure, Result
from tests.support.raw_clients import Raw

SERVED = "served"
ANSWER_BYTES_MAX = 4 << 20
Messages = Iterator[list[bytes]]
Outcomes = AsyncGenerator[str, None]


def bearer(token: str) -> list[tuple[str, str]]:
    return [("authorization", f"Bearer {token}")] if token else []


class Endpoint:
    """A member's TLS port, and the file of the authority that signed its certificate."""

    def __init__(self, port: int, ca_file: str) -> None:
        self.port = port
        self.ca_file = ca_file
        self.address = f"127.0.0.1:{port}"
        self._context = ssl.create_default_context(cafile=ca_file)

    def websocket(self, token: str, subprotocol: str) -> connect:
        """Open a WebSocket."""
        return connect(
            f"wss://{self.address}/v1/ws",
            ssl=self._context,
            subprotocols=[Subprotocol(subprotocol)],
            additional_headers=bearer(token),
            max_size=ANSWER_BYTES_MAX,
            proxy=None,
            ping_interval=None,
            close_timeout=0,
        )

    @asynccontextmanager
    async def http(self) -> AsyncIterator[Raw]:
        """Open a connection for HTTP/1.1."""
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self.port, ssl=self._context, limit=ANSWER_BYTES_MAX
        )
        try:
            yield Raw(reader, writer)
        finally:
            writer.transport.abort()

    def channel(self, compression: grpc.Compression) -> grpc.aio.Channel:
        """Open a gRPC channel."""
        # By default, all channels to one address share a connection.
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        credentials = grpc.ssl_channel_credentials(Path(self.ca_file).read_bytes())
        return grpc.aio.secure_channel(self.address, credentials, options, compression)


async def _json(endpoint: Endpoint, token: str, operation: str, messages: Messages) -> Outcomes:
    ids = itertools.count(1)
    async with endpoint.websocket(token, SUBPROTOCOL_NAMED) as socket:
        for bodies in messages:
            pending = {next(ids): msgspec.Raw(body) for body in bodies}
            requests = [{"id": id, "op": operation, "params": raw} for id, raw in pending.items()]
            await socket.send(msgspec.json.encode(requests), text=True)
            while pending:
                answer = msgspec.json.decode(await socket.recv())
                if answer["type"] in ("result", "error"):
                    yield answer["error"]["code"] if "error" in answer else SERVED
                    if answer["id"] is None:  # The whole message was refused.
                        break
                    pending.pop(answer["id"], None)


async def _msgpack(endpoint: Endpoint, token: str, _: str, messages: Messages) -> Outcomes:
    # A refused greeting would end the connection before the costly request is sent.
    greeting = [[MSGPACK.encode_value(Hello())]] if token else []
    async with endpoint.websocket(token, SUBPROTOCOL_MSGPACK) as socket:
        for id, [body] in enumerate(itertools.chain(greeting, messages), 1):
            await socket.send(msgspec.msgpack.encode((0, [(id, msgspec.Raw(body))])))
            answers: list[Result | Failure] = []
            while not answers:
                items = MSGPACK.decode_frame(await socket.recv())[1]
                answers = [item for item in items if isinstance(item, Result | Failure)]
            if id > len(greeting):
                yield answers[0].code if isinstance(answers[0], Failure) else SERVED


async def _http(endpoint: Endpoint, token: str, path: str, messages: Messages) -> Outcomes:
    headers = [("content-type", "application/json"), *bearer(token)]
    async with endpoint.http() as raw:
        for [body] in messages:
            answer = await raw.request("POST" if body else "GET", path, body, headers)
            yield SERVED if answer.status == 200 else str(answer.status)


async def _grpc(
    compression: grpc.Compression, endpoint: Endpoint, token: str, path: str, messages: Messages
) -> Outcomes:
    async with endpoint.channel(compression) as channel:
        call: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(path)
        for [body] in messages:
            try:
                await call(body, metadata=[("token", token)] if token else [])
                yield SERVED
            except grpc.aio.AioRpcError as error:
                yield error.code().name.lower()


FRONT_ENDS: dict[str, Callable[[Endpoint, str, str, Messages], Outcomes]] = {
    "json": _json,
    "msgpack": _msgpack,
    "http": _http,
    "gateway": _http,
    "grpc": partial(_grpc, grpc.Compression.NoCompression),
    "grpc-gzip": partial(_grpc, grpc.Compression.Gzip),
}
