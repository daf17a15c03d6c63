"""Connections that perform the requests of a cycle through each front end.

Each request is also sent by a user without permissions, and by a client that hangs up at once.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import quote, urlencode, urlsplit

import msgspec
from msgspec import inspect
from websockets.asyncio.client import connect

from coordinator.api.http import conversion
from coordinator.api.http.routes import NOT_OVER_HTTP
from coordinator.api.http.targets import path_names
from coordinator_sdk.errors import CoordinatorError, error_from_wire
from coordinator_sdk.protocol.auth import Login, Reauthenticate
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED
from coordinator_sdk.protocol.requests import PassingRequest, answer_of
from coordinator_sdk.protocol.signals import TopicServe
from tests.leaks.connection import RawConnection, connected
from tests.leaks.member import ProductionMember
from tests.support import production
from tests.support.named import NamedSocket, to_json
from tests.support.raw_clients import Answer, Raw
from tests.support.waiting import until

POLL_SECONDS: Final = 0.002
STRANGER: Final = Login(production.STRANGER, "the password of a user without permissions")


@dataclass
class Target:
    """A member, a WebSocket to it, and the tokens of the profile's user and of `STRANGER`."""

    member: ProductionMember
    connection: RawConnection
    token: str
    stranger_token: str

    @property
    def port(self) -> int:
        """The member's client port."""
        return int(urlsplit(self.member.url).port or 0)

    @property
    def streams(self) -> int:
        """The number of HTTP responses that stream or wait."""
        return len(self.member.app.state.serving.http_streams)

    @contextlib.asynccontextmanager
    async def http(self) -> AsyncIterator[Raw]:
        """Open a TLS connection, which is cut off at the end."""
        context = production.client_context()
        raw = Raw(*await asyncio.open_connection("127.0.0.1", self.port, ssl=context))
        try:
            yield raw
        finally:
            raw.writer.transport.abort()

    def socket(self, path: str, *subprotocols: Any) -> connect:
        """Open a WebSocket."""
        url = f"wss://127.0.0.1:{self.port}{path}"
        context = production.client_context()
        return connect(url, ssl=context, subprotocols=subprotocols, proxy=None, max_size=None)


def params_of(request: Any) -> dict[str, Any]:
    """Return the fields of a request that differ from their defaults, as JSON has them."""
    params = to_json(request)
    for part in conversion.plan_of(type(request)).fields:
        if part.default is not None and getattr(request, part.name) == part.default():
            del params[part.name]
        elif isinstance(value := getattr(request, part.name), msgspec.Struct):
            params[part.name] = params_of(value)
        elif isinstance(value, list) and value and isinstance(value[0], msgspec.Struct):
            pairs = zip(params[part.name], map(params_of, value), strict=True)
            params[part.name] = [
                {name: whole[name] for name in whole if name in given or name == "type"}
                for whole, given in pairs
            ]
    return params


def _from_json(info: inspect.Type, plain: Any) -> Any:
    """Rebuild the structs, lists and ids of an answer; a cycle reads nothing else that differs."""
    if plain is None:
        return None
    if conversion.is_id(info):
        return int(plain, 16)
    if isinstance(info, inspect.StructType):
        return info.cls(**{f.name: _from_json(f.type, plain.get(f.name)) for f in info.fields})
    if isinstance(info, inspect.ListType):
        return [_from_json(info.item_type, item) for item in plain]
    return plain


def _result(request: Any, plain: Any) -> Any:
    kind = answer_of(type(request))
    return None if kind is None else _from_json(inspect.type_info(kind), plain)


def _only_reads(request: Any) -> bool:
    """Return whether a request can be sent twice without disturbing its cycle."""
    return not (request.is_change or isinstance(request, PassingRequest))


def _error(request: Any, facts: dict[str, Any]) -> CoordinatorError:
    error = error_from_wire(facts["code"], facts["message"], facts["details"])
    error.add_note(f"in answer to {request!r}")
    return error


def http_request(
    place: str, params: dict[str, Any], token: str, *, prefix: str = "/v1", header: str = ""
) -> bytes:
    """Encode a request for a route, such as ``GET /locks/{name}``."""
    method, path = place.replace(":path}", "}").split()
    body = {name: value for name, value in params.items() if name not in NOT_OVER_HTTP}
    for name in path_names(path):
        path = path.replace(f"{{{name}}}", quote(str(body.pop(name))))
    has_body = method not in ("GET", "DELETE")
    query = {name: body.pop(name) for name in list(body) if not has_body or name == "namespace"}
    content = msgspec.json.encode(body) if body else b""
    head = (
        f"{method} {prefix}{path}?{urlencode(query, doseq=True)} HTTP/1.1\r\nhost: 127.0.0.1\r\n"
        f"authorization: Bearer {token}\r\ncontent-type: application/json\r\n{header}"
        f"content-length: {len(content)}\r\n\r\n"
    )
    return head.encode() + content


