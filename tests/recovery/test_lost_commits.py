"""Failovers that lose one chosen commit, against the client that saw it.

A row prepares its client, calls `stop_replication`, makes the change, and fails over. No session
expires during a test, so only the clients themselves can put things right.
"""

import asyncio
import json
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path

import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk.errors import Compacted, TopicTruncated
from coordinator_sdk.web import coordinated
from tests.compat.consul_agent.process import AgentProcess
from tests.engines.postgres.servers import administer
from tests.recovery.databases import deployed
from tests.support.ctl import Ctl
from tests.support.nodejs import CLIENT, node
from tests.support.waiting import PATIENCE_SECONDS, poll, until

pytestmark = [pytest.mark.slow, pytest.mark.process]
TTL = 600
HOLDER_TTL = 120
"""A client that loses a held lock waits for a tenth of this."""
HEADERS = {"region": "eu"}


class Scene:
    """The deployment, the client under test, and another client that bypasses the proxy."""

    def __init__(self, stack, path, deployment, client, other):
        self.stack = stack
        self.enter = stack.enter_async_context
        self.path = path
        self.deployment = deployment
        self.url = deployment.proxies[0].url
        self.stop_replication = deployment.stop_replication
        self.client = client
        self.other = other

    async def fail_over(self, *payloads):
        """Lose the unreplicated commits, and publish some messages before the client returns."""
        if payloads:
            await self.deployment.cut_off()
        await self.deployment.lose_commits()
        await self.publish(*payloads)
        if payloads:
            await self.deployment.reconnect()

    async def publish(self, *payloads):
        for payload in payloads:
            await self.other.topics.publish("orders.eu", payload, headers=HEADERS)

    async def lock_is_free(self, name="prices"):
        async with self.other.locks.lock(name, timeout=PATIENCE_SECONDS):
            pass

    async def lists(self, *ports):
        async def is_listed():
            return {each.port for each in await self.other.services.discover("shop")} == {*ports}

        await poll(is_listed, deadline=PATIENCE_SECONDS)


def register(client, port, **options):
    return client.services.register("shop", address="127.0.0.1", port=port, ttl=TTL, **options)


async def read(messages):
    return (await asyncio.wait_for(anext(messages), PATIENCE_SECONDS)).payload.decode()


async def grant(scene):
    session = await scene.client.sessions.shared(HOLDER_TTL)
    await scene.stop_replication()
    lock = scene.client.locks.lock("prices", ttl=HOLDER_TTL)
    await lock.acquire()
    await scene.fail_over()
    await until(lambda: not lock.held, interval=0.05, deadline=PATIENCE_SECONDS)
    assert not session.alive
    await scene.lock_is_free()


async def write_that_a_holder_saw(scene):
    """Its lock has survived, and passes on only once it has had time to stop."""
    lock = await scene.client.locks.lock("prices", ttl=HOLDER_TTL).acquire()
    token = lock.token

    async def holder_after_the_loss():
        await lock.lost.wait()
        await scene.client.kv.put("barrier", b"")  # It follows any release that the loss has sent.
        return (await scene.client.locks.get("prices")).holder

    await scene.stop_replication()
    await scene.client.kv.put("unrelated", b"")
    holder, _ = await asyncio.gather(holder_after_the_loss(), scene.fail_over())
    assert holder.token == token
    await scene.client.close()
    await scene.lock_is_free()


async def write_that_closing_holders_saw(scene):
    """The loss ends the client's block too, while the holder's work is still stopping.

    There are several clients, because a client's close races with that of its lost session.
    """
    clients = [await scene.enter(Client(scene.url, timeout=None)) for _ in range(8)]
    locks = [
        await client.locks.lock(f"shard-{number}", ttl=HOLDER_TTL).acquire()
        for number, client in enumerate(clients)
    ]

    async def close_after_the_loss(client, lock):
        await lock.lost.wait()
        last_step = asyncio.create_task(asyncio.sleep(HOLDER_TTL / 15))
        await client.close()
        assert last_step.done()
        await scene.lock_is_free(lock.name)

    await scene.stop_replication()
    for client in clients:
        await client.kv.put("unrelated", b"")
    await asyncio.gather(*map(close_after_the_loss, clients, locks), scene.fail_over())


