"""Read the parameters and the body of a request, and build its answer."""

from __future__ import annotations

import asyncio
import random
import re
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from coordinator.compat.consul_agent.errors import Refusal
from coordinator.compat.consul_agent.fields import parse_duration
from coordinator.compat.consul_agent.indexes import INDEX_MAX

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

DEFAULT_WAIT_SECONDS: Final = 300.0
WAIT_SECONDS_MAX: Final = 600.0
UNKNOWN_INDEX_SECONDS: Final = 0.5
"""The longest wait for an index above the current one, whose caller may have missed a change.

It is not 0, or a caller that never lowers its index would spin.
"""
OVERSIZED_INDEX_SECONDS: Final = 0.05
"""The same for an index that no agent issues any more, and that its caller must reset at once."""
BODY_SECONDS: Final = 10.0
JSON_BYTES_MAX: Final = 65_536
READ_PARAMETERS: Final = ("index", "wait", "stale", "consistent", "cached")
"""The parameters of every query that can block."""


class Query(Request):
    """A request, with its parameters read as Consul's clients write them."""

    def text(self, name: str) -> str:
        """Return a parameter; empty if it is absent."""
        return self.query_params.get(name, "")

    def has(self, name: str) -> bool:
        """Return whether a parameter is present, whatever its value."""
        return name in self.query_params

    def flag(self, name: str) -> bool:
        """Return a Boolean parameter, which is true if it is present without a value."""
        value = self.query_params.get(name, "false").lower()
        if value not in ("", "1", "t", "true", "0", "f", "false"):
            raise Refusal(f"{name}: expected true or false")
        return value in ("", "1", "t", "true")

    def number(self, name: str) -> int:
        """Return an unsigned parameter; 0 if it is absent or empty."""
        value = self.text(name) or "0"
        if not re.fullmatch(r"[0-9]{1,20}", value) or int(value) >= 1 << 64:
            raise Refusal(f"{name}: expected a whole number")
        return int(value)

    @property
    def is_consistent(self) -> bool:
        """Whether the answer must include every earlier change."""
        if self.has("consistent") and (self.has("stale") or self.has("cached")):
            raise Refusal("consistent: cannot be combined with stale or cached")
        return self.has("consistent")

    @property
    def index(self) -> int:
        """The index to block on; above `INDEX_MAX` if Lua has rounded it."""
        is_rounded = re.fullmatch(r"[1-9](\.[0-9]{1,16})?e[+ ]1[4-9]", self.text("index"))
        return INDEX_MAX + 1 if is_rounded else self.number("index")

    @property
    def wait_seconds(self) -> float:
        """How long it may block, with jitter so that queries do not keep returning together."""
        seconds = parse_duration(self.text("wait") or "0", "wait") or DEFAULT_WAIT_SECONDS
        if self.index > INDEX_MAX:
            return OVERSIZED_INDEX_SECONDS
        return min(seconds, WAIT_SECONDS_MAX) * (1 + random.random() / 16)

    async def caller_left(self) -> None:
        """Wait until the caller has disconnected."""
        while (await self.receive())["type"] != "http.disconnect":
            pass

    async def content(self, limit: int) -> bytes:
        """Read the body, which may have ``limit`` bytes."""
        body = bytearray()
        try:
            async with asyncio.timeout(BODY_SECONDS):
                async for part in self.stream():
                    body += part
                    if len(body) > limit:
                        raise Refusal(f"the request body must be at most {limit} bytes", 413)
        except TimeoutError:
            raise Refusal(f"the body did not arrive within {BODY_SECONDS:g} s", 408) from None
        return bytes(body)

    async def document(self) -> object:
        """Read the body as JSON."""
        try:
            return msgspec.json.decode(await self.content(JSON_BYTES_MAX))
        except (ValueError, RecursionError) as error:
            raise Refusal(f"the body is not valid JSON: {error}") from None


class Endpoint(NamedTuple):
    """A route below ``/v1/``, with the parameters that it honours; any other is refused."""

    method: str
    path: str
    handler: Callable[[Query], Awaitable[Response]]
    parameters: tuple[str, ...] = ()


def json_answer(value: object) -> Response:
    """Return an answer that has no index."""
    return Response(msgspec.json.encode(value), media_type="application/json")


class IndexedAnswer(Response):
    """The answer to a query that can block.

    Its headers are built directly, because one change may have to answer thousands of queries.

    Args:
        body: The encoded answer.
        index: The index to block on next.
        age: Seconds since the cluster last answered; 0 while it does.
        status: The HTTP status.
        media_type: The type of the body.
    """

    def __init__(
        self,
        body: bytes,
        index: int,
        age: float,
        status: int = 200,
        media_type: bytes = b"application/json",
    ) -> None:
        self.status_code, self.body, self.background = status, body, None
        self.raw_headers = [
            (b"content-type", media_type),
            (b"content-length", b"%d" % len(body)),
            (b"x-consul-index", b"%d" % index),
            (b"x-consul-knownleader", b"false" if age else b"true"),
            (b"x-consul-lastcontact", b"%d" % (age * 1000)),
        ]
