"""What the client follows in the background recovers after its stream was refused."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from coordinator_sdk import Client, JobLost, Password, RetryPolicy, sync
from coordinator_sdk.credentials import credential_of
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.testing import CoordinatorProcess, running
from tests.support.waiting import until

pytestmark = [
    pytest.mark.medium,
    pytest.mark.own_authentication,
    pytest.mark.process,
    pytest.mark.timeout(60),
]

ROOT = Password("root", "hunter2-and-more")
TTL = 600
"""No renewal is due during a test, so that only a stream can bring news."""


@dataclass
class Rotation:
    """A client whose API key is in a file, and an operator."""

    root: Client
    client: Client
    namespace: str
    file: Path
    key: int

    async def rotate_late(self) -> None:
        """Revoke the key, and supply a new one only after each of the client's streams failed."""
        opened = self.client._connection.protocol_state._streams
        await until(lambda: opened and all(stream.ready for stream in opened.values()))
        streams = list(opened.values())
        await self.root.auth.revoke_key(self.key)
        while streams := [stream for stream in streams if not stream.done()]:
            await self.root.kv.get("a")
        self.file.write_text((await self.root.auth.create_key("root")).secret)


@pytest.fixture(scope="module")
def member() -> Iterator[CoordinatorProcess]:
    with running(options=["--password-cost", "10"]) as process:
        with sync.Client(process.url) as client:
            client.auth.init(ROOT.password)
        yield process


@pytest.fixture
async def rotation(member: CoordinatorProcess, tmp_path: Path) -> AsyncIterator[Rotation]:
    namespace, file = tmp_path.name.replace("_", "-"), tmp_path / "key"
    async with Client(member.url, auth=ROOT, namespace=namespace) as root:
        key = await root.auth.create_key("root")
        file.write_text(key.secret)
        auth = credential_of({"COORDINATOR_API_KEY_FILE": str(file)})
        retry = RetryPolicy(cap=0.2)
        async with Client(member.url, auth=auth, namespace=namespace, retry=retry) as client:
            yield Rotation(root, client, namespace, file, key.key)


async def test_a_registration_notices_its_removal(rotation: Rotation) -> None:
    async with rotation.client.services.register("api", ttl=TTL) as registration:
        await rotation.rotate_late()
        await rotation.root.services.deregister("api", registration.instance)
        await registration.gone.wait()
        assert registration.state == "removed"


async def test_a_refused_check_of_a_removal_is_repeated(
    rotation: Rotation, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse_once(request: object) -> None:
        monkeypatch.undo()
        raise Exhausted("too many requests")

    async with rotation.client.services.register("api", ttl=TTL) as registration:
        monkeypatch.setattr(rotation.client._connection, "call_unasked", refuse_once)
        await rotation.root.services.deregister("api", registration.instance)
        await registration.gone.wait()
        assert registration.state == "removed"


async def test_a_job_notices_the_end_of_its_run(rotation: Rotation) -> None:
    async def work() -> None:
        await rotation.rotate_late()
        await rotation.root.namespaces.remove(rotation.namespace)
        await asyncio.Event().wait()

    with pytest.raises(JobLost):
        await rotation.client.jobs.once("job", work, ttl=TTL)


async def test_a_participant_notices_a_newcomer(rotation: Rotation) -> None:
    async with rotation.client.groups.join("group", ttl=TTL) as first:
        await rotation.rotate_late()
        async with rotation.root.groups.join("group") as second:
            await first.changed.wait()
            await first.regroup()
            await asyncio.gather(first.barrier(), second.barrier())
            assert first.size == 2


async def test_a_share_is_rebalanced(rotation: Rotation) -> None:
    async with rotation.client.groups.share("shards", 2, ttl=TTL) as share:
        assert len(await anext(share)) == 2
        await rotation.rotate_late()
        async with rotation.root.groups.share("shards", 2) as other:
            await anext(other)
            assert len(await anext(share)) == 1


async def test_a_share_regains_a_part_that_it_lost_between_two_sets(rotation: Rotation) -> None:
    async with rotation.client.groups.share("shards", 1, ttl=TTL) as share:
        async with rotation.root.locks.lock("shards/0"):
            parts = await anext(share)
            assert not parts
        await parts.changed.wait()
        part = share._holdings._parts[0]
        await rotation.root.locks.force_release("shards/0", "stuck")
        await part.lost.wait()
        assert (await anext(share))[0].held


async def test_a_topic_handler_continues(rotation: Rotation) -> None:
    payloads: asyncio.Queue[bytes] = asyncio.Queue()

    @rotation.client.topics.handler("orders", group="billing", ttl=TTL)
    async def bill(message) -> None:
        payloads.put_nowait(message.payload)

    await rotation.rotate_late()
    await rotation.root.topics.publish("orders", "after")
    assert await payloads.get() == b"after"


async def test_a_cache_catches_up(rotation: Rotation) -> None:
    async with rotation.client.cache("cached/") as cache:
        await rotation.rotate_late()
        written = await rotation.root.kv.put("cached/a", "after")
        await cache.reached(written.revision)
        assert cache.get("cached/a") is not None