async def write_that_a_web_application_saw(scene):
    """Its own grace period limits the wait for its holders, not that of its client."""
    client = partial(Client, scene.url, timeout=None, grace=TTL)
    lifespan = coordinated(service="shop", port=1, drain=0, grace=0.1, client=client)
    async with lifespan():
        lock = await lifespan.client.locks.lock("prices", ttl=10 * TTL).acquire()
        await scene.stop_replication()
        await lifespan.client.kv.put("unrelated", b"")
        await scene.fail_over()
        await lock.lost.wait()
    await scene.lock_is_free()


async def write_that_an_exiting_holder_saw(scene):
    """Without a grace period, as at the exit of a process, closing frees the lock at once."""
    lock = await scene.client.locks.lock("prices", ttl=10 * TTL).acquire()
    await scene.stop_replication()
    await scene.client.kv.put("unrelated", b"")
    await scene.fail_over()
    await lock.lost.wait()
    await scene.client.close(grace=0)
    await scene.lock_is_free()


async def release(scene):
    async with scene.client.locks.lock("prices", ttl=TTL):
        await scene.stop_replication()
    await scene.fail_over()
    await scene.lock_is_free()


async def release_by_the_synchronous_client(scene):
    client = scene.stack.enter_context(sync.Client(*scene.deployment.endpoints))
    with client.locks.lock("prices", ttl=TTL):
        await scene.stop_replication()
    await scene.fail_over()
    await scene.lock_is_free()


async def resignation(scene):
    async with scene.client.elections.lead("scheduler", ttl=TTL):
        await scene.stop_replication()
    await scene.fail_over()
    async with scene.other.elections.lead("scheduler", timeout=PATIENCE_SECONDS):
        pass


async def registration(scene):
    await scene.client.sessions.shared(TTL)
    await scene.stop_replication()
    await register(scene.client, 1)
    await scene.fail_over()
    await scene.lists(1)


async def registration_that_replaced_another(scene):
    """The predecessor comes back, on a session that no process renews or closes."""
    async with Client(scene.url) as predecessor:
        await register(predecessor, 1, instance="web")
        await scene.stop_replication()
    await register(scene.client, 2, instance="web")
    await scene.deployment.cut_off()
    await scene.deployment.lose_commits()
    await scene.other.services.set_status("shop", "web", "warning")  # This makes it no successor.
    await scene.deployment.reconnect()
    await scene.lists(2)


async def registration_that_is_replaced_afterward(scene):
    await scene.stop_replication()
    earlier = await register(scene.client, 1, instance="web")
    await scene.deployment.cut_off()
    await scene.deployment.lose_commits()
    await register(scene.other, 2, instance="web")
    await scene.deployment.reconnect()
    await until(lambda: earlier.state == "replaced", interval=0.05, deadline=PATIENCE_SECONDS)
    await scene.lists(2)


async def deregistration(scene):
    await register(scene.client, 1)
    async with register(scene.client, 2):
        await scene.stop_replication()
    await scene.fail_over()
    await scene.lists(1)


async def deregistration_by_the_agent(scene):
    agent = AgentProcess(scene.path / "agent", *scene.deployment.endpoints, f"--session-ttl={TTL}s")
    scene.stack.enter_context(agent).until_live()
    agent.register("shop", ID="web", Port=1)
    await scene.lists(1)
    await scene.stop_replication()
    agent.put("agent/service/deregister/web")
    await scene.lists()
    await scene.fail_over()
    await scene.lists()


async def creation_of_a_topic(scene):
    messages = await scene.enter(scene.client.topics.subscribe("orders.>"))
    await scene.stop_replication()
    await scene.publish("lost")
    assert await read(messages) == "lost"
    await scene.fail_over()
    with pytest.raises(TopicTruncated):
        await read(messages)


async def read_a_message_that_will_be_lost(scene, **options):
    """Return the subscription, and its checkpoint from before that message."""
    messages = await scene.enter(scene.client.topics.subscribe("orders.>", **options))
    await scene.publish("kept")
    assert await read(messages) == "kept"
    checkpoint = messages.checkpoint
    await scene.stop_replication()
    await scene.publish("lost")
    assert await read(messages) == "lost"
    return messages, checkpoint


async def last_message(scene):
    messages, _ = await read_a_message_that_will_be_lost(scene, on_gap="continue")
    await scene.fail_over("first", "second")
    assert [await read(messages), await read(messages)] == ["first", "second"]
    assert [(gap.after_sequence, gap.first_sequence) for gap in messages.gaps] == [(2, 2)]


async def last_message_with_a_filter(scene):
    messages, _ = await read_a_message_that_will_be_lost(scene, headers=HEADERS)
    await scene.fail_over("first", "second")
    with pytest.raises(Compacted):
        await read(messages)


