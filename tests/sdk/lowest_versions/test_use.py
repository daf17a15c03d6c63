"""Ordinary use of the SDK against a real server, over TLS.

``test_environment.py`` also runs this file with the oldest libraries that the SDK supports, where
the server's package is not importable.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass

import pytest

from coordinator_sdk import TLS, AcquireTimeout, Client, GuardFailed, InvalidRequest, ops, sync
from coordinator_sdk.testing import free_port, running
from tests.support.certificates import Authority

pytestmark = [pytest.mark.medium, pytest.mark.process]

Secured = tuple[str, TLS]


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    """Run a server with an https endpoint; give that endpoint, and the settings that trust it."""
    authority = Authority(tmp_path_factory.mktemp("certificates"))
    cert, key = authority.issue("server")
    port, url = free_port(), f"https://127.0.0.1:{free_port()}"
    options = ["--listen-client-urls", f"http://127.0.0.1:{port},{url}"]
    options += ["--advertise-client-urls", url, "--cert-file", cert, "--key-file", key]
    with running(port=port, options=options):
        yield url, TLS(ca=authority.file)


@pytest.fixture
async def client(secured: Secured) -> AsyncIterator[Client]:
    """Connect a client over TLS."""
    async with Client(secured[0], tls=secured[1]) as connected:
        yield connected


async def test_keys_are_written_watched_and_read(client: Client) -> None:
    """A watch sees puts, transactions and deletes, and a large answer arrives in parts."""
    value = bytes(range(256)) * 3000
    async with client.kv.watch(prefix="keys/") as watch:
        await client.kv.put("keys/a", value)
        compare = [ops.version("keys/a") == 1]
        assert (await client.kv.txn(compare=compare, success=[ops.put("keys/b", value)])).succeeded
        assert [kv.value for kv in (await client.kv.range(prefix="keys/")).kvs] == [value] * 2
        await client.kv.delete("keys/a")
        keys = [(await anext(watch)).kv.key for _ in range(3)]
    assert keys == [b"keys/a", b"keys/b", b"keys/a"]


async def test_a_lock_excludes_and_fences(client: Client) -> None:
    """A second holder times out, and a write under a released lock is refused."""
    async with client.locks.lock("report") as lock:
        guard = lock.guard()
        await client.kv.put("report", "1", guard=guard)
        with pytest.raises(AcquireTimeout):
            await client.locks.lock("report").acquire(timeout=0.05)
    with pytest.raises(GuardFailed):
        await client.kv.put("report", "2", guard=guard)


async def test_a_service_is_discovered_while_it_is_registered(client: Client) -> None:
    """An instance is listed from its registration until the end of the block."""
    async with client.services.register("orders", address="127.0.0.1", port=8080):
        assert [instance.port for instance in await client.services.discover("orders")] == [8080]
    assert len(await client.services.discover("orders")) == 0


async def test_a_consumer_gets_each_message(client: Client) -> None:
    """A consumer receives and acknowledges the messages of a topic in order."""
    for payload in (b"1", b"2"):
        await client.topics.publish("orders.new", payload)
    async with client.topics.consume("orders.>", group="billing") as consumer:
        for payload in (b"1", b"2"):
            message = await anext(consumer)
            assert message.payload == payload
            await message.ack()


async def test_invalid_requests_name_their_field(client: Client) -> None:
    """An invalid request raises the SDK's error, and the connection stays usable."""
    with pytest.raises(InvalidRequest) as caught:
        await client.topics.publish("orders..new", b"")
    assert caught.value.details["field"] == "topic"
    assert await client.kv.get("missing") is None


@dataclass
class Checkout:
    """A configuration document."""

    max_items: int = 50


async def test_a_document_that_is_not_json_is_reported(client: Client) -> None:
    """A follower keeps the last valid document when its key gets something that is not JSON."""
    await client.config.put("checkout", Checkout(9))
    async with client.config.follow("checkout", Checkout) as config:
        await client.kv.put("config/default/checkout", "{")
        assert (await client.config.get("checkout")).error == "is not a JSON object"
        while config.error is None:  # noqa: ASYNC110 - the follower has no event for this
            await asyncio.sleep(0)
        assert config.value == Checkout(9)


def test_the_blocking_client_works(secured: Secured) -> None:
    """The blocking client holds a lock, writes under it, and watches the write."""
    with sync.Client(secured[0], tls=secured[1]) as client, client.kv.watch("blocking") as watch:
        with client.locks.lock("blocking") as lock:
            client.kv.put("blocking", "done", guard=lock)
        assert next(watch).kv.value == b"done"
