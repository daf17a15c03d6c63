"""A member that has visitors, and what the tests of their limits share."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from coordinator.all_domains import apis
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.topics import TopicPublish
from tests.api.people import ROOT, ask
from tests.support.member import Running, few
from tests.support.raw_clients import Socket
from tests.support.users import Guarded, guarded
from tests.support.waiting import until

MIB = 1 << 20


@contextlib.asynccontextmanager
async def site(folder: Path, **limits: int) -> AsyncIterator[Guarded]:
    """Run a member on which ``al`` and ``bo`` are visitors."""
    async with guarded(folder, domains=apis(), limits=few(**limits)) as server:
        await until(lambda: server.member.node.machine.format >= 8)
        rights = [
            {"domain": {"action": "topic:read", "namespace": "default", "name": name}}
            for name in ("users.{user}", "users.{user}.*")
        ]
        for user in ("al", "bo"):
            await server.add_user(user, *rights)
        yield server


def bearer(token: str) -> list[tuple[str, str]]:
    return [("authorization", f"Bearer {token}")] if token else []


async def outcome(socket: Socket, request: Any) -> Result | Failure:
    """Send a request, and skip stream items until its answer arrives."""
    await socket.send(request)
    while not isinstance(item := await socket.item(), Result | Failure):
        pass
    return item


async def publish_to_many(member: Running, user: str, count: int) -> None:
    topics = (f"users.{user}.{number}" for number in range(count))
    await asyncio.gather(*(ask(member, ROOT, TopicPublish("default", t, b"")) for t in topics))