async def last_message_of_a_checkpoint(scene):
    messages, earlier = await read_a_message_that_will_be_lost(scene)
    later = messages.checkpoint
    await scene.fail_over("first", "second")
    resume = partial(scene.client.topics.subscribe, "orders.>")
    assert await read(await scene.enter(resume(checkpoint=earlier))) == "first"
    with pytest.raises(Compacted):
        await scene.enter(resume(checkpoint=later))


async def last_message_of_coordctl(scene):
    ctl = Ctl(scene.url)
    scene.stack.callback(ctl.end)
    await scene.publish("kept")
    running = ctl.start(
        "topic", "subscribe", "orders.>", "--start=earliest", "--count=3", "--skip-gaps"
    )
    await scene.stop_replication()
    await scene.publish("undone")
    await asyncio.to_thread(running.shows, "undone")
    await scene.fail_over("first", "second")
    assert await asyncio.to_thread(running.ends) == 0
    assert "first" in running.stdout
    assert "orders.eu" in running.stderr


async def write_that_the_client_never_saw(scene):
    """The answer to its renewal has the lost revision in its header, which does not count."""
    client = scene.client
    watch = await scene.enter(client.kv.watch("watched"))
    messages = await scene.enter(client.topics.subscribe("orders.>"))
    async with client.locks.lock("prices", ttl=TTL) as lock:
        await scene.stop_replication()
        lost = await scene.other.kv.put("unrelated", b"")
        await client.leases.keepalive(lock.session.id)
        assert client.revision >= lost.revision
        await scene.fail_over("first")
        await client.kv.put("watched", b"guarded", guard=lock)
    assert (await anext(watch)).value == b"guarded"
    assert await read(messages) == "first"


async def release_before_a_read_only_period(scene):
    """The client returns before the revision can jump, so its first greeting reveals nothing."""
    pair = scene.deployment.pair
    await register(scene.client, 1)
    async with scene.client.locks.lock("prices", ttl=TTL):
        await scene.stop_replication()
    await register(scene.client, 2)
    await scene.deployment.crash()
    with (pair.standby.data / "postgresql.auto.conf").open("a") as settings:
        settings.write("default_transaction_read_only = on\n")
    await pair.promote_stopped_standby()
    await pair.add_standby()  # Replicas use a read-only primary only if all others are standbys.
    assert [each.port for each in await scene.client.services.discover("shop")] == [1]
    await administer(
        pair.primary, "ALTER SYSTEM RESET default_transaction_read_only", "SELECT pg_reload_conf()"
    )
    await scene.deployment.serving()
    await scene.lock_is_free()
    await scene.lists(1, 2)


async def changes_in_typescript(scene):
    program = str(Path(__file__).with_name("lost_commits.mjs"))
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        node(), program, (CLIENT / "src").as_uri(), scene.url, stdin=pipe, stdout=pipe
    )
    try:
        for step in (scene.stop_replication, partial(scene.fail_over, "first", "second")):
            assert await process.stdout.readline()
            await step()
            process.stdin.write(b"\n")
        assert json.loads(await process.stdout.readline()) == {
            "next": "first",
            "gaps": [{"topic": "orders.eu", "firstSequence": 2, "afterSequence": 2}],
            "checkpoint": "compacted",
            "isBystanderAlive": True,
        }
        await scene.lock_is_free()
        await scene.lists(2)
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.communicate()


ROWS = [
    last_message_of_a_checkpoint,
    changes_in_typescript,
    grant,
    release,
    release_by_the_synchronous_client,
    release_before_a_read_only_period,
    resignation,
    registration,
    registration_that_replaced_another,
    registration_that_is_replaced_afterward,
    deregistration,
    deregistration_by_the_agent,
    creation_of_a_topic,
    last_message,
    last_message_with_a_filter,
    last_message_of_coordctl,
    write_that_a_holder_saw,
    write_that_a_web_application_saw,
    write_that_closing_holders_saw,
    write_that_an_exiting_holder_saw,
    write_that_the_client_never_saw,
]


@pytest.mark.parametrize("row", ROWS)
async def test_only_a_client_that_saw_a_lost_commit_is_notified(tmp_path, row):
    async with (
        deployed(tmp_path) as deployment,
        Client(deployment.proxies[0].url, timeout=None) as client,
        Client(*deployment.endpoints, timeout=None) as other,
        AsyncExitStack() as stack,
    ):
        await row(Scene(stack, tmp_path, deployment, client, other))
