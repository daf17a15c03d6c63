"""Faults of etcd and actions of its operators: each maps to the error that callers know."""

from __future__ import annotations

import asyncio
import random
import shutil
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Any

import pytest

from coordinator.config import Config
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.shared.core.ports import (
    WINDOW,
    Appended,
    LogFull,
    LoggedBatch,
    LogRewound,
    LogTrimmed,
    LogUnreachable,
)
from tests.compat.etcd import CONDA, DEBIAN, EtcdServer, etcd_cluster, etcd_program, running_etcd
from tests.compat.etcd_v3.client import Refused, connected
from tests.engines.shared_core.batches import fill, insist, read
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.process]


@pytest.fixture(params=[DEBIAN, CONDA])
async def server(
    request: pytest.FixtureRequest, tmp_path: Path, repository: Path
) -> AsyncIterator[EtcdServer]:
    """Run an etcd that is full early."""
    program = etcd_program(repository, request.param)
    # etcd measures its size when it commits. By default it does that only every 100 ms, in which a
    # fast machine writes several megabytes.
    flags = ("--unsafe-no-fsync", f"--quota-backend-bytes={8 << 20}", "--backend-batch-limit=1")
    async with running_etcd(EtcdServer(program, tmp_path, *flags)) as made:
        yield made


@pytest.fixture
async def log(server: EtcdServer) -> AsyncIterator[EtcdLog]:
    """Open a log in it."""
    made = log_in(server)
    await made.open()
    yield made
    await made.close()


def log_in(server: EtcdServer, timeout_s: float = 20.0) -> EtcdLog:
    """Give a log in an etcd, not opened yet."""
    return EtcdLog(
        Config(etcd_endpoints=(server.url,), etcd_prefix="/log/", etcd_allow_faulty=True), timeout_s
    )


async def compact(server: EtcdServer) -> None:
    """Remove all history, as the owner of an etcd does."""
    async with connected(server.port) as grpc:
        revision = (await grpc.call("/etcdserverpb.KV/Range", key=b"x")).header.revision
        await grpc.call("/etcdserverpb.KV/Compact", revision=revision, physical=True)


async def save_many(log: EtcdLog, pieces: int) -> None:
    """Write pieces of 1 MiB."""
    data = random.Random(1).randbytes(1 << 20)
    for number in range(pieces):
        await log.save_piece("large", number, data)


async def test_a_full_etcd_refuses_writes_until_it_has_space(
    server: EtcdServer, log: EtcdLog
) -> None:
    """Without space nothing is written, but everything can be read and removed; writes resume once
    there is space."""
    await fill(log, WINDOW + 10)
    with pytest.raises(LogFull, match="compact and defragment"):
        await save_many(log, 100)
    with pytest.raises(LogFull):
        await log.append("new", WINDOW + 10, b"")
    assert await log.end() == WINDOW + 10
    other = log_in(server)
    assert await other.open() == await log.open()
    first = await read(other, 0, 1)
    async with aclosing(other.follow(0)) as following:
        assert (await anext(following))[:1] == first
    await other.trim(10)
    with pytest.raises(LogTrimmed):
        await read(log, 0, 1)
    await other.close()
    async with connected(server.port) as grpc:
        below = {"key": b"/log/snapshot/", "range_end": b"/log/snapshot0"}
        await grpc.call("/etcdserverpb.KV/DeleteRange", **below)
        await compact(server)
        await grpc.call("/etcdserverpb.Maintenance/Defragment")
        alarms = await grpc.call("/etcdserverpb.Maintenance/Alarm", action="GET")
        for alarm in alarms.alarms:
            disarming = {"action": "DEACTIVATE", "memberID": alarm.memberID, "alarm": alarm.alarm}
            await grpc.call("/etcdserverpb.Maintenance/Alarm", **disarming)
    assert (await log.append("new", WINDOW + 10, b"")).is_new


