"""A member process with TLS, capped memory, visitors and a service account."""

from __future__ import annotations

import resource
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from coordinator_sdk import TLS, Client, Password
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.drill.visitors.front_ends import Endpoint
from tests.drill.visitors.requests import SHARED_TOPICS
from tests.support.certificates import Authority
from tests.support.issuer import issuers_file, issuing

MEMORY_BYTES_MAX = 1 << 30
BATCH = 100
BROADCAST_TOPIC = "broadcast"


@dataclass(frozen=True)
class Site:
    """The member, its TLS port, the service account's client, and a token for each visitor."""

    member: CoordinatorProcess
    endpoint: Endpoint
    client: Client
    tokens: list[str]


@asynccontextmanager
async def running_site(
    scratch: Path, visitors: int, topics: int = 0, token_seconds: float = 600
) -> AsyncIterator[Site]:
    """Run a member that has ``topics`` topics of other users. Only the setup does not use TLS."""
    authority = Authority(scratch / "certificates")
    certificate, key = authority.issue("member")
    endpoint = Endpoint(free_port(), authority.file)
    url = f"https://{endpoint.address}"
    with issuing("https://shop.example.com") as issuer:
        tokens = [issuer.token(f"visitor{number}", token_seconds) for number in range(visitors)]
        member = CoordinatorProcess(scratch / "data")
        member.options += ["--oidc-issuers-file", issuers_file(scratch, app=issuer.table())]
        member.options += ["--listen-client-urls", f"{url},{member.url}"]
        member.options += ["--advertise-client-urls", url]
        member.options += ["--cert-file", certificate, "--key-file", key]
        with member:
            resource.prlimit(member.pid, resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
            await _prepare(member, topics)
            login = Password("worker", "secret")
            async with Client(url, auth=login, tls=TLS(ca=authority.file)) as client:
                yield Site(member, endpoint, client, tokens)


async def _prepare(member: CoordinatorProcess, topics: int) -> None:
    """Create the topics, the visitors' role and a service account, and enable authentication."""
    roles = {
        "visitors": [
            ("topic:read", "default", "users.{user}"),
            ("topic:read", "default", SHARED_TOPICS),
            ("topic:read", "default", BROADCAST_TOPIC),
        ],
        "workers": [
            ("topic:publish", "default", "confirmations"),
            ("topic:publish", "default", BROADCAST_TOPIC),
            ("lock:acquire", "default", "*"),
            ("session:open", "*", "*"),
        ],
    }
    async with Client(member.url) as client:
        for first in range(0, topics, BATCH):
            numbers = range(first, first + BATCH)
            await client.topics.publish_many((f"users.app:{number}", "x") for number in numbers)
        for role, permissions in roles.items():
            await client.auth.add_role(role)
            for permission in permissions:
                await client.auth.allow(role, *permission)
        await client.auth.add_role_rule("visitors", "app", "*")
        await client.auth.add_user("worker", "secret")
        await client.auth.grant_role("worker", "workers")
        await client.auth.init("secret")
