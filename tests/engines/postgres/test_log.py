"""A log in a real PostgreSQL: behaviour beyond the contract of all shared logs."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
from pathlib import Path

import asyncpg
import pytest

from coordinator.engines.postgres import open_log
from coordinator.engines.shared.core.ports import LogFull, LogRefused, LogRewound, LogUnreachable
from coordinator.net.tls.folder import CertificateFolder, CertificateRequest
from tests.engines.postgres.conftest import MakeLog
from tests.engines.postgres.servers import administer, end_sessions, programs, reached
from tests.engines.postgres.settings import settings
from tests.engines.shared_core.batches import read
from tools.postgres import LocalPostgres

pytestmark = [pytest.mark.medium, pytest.mark.process]


async def test_concurrent_starts_create_one_log(make_log: MakeLog) -> None:
    """Replicas that start together agree on one cluster."""
    logs = [make_log() for _ in range(6)]
    assert len(set(await asyncio.gather(*(log.open() for log in logs)))) == 1


async def test_an_unrelated_warning_fails_no_commit(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """A commit counts although PostgreSQL warns, as it does before transaction ids wrap around."""
    log = make_log(schema="warned")
    await log.open()
    await administer(
        postgres,
        "CREATE FUNCTION warned.warn() RETURNS trigger LANGUAGE plpgsql "
        "AS $$ BEGIN RAISE WARNING 'vacuum soon'; RETURN NULL; END $$",
        "CREATE TRIGGER warn AFTER INSERT ON warned.log EXECUTE FUNCTION warned.warn()",
    )
    assert (await log.append("a", 0, b"x")).position == 1


async def test_the_log_stays_within_one_schema(make_log: MakeLog, postgres: LocalPostgres) -> None:
    """An ordinary user is enough, and nothing is created outside the schema."""
    log = make_log(schema="of_its-own")
    await log.open()
    assert (await log.append("a", 0, b"x")).position == 1
    user = "(SELECT oid FROM pg_roles WHERE rolname = 'coordinator')"
    places = " UNION ".join(
        f"SELECT {column}::regnamespace::text FROM {table} WHERE {owner} = {user}"
        for table, column, owner in (
            ("pg_class", "relnamespace", "relowner"),
            ("pg_proc", "pronamespace", "proowner"),
            ("pg_type", "typnamespace", "typowner"),
        )
    )
    schemas = await administer(postgres, f"SELECT array_agg(s) FROM ({places}) AS all_of_them(s)")
    assert '"of_its-own"' in schemas
    # Large values have a place that PostgreSQL chooses.
    assert "public" not in schemas
    assert await administer(postgres, "SELECT count(*) FROM pg_extension") == 1


async def test_followers_are_notified_of_new_batches(
    make_log: MakeLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A batch reaches followers without polling."""
    monkeypatch.setattr("coordinator.engines.postgres.log.LISTENING_SECONDS", 3600.0)
    writer, reader = make_log(), make_log()
    await writer.open()
    await reader.open()
    follower = reader.follow(0)
    for position in range(1, 20):
        appended = asyncio.create_task(writer.append(f"{position}", position - 1, b"x"))
        (batch,) = await anext(follower)
        assert (batch.position, batch.name) == (position, f"{position}")
        await appended


