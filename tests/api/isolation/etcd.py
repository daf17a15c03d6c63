"""Probes etcd's gRPC API: requests are generated from its table of methods, by field name."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator
from typing import Any

import grpc

from coordinator.net.grpc.classes import METHODS, Method
from tests.api.isolation.clusters import Cluster, Pair
from tests.api.isolation.probes import SPARE, Aim
from tests.api.isolation.teams import LONG_MS
from tests.api.isolation.wire import PATIENCE_SECONDS

_DEPTH_MAX = 3


class Caller:
    """The gRPC channel of team A to one cluster."""

    def __init__(self, channel: grpc.aio.Channel, token: str) -> None:
        self._channel, self._metadata = channel, (("token", token),)

    async def answers(self, method: Method, request: Any) -> AsyncIterator[Any]:
        """Send one message; yield the responses as plain data, and the error if there is one."""
        stub = self._channel.stream_stream(
            method.path, method.request.SerializeToString, method.response.FromString
        )
        call = stub(iter([request]), metadata=self._metadata, timeout=4 * PATIENCE_SECONDS)
        try:
            async for response in call:
                yield _plain(response)
        except grpc.aio.AioRpcError as error:
            yield {"refused": error.code().name, "message": error.details()}
        finally:
            call.cancel()

    async def ask(self, method: Method, request: Any) -> list[Any]:
        """Return all answers of a call that ends by itself."""
        return [each async for each in self.answers(method, request)]


@contextlib.asynccontextmanager
async def callers(pair: Pair) -> AsyncIterator[list[Caller]]:
    """Connect team A to both clusters."""

    async def connect(cluster: Cluster) -> Caller:
        target, options = (
            f"127.0.0.1:{cluster.auth_server.member.port}",
            [("grpc.enable_http_proxy", 0)],
        )
        channel = await stack.enter_async_context(grpc.aio.insecure_channel(target, options))
        return Caller(channel, await cluster.auth_server.token(cluster.a.user, cluster.a.password))

    async with contextlib.AsyncExitStack() as stack:
        yield [await connect(cluster) for cluster in pair.clusters]


def is_endless(method: Method) -> bool:
    """Return whether a method's stream stays open until the client cancels it."""
    return method.path.endswith(("/Watch", "/Observe"))


def requests_to_both(pair: Pair, method: Method) -> Iterator[tuple[str, list[Any]]]:
    """Yield a description of each distinct request of a method, and its form for each cluster."""
    seen = set()
    for label, both in pair.aims():
        password = pair.clusters[0].a.password
        for made in zip(*(_requests(method, aim, password) for aim in both), strict=True):
            if repr(made[0]) not in seen:
                seen.add(repr(made[0]))
                yield f"{method.path}, {label}: {made[0]}", [method.request(**one) for one in made]


async def probe_etcd(pair: Pair) -> set[str]:
    """Compare the answers of all calls that end; return the methods that have served team A."""
    served = set()
    async with callers(pair) as both:
        for method in METHODS.values():
            if is_endless(method):
                continue
            await pair.renew_targets("kv")
            for label, requests in requests_to_both(pair, method):
                answers = await asyncio.gather(
                    *(one.ask(method, request) for one, request in zip(both, requests, strict=True))
                )
                pair.compare(label, *answers)
                if "refused" not in answers[0][0]:
                    served.add(method.path)
    return served


def _requests(method: Method, aim: Aim, password: str) -> Iterator[dict[str, Any]]:
    fields, team = aim.fields("kv", password), aim.named.team
    is_about_users = ".Auth/" in method.path
    values = {
        **{name: fields[name] for name in ("key", "range_end", "user", "role", "password")},
        "name": team.user if is_about_users else team.key(aim.named.number),
        "lease": aim.lease,
        "ID": aim.lease + SPARE * method.path.endswith("/LeaseGrant"),
        "TTL": LONG_MS // 1000,
    }
    if method.path.startswith("/v3"):
        values["key"] = team.candidate(aim.named.number)
        values["rev"] = aim.named.tokens.get("candidate", 1)
    options = {"revision": aim.past, "start_revision": aim.past, "limit": 1}
    if "lease" in method.request.DESCRIPTOR.fields_by_name and not method.path.startswith("/v3"):
        options["lease"] = aim.session
    return _variants(method.request.DESCRIPTOR, values, options)


def _variants(
    message: Any, values: dict[str, Any], options: dict[str, Any], depth: int = 0
) -> Iterator[dict[str, Any]]:
    """Yield a message with its fields filled by name, and then with each other field in turn."""
    base = {field.name: values[field.name] for field in message.fields if field.name in values}
    if base or not message.oneofs:
        yield base
    for field in message.fields:
        if field.name in options:
            yield base | {field.name: options[field.name]}
        elif field.type == field.TYPE_BOOL:
            yield base | {field.name: True}
        elif field.message_type is not None and depth < _DEPTH_MAX:
            for inner in _variants(field.message_type, values, options, depth + 1):
                yield base | {field.name: [inner] if field.is_repeated else inner}


def _plain(message: Any) -> dict[str, Any]:
    """Convert a message to a dictionary; leases are listed by expiry, which is a time."""
    plain: dict[str, Any] = {}
    for field, value in message.ListFields():
        convert: Any = _plain if field.message_type is not None else lambda each: each
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            value = value.values()
        plain[field.name] = list(map(convert, value)) if field.is_repeated else convert(value)
    if "leases" in plain:
        plain["leases"].sort(key=lambda lease: lease["ID"])
    return plain