class Positional:
    """The SDK's WebSocket. The other front ends leave to it what they cannot do."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.stack = contextlib.AsyncExitStack()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.target.connection, name)

    async def start(self) -> None:
        """Open further connections; they end with `stack`."""
        url = self.target.member.url
        self._stranger = await self.stack.enter_async_context(connected(url, STRANGER))

    async def call(self, request: Any) -> Any:
        """Perform an operation, and return its result."""
        if not isinstance(request, Reauthenticate):
            with contextlib.suppress(CoordinatorError):
                await self._stranger.call(request)
        if _only_reads(request):
            await self._hang_up(request)
        return await self.target.connection.call(request)

    async def open(self, request: Any) -> int:
        """Open a stream, and return its id."""
        with contextlib.suppress(CoordinatorError):
            await self._stranger.open(request)
        await self._hang_up(request)
        return await self._open_shared(request)

    async def _open_shared(self, request: Any) -> int:
        if isinstance(request, TopicServe):  # A server that has hung up must not get its question.
            connections = self.target.member.app.state.serving.connections
            await until(
                lambda: all(request not in each.requests.values() for each in connections()),
                interval=POLL_SECONDS,
            )
        return await self.target.connection.open(request)

    async def _hang_up(self, request: Any) -> None:
        async with connected(self.target.member.url, Reauthenticate(self.target.token)) as leaving:
            leaving.send(request)
            await asyncio.sleep(0)


class Named(Positional):
    """The WebSocket subprotocol with named fields."""

    async def start(self) -> None:
        """Open further connections; they end with `stack`."""
        self._own = await self.stack.enter_async_context(self._logged_in(self.target.token))
        stranger = self._logged_in(self.target.stranger_token)
        self._refused = await self.stack.enter_async_context(stranger)
        self._turn = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def _logged_in(self, token: str) -> AsyncIterator[NamedSocket]:
        async with self.target.socket("/v1/ws", SUBPROTOCOL_NAMED) as inner:
            socket = NamedSocket(inner)
            await socket.call("auth.reauthenticate", {"token": token})
            yield socket

    async def call(self, request: Any) -> Any:
        """Perform an operation, and return its result."""
        if hasattr(request, "stream") or hasattr(request, "question"):  # Of the shared socket.
            return await self.target.connection.call(request)
        tag, params = request.__struct_config__.tag, params_of(request)
        async with self._turn:
            if not isinstance(request, Reauthenticate):
                await self._refused.ask(tag, params)
            await self._own.ask(tag, {**params, "session": "no id", "unknown": 1})
            answer = await self._own.ask(tag, params)
        if answer["type"] == "error":
            raise _error(request, answer["error"])
        return _result(request, answer["result"])

    async def open(self, request: Any) -> int:
        """Open a stream and hang up, and then open it on the shared socket."""
        async with self._logged_in(self.target.token) as leaving:
            await leaving.ask(request.__struct_config__.tag, params_of(request))
        return await self._open_shared(request)


class Http(Positional):
    """The routes that are declared with the operations."""

    async def start(self) -> None:
        """Prepare to keep connections open; they end with `stack`."""
        self._idle: list[Raw] = []

    async def _exchange(self, data: bytes) -> Answer:
        if not self._idle:
            self._idle.append(await self.stack.enter_async_context(self.target.http()))
        raw = self._idle.pop()
        raw.send(data)
        answer = await raw.answer()
        if "transfer-encoding" in answer.headers:
            raw.writer.close()
        else:
            self._idle.append(raw)
        return answer

    async def _ask(self, request: Any) -> Any:
        """Return the answer, or the head of a stream; None if the operation has no route."""
        target = self.target
        route = target.member.app.state.dispatcher.operations[type(request)].route
        if route is None:
            return None
        whole = to_json(request)
        params = params_of(request) | {name: whole[name] for name in path_names(route.place)}
        data = http_request(route.place, params, target.token)
        if _only_reads(request):
            async with target.http() as leaving:
                leaving.send(data)
                await asyncio.sleep(0)
        await self._exchange(http_request(route.place, params, target.stranger_token))
        answer = await self._exchange(data)
        if answer.status >= 400:
            raise _error(request, answer.error)
        return answer

    async def call(self, request: Any) -> Any:
        """Perform an operation, and return its result."""
        answer = await self._ask(request)
        if answer is None:
            return await self.target.connection.call(request)
        return _result(request, answer.json)

    async def open(self, request: Any) -> int:
        """Open a stream and hang up, and then open it on the shared socket."""
        await self._ask(request)
        return await self._open_shared(request)
