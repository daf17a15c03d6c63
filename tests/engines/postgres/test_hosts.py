"""A log on hosts that refuse functions, do not sync, turn read-only, or are behind a bad link."""

import asyncio
import os
import signal
import subprocess
from contextlib import ExitStack, aclosing, suppress

import pytest

from coordinator.engines.postgres.log import PostgresLog
from coordinator.engines.shared.core.ports import LogFull, LogRefused, LogUnreachable
from tests.engines.postgres.servers import (
    Pair,
    administer,
    programs,
    reached,
    take_no_changes,
    url_at_port,
)
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import poll
from tools.postgres import LocalPostgres

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(90)]

LIKE_AURORA = (
    "ALTER FUNCTION pg_catalog.pg_current_wal_lsn() RENAME TO hidden",
    """CREATE FUNCTION pg_catalog.pg_current_wal_lsn() RETURNS pg_lsn LANGUAGE plpgsql
    AS $$ BEGIN RAISE object_not_in_prerequisite_state; END $$""",
)


async def append_when_allowed(log, name):
    while True:
        with suppress(LogFull):
            return await reached(lambda: log.append(name, 0, b""))


@pytest.mark.parametrize("host", ["aurora", "neon"])
async def test_without_usable_timelines_every_restart_counts_as_a_failover(folder, make_log, host):
    server = LocalPostgres(folder, programs()[-1])
    settings = ["fsync=off"] if host == "neon" else []
    log = None
    try:
        server.make()
        server.start(*settings)
        if host == "aurora":
            await administer(server, *LIKE_AURORA)
        else:
            with pytest.raises(LogRefused, match="--postgres-allow-fsync-off"):
                await reached(make_log(server.url).open)
        log = PostgresLog(server.url, "hosted", allow_fsync_off=host == "neon")
        await reached(log.open)
        assert log.is_synchronous == (host == "neon")  # Only the flag vouches for the storage.
        before = (await append_when_allowed(log, "a")).timeline
        assert not await reached(lambda: log.has_failed_over(before))
        server.stop(signal.SIGQUIT)
        server.start(*settings)
        refused = await reached(lambda: log.append("b", 1, b"", before))
        assert not refused.is_new
        await reached(log.end)
        assert log.timeline == refused.timeline
        assert await reached(lambda: log.has_failed_over(before))
        assert (await log.append("b", 1, b"", refused.timeline)).is_new
    finally:
        if log is not None:
            await log.close()
        server.stop(signal.SIGQUIT)


async def test_a_new_log_waits_for_a_read_only_database(postgres, make_log):
    log = make_log()
    async with take_no_changes(postgres):
        with pytest.raises(LogUnreachable):
            await log.open()
    await reached(log.open)
    assert (await append_when_allowed(log, "a")).position == 1


async def test_all_connections_leave_a_read_only_former_primary(folder, make_log):
    pair = Pair(folder, is_synchronous=False)
    try:
        await pair.start()
        log, former = make_log(pair.url), pair.primary
        await reached(log.open)
        await append_when_allowed(log, "a")
        assert await reached(log.end) == 1
        await pair.caught_up()
        await pair.promote()
        read_only = "ALTER SYSTEM SET default_transaction_read_only = on"
        await administer(former, read_only, "SELECT pg_reload_conf()")
        while await administer(former, "SHOW transaction_read_only") != "on":
            pass
        assert (await append_when_allowed(log, "b")).timeline == 2
        assert await reached(log.end) == 2
        await asyncio.to_thread(pair.primary.stop)
        for call in (log.end, log.end, make_log(pair.url).open):  # None returns to the former one.
            with pytest.raises(LogUnreachable):
                await call()
    finally:
        pair.stop()


