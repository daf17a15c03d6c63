"""Failover and timeouts work with every credential, for idle and busy clients of both kinds."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Any

import pytest

from coordinator_sdk import TLS, ApiKey, Client, CoordinatorError, Password, Token, sync
from coordinator_sdk.testing._own_clients import connections_to
from tests.support import production
from tests.support.processes import START_SECONDS, leader_of, start
from tests.support.production import PASSWORD, USER, ProductionCluster, certificate
from tests.support.waiting import until

pytestmark = [
    pytest.mark.production,
    pytest.mark.slow,
    pytest.mark.process,
    pytest.mark.own_authentication,
    pytest.mark.timeout(180),
]

CREDENTIALS = ("password", "API key", "token function", "client certificate")
CASES = list(itertools.product(CREDENTIALS, ("idle", "busy"), ("asynchronous", "synchronous")))
HUNG_SECONDS = 40.0
"""Longer than every timeout of these tests."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProductionCluster]:
    options = ("--client-cert-auth", "--trusted-ca-file", certificate("ca"))
    made = ProductionCluster(tmp_path_factory.mktemp("cluster"), options=options)
    try:
        yield made.start(START_SECONDS)
    finally:
        made.kill()


def tls_of(name: str) -> TLS:
    return TLS(certificate("ca"), certificate(name), certificate(f"{name}-key"))


class Caller:
    """An asynchronous or synchronous client behind one interface."""

    def __init__(self, client, threads: ThreadPoolExecutor) -> None:
        self.client, self._threads = client, threads

    async def call(self, method, *args, **options):
        if isinstance(self.client, Client):
            return await method(*args, **options)
        work = partial(method, *args, **options)
        return await asyncio.get_running_loop().run_in_executor(self._threads, work)

    async def write(self) -> str:
        """Write a key, and say how that ended."""
        try:
            await asyncio.wait_for(self.call(self.client.kv.put, "key", "value"), HUNG_SECONDS)
        except CoordinatorError as error:
            return type(error).__name__
        except TimeoutError:
            return "hung"
        return "written"


@asynccontextmanager
async def callers(urls: list[str], timeout: float) -> AsyncIterator[dict[tuple, Caller]]:
    """Connect one client for each case to the first URL; a busy one has a session and a watch."""
    async with Client(*urls, tls=tls_of(USER), auth=Password(USER, PASSWORD)) as issuer:
        key, token = await issuer.auth.create_key(USER), await issuer.auth.token()
    # The port requires a certificate. One that names no user leaves the work to the credential.
    stranger = tls_of(production.STRANGER)
    arguments: dict[str, dict[str, Any]] = {
        "password": {"tls": stranger, "auth": Password(USER, PASSWORD)},
        "API key": {"tls": stranger, "auth": ApiKey(key.secret)},
        "token function": {"tls": stranger, "auth": Token(lambda: token)},
        "client certificate": {"tls": tls_of(USER)},
    }
    async with AsyncExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor(2 * len(CASES)))
        made, watches = {}, []
        for case in CASES:
            credential, activity, kind = case
            make: Any = Client if kind == "asynchronous" else sync.Client
            client = make(*urls, timeout=timeout, connect_timeout=30, **arguments[credential])
            caller = made[case] = Caller(client, threads)
            await caller.call(client.connect)
            stack.push_async_callback(caller.call, client.close)
            assert (await caller.call(client.auth.whoami)).user == USER
            assert client.endpoint == urls[0]
            if activity == "busy":
                await caller.call(client.sessions.open, ttl=60)
                watches.append(client.kv.watch("key"))
                watch = watches[-1]
                await caller.call(watch.__aenter__ if make is Client else watch.__enter__)
        await until(lambda: sum(map(is_resting, connections_to(urls))) == len(CASES) // 2)
        yield made


def is_resting(connection) -> bool:
    """Whether a connection's timer has stopped, or waits only for the next login."""
    timer = connection._ticker
    return timer is None or timer.when() > time.monotonic() + 60


async def outcomes(clients: dict[tuple, Caller]) -> dict[tuple, str]:
    results = await asyncio.gather(*(caller.write() for caller in clients.values()))
    return dict(zip(clients, results, strict=True))


@pytest.mark.parametrize("fault", ["frozen", "killed"])
async def test_every_client_leaves_a_failed_member(cluster: ProductionCluster, fault: str) -> None:
    leader = await leader_of(cluster)
    member = next(one for one in cluster.members if one is not leader)
    urls = sorted(cluster.urls, key=lambda url: url != member.url)
    async with callers(urls, timeout=30) as clients:
        member.pause() if fault == "frozen" else member.kill()
        try:
            assert await outcomes(clients) == dict.fromkeys(CASES, "written")
        finally:
            member.resume() if fault == "frozen" else await start(member)


async def test_every_call_ends_at_its_timeout(cluster: ProductionCluster) -> None:
    async with callers(cluster.urls, timeout=5) as clients:
        for member in cluster.members:
            member.pause()
        try:
            assert await outcomes(clients) == dict.fromkeys(CASES, "OutcomeUnknown")
        finally:
            for member in cluster.members:
                member.resume()
