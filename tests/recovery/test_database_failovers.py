"""The recoveries of a PostgreSQL database, against the whole application."""

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import free_port
from tests.recovery import checker
from tests.recovery.application import Application
from tests.recovery.databases import deployed
from tests.support.tcp_proxy import Proxy

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(300)]
LASTING, BRIEF = 300, 5
"""TTLs. A lasting session outlives the test, so its expiry cannot free a lock. After lost
commits, its holders get a tenth of the TTL to stop, which must be less than the checker waits."""


async def work_unreplicated(deployment, application):
    await deployment.stop_replication()
    await application.work(2)
    await application.pause_late_subscriber()


async def sessions_of(deployment):
    async with Client(*deployment.endpoints, connect_timeout=60) as client:
        return {each.session for each in await client.sessions.list()}


async def switchover(deployment, application):
    await deployment.switch_over()


async def synchronous_failover(deployment, application):
    await deployment.fail_over()


async def restart_that_looks_like_a_failover(deployment, application):
    await deployment.restart_without_timelines()


async def two_switchovers(deployment, application):
    await switchover(deployment, application)
    await deployment.pair.add_standby()
    await switchover(deployment, application)


async def while_disconnected(deployment, application, recovery):
    """Only a greeting compares what a client has seen with what a recovery has kept.

    One client makes the very last write before the recovery, which is the boundary case.
    """
    await deployment.cut_off()
    async with Proxy(deployment.endpoints[0], free_port()) as proxy, Client(proxy.url) as client:
        async with client.locks.lock("last write", ttl=LASTING) as lock:
            await client.kv.put("last", guard=lock)
            await proxy.close()
            await recovery(deployment, application)
            await proxy.start()
            await deployment.reconnect()
            await client.kv.put("next", guard=lock)


async def seconds_lost(deployment, application):
    await work_unreplicated(deployment, application)
    await deployment.lose_commits()


async def seconds_lost_in_a_long_outage(deployment, application):
    async with Client(*deployment.endpoints) as client:
        session = await client.sessions.open(ttl=2 * application.ttl)
        await work_unreplicated(deployment, application)
        await deployment.crash()
        await session.lost.wait()
    await deployment.lose_commits()


async def seconds_lost_and_clients_return_late(deployment, application):
    await work_unreplicated(deployment, application)
    await deployment.cut_off()
    await deployment.lose_commits()
    await deployment.reconnect()


async def seconds_lost_that_one_replica_never_read(deployment, application):
    survivor = deployment.replicas[1]
    await deployment.proxies[1].close()
    survivor.pause()
    await work_unreplicated(deployment, application)
    await deployment.crash()
    survivor.resume()
    await deployment.proxies[1].start()
    await deployment.lose_commits()


async def two_failovers(deployment, application):
    await seconds_lost(deployment, application)
    await application.work()
    await deployment.pair.add_standby()
    await seconds_lost(deployment, application)


async def two_failovers_before_clients_return(deployment, application):
    await work_unreplicated(deployment, application)
    await deployment.cut_off()
    await deployment.lose_commits()
    await deployment.pair.add_standby()
    await switchover(deployment, application)
    await deployment.reconnect()


async def second_failover_loses_the_recovery(deployment, application):
    """The sessions that the clients have closed come back, and stay until they expire."""
    await work_unreplicated(deployment, application)
    await deployment.cut_off()
    await deployment.lose_commits()
    await deployment.pair.add_standby()
    await deployment.stop_replication()
    await deployment.reconnect()
    await application.work(2)
    await deployment.lose_commits()


async def point_in_time_restore(deployment, application):
    await deployment.create_restore_point()
    await application.work(2)
    await application.pause_late_subscriber()
    await deployment.restore()


def row(recovery, *, replicas=1, ttl=LASTING, is_lossless=False):
    name = f"{recovery.__name__}-{replicas}"
    return pytest.param(recovery, replicas, ttl, is_lossless, id=name)


ROWS = [
    row(switchover, is_lossless=True),
    row(synchronous_failover, replicas=2, is_lossless=True),
    row(restart_that_looks_like_a_failover, is_lossless=True),
    row(two_switchovers, is_lossless=True),
    row(seconds_lost),
    row(seconds_lost, replicas=3),
    row(seconds_lost_in_a_long_outage, ttl=BRIEF),
    row(seconds_lost_and_clients_return_late),
    row(seconds_lost_that_one_replica_never_read, replicas=2),
    row(two_failovers),
    row(two_failovers_before_clients_return),
    row(second_failover_loses_the_recovery, ttl=20),
    row(point_in_time_restore),
]
LOSSLESS = [recovery for recovery, *_, is_lossless in (each.values for each in ROWS) if is_lossless]


@pytest.mark.parametrize(("recovery", "replicas", "ttl", "is_lossless"), ROWS)
async def test_the_application_recovers(tmp_path, recovery, replicas, ttl, is_lossless):
    """It needs no operator, and a recovery that loses nothing costs it no session or stream."""
    is_synchronous = recovery is synchronous_failover
    async with (
        deployed(tmp_path, replicas=replicas, is_synchronous=is_synchronous) as deployment,
        Application([proxy.url for proxy in deployment.proxies], ttl) as application,
    ):
        await application.work()
        sessions = await sessions_of(deployment)
        await recovery(deployment, application)
        assert await checker.violations(application, deployment.may_lose) == {}
        if is_lossless:
            assert sessions <= await sessions_of(deployment)
            assert application.journal.errors == []


@pytest.mark.nightly
@pytest.mark.parametrize("recovery", LOSSLESS)
async def test_clients_that_reconnect_after_a_lossless_recovery_lose_nothing(tmp_path, recovery):
    async with (
        deployed(tmp_path, is_synchronous=recovery is synchronous_failover) as deployment,
        Application([proxy.url for proxy in deployment.proxies], LASTING) as application,
    ):
        await application.work()
        sessions = await sessions_of(deployment)
        await while_disconnected(deployment, application, recovery)
        assert await checker.violations(application, deployment.may_lose) == {}
        assert sessions <= await sessions_of(deployment)