async def test_a_server_that_restarts_read_only_needs_an_answer_from_its_standby(folder, make_log):
    """A replica may have missed the promotion of a standby that it cannot reach."""
    pair = Pair(folder, is_synchronous=False)
    try:
        await pair.start()
        log = make_log(pair.url)
        await reached(log.open)
        await administer(pair.primary, "ALTER SYSTEM SET default_transaction_read_only = on")
        for step in (pair.standby.stop, pair.primary.stop, pair.primary.start):
            await asyncio.to_thread(step)
        with pytest.raises(LogUnreachable, match="may be outdated"):
            await log.end()
        await asyncio.to_thread(pair.standby.start)
        assert await reached(log.end) == 0
    finally:
        await asyncio.to_thread(pair.stop)


async def test_attempts_that_a_proxy_swallows_delay_no_later_one(postgres, make_log):
    async with Proxy(lambda: postgres.port) as proxy:
        log = make_log(url_at_port(postgres, proxy.port) + "?connect_timeout=3600")
        with proxy.silent():
            while proxy.swallowed < 3:
                with pytest.raises(LogUnreachable):
                    await log.open()
        assert await reached(log.open)


async def test_a_reader_catches_up_over_a_slow_link(postgres, make_log):
    writer = make_log()
    await reached(writer.open)
    for number in range(40):
        await writer.append(str(number), number, bytes(100_000))
    async with Proxy(lambda: postgres.port) as proxy:
        proxy.bytes_per_second = 1_000_000
        reader, names = make_log(url_at_port(postgres, proxy.port)), list[str]()
        await reached(reader.open)
        while len(names) < 40:
            with suppress(LogUnreachable):
                async with aclosing(reader.follow(len(names))) as batches:
                    names += [batch.name for batch in await anext(batches)]
    assert names == [str(number) for number in range(40)]


async def test_short_lived_replicas_do_not_pile_up_snapshots(postgres, make_log):
    for name in "abc":
        log = make_log(schema="piled")
        await reached(log.open)
        for number in range(20):
            await log.save_piece(name, number, b"x")
    left = "SELECT array_agg(DISTINCT name) FROM piled.snapshots"
    assert await administer(postgres, left) == ["c"]


@pytest.mark.nightly
async def test_only_a_standby_that_commits_do_not_wait_for_is_refused(folder):
    """The role is an ordinary one, from which PostgreSQL hides the details of replication."""
    pair = Pair(folder, is_synchronous=False)
    primary = pair.primary

    async def is_accepted(url):
        log = PostgresLog(url, "coordinator")
        try:
            await log.open()
        except LogRefused:
            return False
        finally:
            await log.close()
        return True

    async def await_senders(count):
        query = f"SELECT count(*) = {count} FROM pg_stat_replication WHERE state <> 'startup'"
        await poll(lambda: administer(primary, query))

    try:
        await pair.start()
        await await_senders(1)
        assert not await is_accepted(primary.url)
        await asyncio.to_thread(pair.standby.stop)
        await asyncio.to_thread(primary.stop)
        await asyncio.to_thread(primary.start, "wal_level=logical")
        assert not await is_accepted(pair.url)
        await administer(
            primary, "SELECT pg_create_logical_replication_slot('a', 'pgoutput')::text"
        )
        backup = ["pg_basebackup", "-D", folder / "copy", "-c", "fast", "--max-rate=32k"]
        subscriber = ["pg_recvlogical", "--start", "--slot=a", "-f", "-"]
        subscriber += ["-o", "proto_version=1", "-o", "publication_names=a"]
        with ExitStack() as stack:
            for program, *arguments in (backup, subscriber):
                command = [primary.programs / program, *arguments, "-d", primary.admin_url]
                environment = os.environ | {"PGAPPNAME": "renamed"}
                receiver = subprocess.Popen(command, env=environment, start_new_session=True)  # noqa: ASYNC220
                stack.enter_context(receiver)
                stack.callback(os.killpg, receiver.pid, signal.SIGKILL)
            await await_senders(3)
            assert await is_accepted(primary.url)
    finally:
        pair.stop()
