"""One connection to each front end of a member on this machine.

Each function sends messages until the member disconnects, and yields the outcome of each request.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncGenerator, Callable, Iterator
from functools import partial

import grpc
import msgspec
from websockets.asyncio.client import connect
from websockets.typing import Subprotocol

from coordinator_sdk.protocol.cluster import Hello
from coordinator_sdk.protocol.codec import MSGPACK
from coordinator_sdk.protocol.frames import SUBPROTOCOL_MSGPACK, SUBPROTOCOL_NAMED, Failure, Result
from tests.support.raw_clients import Raw

SERVED = "served"
Messages = Iterator[list[bytes]]
Outcomes = AsyncGenerator[str, None]


def _bearer(token: str) -> list[tuple[str, str]]:
    return [("authorization", f"Bearer {token}")] if token else []


def _websocket(port: int, token: str, subprotocol: str) -> connect:
    return connect(
        f"ws://127.0.0.1:{port}/v1/ws",
        subprotocols=[Subprotocol(subprotocol)],
        additional_headers=_bearer(token),
        proxy=None,
        ping_interval=None,
        close_timeout=0,
    )


async def _json(port: int, token: str, operation: str, messages: Messages) -> Outcomes:
    ids = itertools.count(1)
    async with _websocket(port, token, SUBPROTOCOL_NAMED) as socket:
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


async def _msgpack(port: int, token: str, _: str, messages: Messages) -> Outcomes:
    # A refused greeting would end the connection before the costly request is sent.
    greeting = [[MSGPACK.encode_value(Hello())]] if token else []
    async with _websocket(port, token, SUBPROTOCOL_MSGPACK) as socket:
        for id, [body] in enumerate(itertools.chain(greeting, messages), 1):
            await socket.send(msgspec.msgpack.encode((0, [(id, msgspec.Raw(body))])))
            answers: list[Result | Failure] = []
            while not answers:
                items = MSGPACK.decode_frame(await socket.recv())[1]
                answers = [item for item in items if isinstance(item, Result | Failure)]
            if id > len(greeting):
                yield answers[0].code if isinstance(answers[0], Failure) else SERVED


async def _http(port: int, token: str, path: str, messages: Messages) -> Outcomes:
    raw = Raw(*await asyncio.open_connection("127.0.0.1", port))
    headers = [("content-type", "application/json"), *_bearer(token)]
    try:
        for [body] in messages:
            answer = await raw.request("POST" if body else "GET", path, body, headers)
            yield SERVED if answer.status == 200 else str(answer.status)
    finally:
        raw.writer.transport.abort()


async def _grpc(
    compression: grpc.Compression, port: int, token: str, path: str, messages: Messages
) -> Outcomes:
    # By default, all channels to one address share a connection.
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}", options, compression) as channel:
        call: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(path)
        for [body] in messages:
            try:
                await call(body, metadata=[("token", token)] if token else [])
                yield SERVED
            except grpc.aio.AioRpcError as error:
                yield error.code().name.lower()


FRONT_ENDS: dict[str, Callable[[int, str, str, Messages], Outcomes]] = {
    "json": _json,
    "msgpack": _msgpack,
    "http": _http,
    "gateway": _http,
    "grpc": partial(_grpc, grpc.Compression.NoCompression),
    "grpc-gzip": partial(_grpc, grpc.Compression.Gzip),
}