async def test_own_batches_reach_the_local_follower_at_once(
    make_log: MakeLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Batches that a replica appends consecutively reach its own follower at once, in order."""
    monkeypatch.setattr("coordinator.engines.postgres.log.LISTENING_SECONDS", 3600.0)
    log = make_log()
    await log.open()
    for position in range(1, 6):
        await log.append(f"{position}", position - 1, b"x")
    names: list[str] = []
    follower = log.follow(0)
    while len(names) < 5:
        names += [batch.name for batch in await anext(follower)]
    assert names == ["1", "2", "3", "4", "5"]


async def test_a_lost_notification_loses_no_batch(
    make_log: MakeLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A follower also polls periodically, regardless of notifications."""
    monkeypatch.setattr("coordinator.engines.postgres.log.LISTENING_SECONDS", 0.01)
    writer, reader = make_log(), make_log()
    monkeypatch.setattr(writer, "_announce", lambda position: None)
    await writer.open()
    await reader.open()
    follower = reader.follow(0)
    for position in range(1, 4):
        await writer.append(f"{position}", 0, b"x")
        assert [batch.position for batch in await anext(follower)] == [position]


@pytest.mark.slow
async def test_acknowledged_batches_survive_a_crash(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """Batches are synced even if the user's settings have PostgreSQL acknowledge sooner."""
    await administer(postgres, "ALTER ROLE coordinator SET synchronous_commit = off")
    try:
        log = make_log()
        await log.open()
        for position in range(1, 4):
            await log.append(f"{position}", 0, b"x")
        # PostgreSQL waits for a login in progress, so the event loop has to keep running.
        await asyncio.to_thread(postgres.stop, signal.SIGQUIT)
        postgres.start()
        batches = await reached(lambda: read(log, 0, 9))
        assert [batch.name for batch in batches] == ["1", "2", "3"]
    finally:
        await administer(postgres, "ALTER ROLE coordinator RESET synchronous_commit")


async def test_a_long_transaction_slows_no_writer(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """During a dump, appending leaves no dead rows that other writers must scan."""
    log = make_log(schema="dumped")
    await log.open()
    dump = await asyncpg.connect(postgres.admin_url)
    async with dump.transaction(isolation="repeatable_read"):
        assert await dump.fetchval("SELECT count(*) FROM dumped.log") == 0
        for position in range(300):
            await log.append(f"{position}", position, b"x")
        pages = "SELECT pg_relation_size('dumped.cluster') / current_setting('block_size')::int"
        assert await administer(postgres, pages) == 1
    await dump.close()


async def test_a_rolled_back_database_is_detected(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """A replica that has seen a batch which is now missing neither reads further nor writes."""
    log, other = make_log(), make_log(schema="restored")
    await log.open()
    for position in range(1, 4):
        await log.append(f"{position}", 0, b"x")
    schema = '"test_a_rolled_back_database_is_detected"'
    await administer(postgres, f"DELETE FROM {schema}.log WHERE position = 3")
    fresh = make_log()
    await fresh.open()
    assert (await fresh.append("another", 2, b"y")).position == 3
    for call in (log.append("4", 3, b"x"), log.end(), read(log, 2, 3), anext(log.follow(3))):
        with pytest.raises(LogRewound, match="no longer has batch 3"):
            await call
    assert await fresh.end() == 3
    await other.open()
    with pytest.raises(LogRewound, match="no longer has batch 7"):
        await anext(other.follow(7))


async def test_a_read_only_database_counts_as_full(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """Hosting services make a database read-only when its disk is full: writes are refused, and
    reads work."""
    log = make_log()
    await log.open()
    await log.append("1", 0, b"x")
    await administer(postgres, "ALTER ROLE coordinator SET default_transaction_read_only = on")
    try:
        await end_sessions(postgres)
        with pytest.raises(LogFull, match="default_transaction_read_only"):
            await reached(lambda: log.append("2", 1, b"x"))
        assert await reached(log.end) == 1
    finally:
        await administer(postgres, "ALTER ROLE coordinator RESET default_transaction_read_only")
    await end_sessions(postgres)
    assert (await reached(lambda: log.append("2", 1, b"x"))).is_new


async def test_wrong_credentials_and_names_are_permanent_errors(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """Wrong credentials and names are permanent errors; an unreachable server is not."""
    for old, new in (("coordinator:", "coordinator:wrong"), ("/coordinator", "/nowhere")):
        with pytest.raises(LogRefused, match="PostgreSQL at 127.0.0.1"):
            await make_log(postgres.url.replace(old, new)).open()
    with pytest.raises(LogUnreachable, match="PostgreSQL at 127.0.0.1:1: "):
        await make_log("postgresql://127.0.0.1:1").open()


async def test_the_next_server_is_tried(make_log: MakeLog, postgres: LocalPostgres) -> None:
    """Of several hosts, the one that answers is used."""
    log = make_log(postgres.url.replace("@127.0.0.1", "@127.0.0.1:1,127.0.0.1"))
    await log.open()
    assert await log.end() == 0


async def test_a_closed_log_fails_pending_and_later_calls(make_log: MakeLog) -> None:
    """Calls pending when the log is closed get an error, and so do later calls."""
    log = make_log()
    await log.open()
    waiting = asyncio.ensure_future(anext(log.follow(0)))
    await log.append("1", 0, b"x")
    await waiting
    waiting = asyncio.ensure_future(anext(log.follow(1)))
    await asyncio.sleep(0)
    await log.close()
    with pytest.raises(LogUnreachable):
        await waiting
    with pytest.raises(LogUnreachable):
        await log.end()


async def test_a_password_may_change(postgres: LocalPostgres, tmp_path: Path) -> None:
    """The password file is read for each connection, however an editor saves it."""
    name, password = postgres.url.split("//")[1].partition("@")[0].split(":")
    file = tmp_path / "password"
    file.write_text("wrong")
    url = postgres.url.replace(f":{password}@", "@")
    log = open_log(settings(url, postgres_password_file=str(file)))
    with pytest.raises(LogRefused, match=f'password authentication failed for user "{name}"'):
        await log.open()
    file.write_bytes(f"{password}\r\n".encode("utf-8-sig"))
    await log.open()
    assert await log.end() == 0
    await log.close()


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to mount a small file system")
async def test_appending_resumes_after_a_full_disk(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """When the tables' disk is full, appending reports that, and works again once there is
    space."""
    disk = postgres.folder / "disk"
    disk.mkdir()
    options = "size=16m,mode=0777"
    mounted = await asyncio.create_subprocess_exec("mount", "-ttmpfs", f"-o{options}", "none", disk)
    if await mounted.wait():
        pytest.skip("mounting is not allowed here")
    place = disk / "space"
    place.mkdir()
    shutil.chown(place, postgres.data.owner())
    try:
        await administer(
            postgres,
            f"CREATE TABLESPACE small LOCATION '{place}'",
            "CREATE DATABASE small OWNER coordinator TABLESPACE small",
        )
        log = make_log(postgres.url.removesuffix("coordinator") + "small")
        await log.open()
        (disk / "ballast").write_bytes(bytes(2 << 20))
        position = 0

        async def fill() -> None:
            nonlocal position
            while True:
                position = (await log.append(f"{position}", position, bytes(1 << 20))).position

        with pytest.raises(LogFull, match="No space left"):
            await fill()
        assert await log.end() == position > 0
        (disk / "ballast").unlink()
        assert (await log.append("more", position, bytes(1 << 20))).is_new
        await log.close()
        await administer(postgres, "DROP DATABASE small WITH (FORCE)", "DROP TABLESPACE small")
    finally:
        unmounted = await asyncio.create_subprocess_exec("umount", "--lazy", disk)
        await unmounted.wait()


@pytest.mark.slow
async def test_the_connection_can_be_encrypted(make_log: MakeLog, folder: Path) -> None:
    """A certificate from the configured authority is trusted; one from another is refused
    permanently."""
    made = CertificateFolder(folder / "certificates")
    made.create(CertificateRequest())
    CertificateFolder(folder / "others").create(CertificateRequest())
    server = LocalPostgres(folder / "server", programs()[-1])
    server.make()
    for name in ("server.pem", "server-key.pem"):
        shutil.copy2(folder / "certificates" / name, server.data / name)
        shutil.chown(server.data / name, server.data.owner())
    server.start("ssl=on", "ssl_cert_file=server.pem", "ssl_key_file=server-key.pem")
    try:
        url = f"{server.url}?sslmode=verify-full&sslrootcert={folder}/{{}}/ca.pem"
        log = make_log(url.format("certificates"))
        await log.open()
        encrypted = "SELECT count(*) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE ssl"
        while await administer(server, f"{encrypted} AND usename = 'coordinator'"):
            """The connection that opened the log ends a moment later."""
        assert await log.end() == 0
        assert await administer(server, f"{encrypted} AND usename = 'coordinator'") == 1
        with pytest.raises(LogRefused, match="certificate verify failed"):
            await make_log(url.format("others")).open()
    finally:
        server.stop(signal.SIGQUIT)


async def test_a_password_rotation_is_a_temporary_error(
    postgres: LocalPostgres, tmp_path: Path
) -> None:
    """While the password file is out of date the log is unreachable; then it works again."""
    password = tmp_path / "password"
    password.write_text("old")
    await administer(
        postgres,
        "CREATE ROLE renewed LOGIN PASSWORD 'old'",
        "GRANT CREATE ON DATABASE coordinator TO renewed",
    )
    url = f"postgresql://renewed@127.0.0.1:{postgres.port}/coordinator"
    log = open_log(settings(url, postgres_schema="renewed", postgres_password_file=str(password)))
    try:
        await log.open()
        await administer(postgres, "ALTER ROLE renewed PASSWORD 'new'")
        with pytest.raises(LogUnreachable, match="password authentication failed"):
            await log.end()
        password.write_text("new")
        assert await log.end() == 0
    finally:
        await log.close()


async def test_reading_commits_nothing_without_a_synchronous_standby(
    make_log: MakeLog, postgres: LocalPostgres
) -> None:
    """Without synchronous standbys, connecting and reading begin no writing transaction."""
    writer, reader = make_log(schema="unreplicated"), make_log(schema="unreplicated")
    await writer.open()
    await writer.append("1", 0, b"x")
    await writer.close()
    # Analyzing tables takes transaction ids, too.
    await administer(postgres, "ALTER SYSTEM SET autovacuum = off", "SELECT pg_reload_conf()")
    next_id = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text"
    before = await administer(postgres, next_id)
    await reader.open()
    assert (await reader.end(), len(await read(reader, 0, 1))) == (1, 1)
    assert await administer(postgres, next_id) == before


@pytest.mark.parametrize("table", ["log", "cluster", "snapshots"])
async def test_a_foreign_table_in_the_schema_is_named(
    make_log: MakeLog, postgres: LocalPostgres, table: str
) -> None:
    """A schema in which another application uses one of the names is refused, with the remedy."""
    schema = f"foreign_{table}"
    await administer(
        postgres,
        f"CREATE SCHEMA {schema} AUTHORIZATION coordinator",
        f"CREATE TABLE {schema}.{table} (id bigint)",
    )
    with pytest.raises(LogRefused, match=f"has the table {table}, .* --postgres-schema"):
        await make_log(schema=schema).open()
