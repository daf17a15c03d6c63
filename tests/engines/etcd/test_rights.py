"""An etcd user with rights on the prefix alone is enough, and no other key is ever touched."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path

import pytest
import pytest_asyncio

from coordinator.config import Config
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.shared.core.ports import (
    WINDOW,
    LogRefused,
    LogUnreachable,
    SnapshotManifest,
)
from tests.compat.etcd import CONDA, DEBIAN, EtcdServer, etcd_program, running_etcd
from tests.compat.etcd_v3.client import connected
from tests.engines.etcd.administrator import PREFIX, Administrator

pytestmark = [
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.slow,
    pytest.mark.process,
]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=[DEBIAN, CONDA])
async def server(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, repository: Path
) -> AsyncIterator[EtcdServer]:
    """Run an etcd with two users: root, and one who may use the prefix."""
    program = etcd_program(repository, request.param)
    flags = ("--unsafe-no-fsync", "--bcrypt-cost=4")
    async with running_etcd(EtcdServer(program, tmp_path_factory.mktemp("a"), *flags)) as made:
        async with connected(made.port) as grpc:
            root = Administrator(grpc)
            for name in ("root", "replica"):
                await root.call("Auth/UserAdd", name=name, password=name[0])
                await root.call("Auth/RoleAdd", name=name)
                await root.call("Auth/UserGrantRole", user=name, role=name)
            await root.grant()
            await root.call("Auth/AuthEnable")
        yield made


@pytest_asyncio.fixture(loop_scope="module")
async def root(server: EtcdServer) -> AsyncIterator[Administrator]:
    """Log in as root."""
    async with connected(server.port) as grpc:
        made = Administrator(grpc)
        await made.log_in()
        yield made


def settings_of(server: EtcdServer, user: str = "replica", password: str = "r") -> Config:
    """Give what a replica is told."""
    return Config(
        etcd_endpoints=(server.url,),
        etcd_prefix=PREFIX,
        etcd_user=user,
        etcd_password=password,
        etcd_allow_faulty=True,
    )


async def test_rights_on_the_prefix_are_enough(server: EtcdServer, root: Administrator) -> None:
    """A user with no other rights can do everything that a log does, and other keys are
    unchanged."""
    for key in (b"/ours", b"/ours0", b"/a", b"\0"):
        await root.call("KV/Put", key=key, value=b"theirs")
    everything = {"key": b"\0", "range_end": b"\0"}
    before = {kv.key: kv.mod_revision for kv in (await root.call("KV/Range", **everything)).kvs}
    log = EtcdLog(settings_of(server))
    assert await log.open()
    for number in range(3):
        assert (await log.append(f"{number}", number, b"")).is_new
    assert not (await log.append("0", 0, b"")).is_new
    async with aclosing(log.follow(0)) as following:
        assert len(await anext(following)) == 3
        await log.append("3", 3, b"")
        assert len(await anext(following)) == 1
    await log.trim(WINDOW)
    former = None
    for name in "ab":
        await log.save_piece(name, 0, b"")
        place = SnapshotManifest(name, 3, 1, 0, b"")
        assert await log.publish_snapshot(place, former)
        former = place
    await log.discard_snapshots()
    await log.close()
    after = {kv.key: kv.mod_revision for kv in (await root.call("KV/Range", **everything)).kvs}
    assert {key: at for key, at in after.items() if not key.startswith(b"/ours/")} == before


async def test_a_replica_resumes_when_revoked_rights_return(
    server: EtcdServer, root: Administrator
) -> None:
    """Missing rights stop only a replica that has never written; others resume once they return."""
    log = EtcdLog(settings_of(server))
    await log.open()
    end = await log.end()
    await root.revoke()
    with pytest.raises(LogRefused, match="readwrite on all of --etcd-prefix"):
        await log.append("x", end, b"")
    await root.grant()
    assert (await log.append("x", end, b"")).is_new
    await root.call("Auth/UserDelete", name="replica")
    await root.call("Auth/UserAdd", name="replica", password="r")
    try:
        for call in (log.end, lambda: log.append("z", end, b"")):
            with pytest.raises(LogUnreachable, match="readwrite on all of --etcd-prefix"):
                await call()
    finally:
        await root.call("Auth/UserGrantRole", user="replica", role="replica")
    assert (await log.append("z", end, b"")).is_new
    await log.close()


async def test_an_invalidated_token_is_replaced(server: EtcdServer, root: Administrator) -> None:
    """A token that etcd has forgotten is replaced by a new one, for calls and for watches."""
    log = EtcdLog(settings_of(server))
    await log.open()
    end = await log.end()
    await root.call("Auth/UserChangePassword", name="replica", password="r")
    async with aclosing(log.follow(end)) as following:
        await log.append("y", end, b"")
        assert [batch.name for batch in await anext(following)] == ["y"]
    await log.close()


async def test_a_missing_or_wrong_login_is_explained(server: EtcdServer) -> None:
    """Without a user, and with a wrong password, the refusal says what is wrong."""
    for user, password, reason in (
        ("", "", "--etcd-user"),
        ("replica", "wrong", "invalid user ID or password"),
    ):
        log = EtcdLog(settings_of(server, user, password))
        with pytest.raises(LogRefused, match=reason):
            await log.open()
        await log.close()