async def test_a_follower_warns_before_etcd_is_full(
    log: EtcdLog, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Following the log checks etcd's size, whether or not a snapshot is published."""
    monkeypatch.setattr("coordinator.engines.etcd.log.DEFAULT_QUOTA_BYTES", 8 << 20)
    while (await log._client.call("Maintenance/Status", {})).dbSize < 6 << 20:
        await log.save_piece("large", 0, bytes(10_000))
    async with aclosing(log.follow(0)) as following:
        waiting = asyncio.ensure_future(anext(following))
        await until(
            lambda: "refuses all writes at its default quota of 8 MiB" in caplog.text,
            interval=0.001,
        )
        await log.append("a", 0, b"")
        await waiting


async def test_only_accepted_batches_are_in_a_log_that_filled_up(
    server: EtcdServer, log: EtcdLog
) -> None:
    """Of the batches sent while etcd fills up, the refused ones are not in the log, and all others
    are."""
    data = random.Random(1).randbytes(50_000)
    names, refused = [], []
    while len(names) < 4000 and len(refused) < 100:
        some = [f"{len(names) + number}" for number in range(20)]
        names += some
        seen = await log.end()
        appending = [log.append(name, seen, data) for name in some]
        results = await asyncio.gather(*appending, return_exceptions=True)
        for name, result in zip(some, results, strict=True):
            if isinstance(result, LogFull):
                refused.append(name)
            else:
                assert isinstance(result, Appended)
                assert result.is_new
    assert refused
    batches = await read(log)
    assert sorted([*refused, *(batch.name for batch in batches)]) == sorted(names)


async def test_followers_survive_compaction_by_others(server: EtcdServer, log: EtcdLog) -> None:
    """However often others compact, a follower gets every batch, also after it was disconnected."""
    ended = asyncio.Event()

    async def keep_compacting() -> None:
        while not ended.is_set():
            with suppress(Refused):  # Nothing was written since.
                await compact(server)

    compacting = asyncio.ensure_future(keep_compacting())
    reader = log_in(server)
    batches: list[LoggedBatch] = []
    while len(batches) < 200:
        for number in range(len(batches), len(batches) + 20):
            await log.append(f"{number}", number, b"")
        wanted = len(batches) + 20
        while len(batches) < wanted:
            try:
                async with aclosing(reader.follow(len(batches))) as following:
                    while len(batches) < wanted:
                        batches += await anext(following)
            except LogUnreachable:
                pass  # What it read was compacted in between.
    ended.set()
    await compacting
    await reader.close()
    assert [batch.name for batch in batches] == [f"{number}" for number in range(200)]


async def test_batches_are_read_when_etcd_loses_events(
    server: EtcdServer, log: EtcdLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If watch events never arrive, as in some releases, their batches are read instead."""
    reader = log_in(server)
    client = reader._client
    receive, chance = client.next_answer, random.Random(3)

    async def lossy(call: Any, within_s: float) -> Any:
        while True:
            answer = await receive(call, min(within_s, 0.05))
            if answer is None or not answer.events or chance.random() < 0.7:
                return answer

    monkeypatch.setattr(client, "next_answer", lossy)
    names: list[str] = []
    async with aclosing(reader.follow(0)) as following:
        for number in range(100):
            await log.append(f"{number}", number, b"")
            if chance.random() < 0.2:
                while len(names) <= number:
                    names += [batch.name for batch in await anext(following)]
    await reader.close()
    assert names == [f"{number}" for number in range(len(names))]
    assert len(names) > 50


async def test_the_log_survives_an_etcd_restart(server: EtcdServer, log: EtcdLog) -> None:
    """While etcd is down, calls report that; once it is back, nothing is missing and calls work
    again."""
    await log.append("a", 0, b"1")
    await server.kill()
    with pytest.raises(LogUnreachable):
        await log.append("b", 1, b"2")
    with pytest.raises(LogUnreachable):
        await log.end()
    await server.start()
    assert (await insist(log.append, "b", 1, b"2")).position == 2
    assert [batch.name for batch in await read(log, 0, 9)] == ["a", "b"]


async def test_a_paused_etcd_is_detected(server: EtcdServer) -> None:
    """A paused etcd is detected, and a write in flight counts once."""
    log = log_in(server, timeout_s=0.5)
    await insist(log.open)
    await insist(log.append, "a", 0, b"1")
    server.pause()
    with pytest.raises(LogUnreachable, match="no answer within"):
        await log.append("b", 1, b"2")
    server.resume()
    assert (await insist(log.append, "b", 1, b"2")).position == 2
    assert [batch.name for batch in await insist(read, log, 0, 9)] == ["a", "b"]
    await log.close()


async def test_calls_fail_while_etcd_has_no_leader(tmp_path: Path, repository: Path) -> None:
    """Without a quorum etcd does nothing, and calls report that; afterwards they work again."""
    program = etcd_program(repository)
    async with etcd_cluster(program, tmp_path, "--unsafe-no-fsync") as servers:
        urls = tuple(server.url for server in servers)
        log = EtcdLog(Config(etcd_endpoints=urls, etcd_prefix="/log/", etcd_allow_faulty=True))
        await insist(log.open)
        assert (await insist(log.append, "a", 0, b"1")).position == 1
        for server in servers[1:]:
            await server.kill()
        for call in (log.end(), log.append("b", 1, b"2"), anext(aiter(log.follow(0)))):
            with pytest.raises(LogUnreachable):
                await call
        await asyncio.gather(*(server.start() for server in servers[1:]))
        assert (await insist(log.append, "b", 1, b"2")).position == 2
        await log.close()


async def test_a_restored_etcd_refuses_replicas_that_saw_lost_batches(
    server: EtcdServer, log: EtcdLog, tmp_path: Path
) -> None:
    """After a restore, a replica that has seen lost batches is refused and writes nothing, even
    when as many new batches exist. A replica that has seen no lost batch continues."""
    early = log_in(server)
    await early.open()
    for number in range(3):
        await log.append(f"{number}", number, b"")
    async with aclosing(early.follow(0)) as following:
        assert len(await anext(following)) == 3
    await server.kill()
    shutil.copytree(server.data, tmp_path / "backup")
    await server.start()
    for number in range(3, 6):
        await insist(log.append, f"{number}", number, b"")
    await server.kill()
    shutil.rmtree(server.data)
    shutil.copytree(tmp_path / "backup", server.data)
    await server.start()
    with pytest.raises(LogRewound, match="ends at position 3, but had reached 6"):
        await insist(log.end)
    for number in range(3, 8):
        assert (await insist(early.append, f"new.{number}", number, b"")).is_new
    with pytest.raises(LogRewound):
        await log.append("6", 6, b"")
    with pytest.raises(LogRewound):
        await anext(aiter(log.follow(6)))
    with pytest.raises(LogRewound):
        await read(log, 5, 9)
    assert await early.end() == 8
    await early.close()
