"""A replica keeps running while a real etcd gets a learner or a changed password."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.compat.etcd import DEBIAN, PYPI, EtcdServer, etcd_program, running_etcd
from tests.compat.etcd_v3.client import connected
from tests.engines.etcd.administrator import Administrator
from tests.engines.etcd.logs import log_on
from tests.support.processes import START_SECONDS, start

pytestmark = [pytest.mark.slow, pytest.mark.process]

FLAGS = ("--unsafe-no-fsync", "--bcrypt-cost=4")


async def test_a_learner_is_skipped(tmp_path: Path, repository: Path) -> None:
    """The first call succeeds although most endpoints lead to a learner."""
    program = etcd_program(repository)
    async with running_etcd(EtcdServer(program, tmp_path, *FLAGS)) as voter:
        learner = EtcdServer(program, tmp_path, "--initial-cluster-state=existing", name="b")
        learner.peers |= voter.peers
        async with connected(voter.port) as grpc:
            await Administrator(grpc).call(
                "Cluster/MemberAdd", peerURLs=[learner.peer_url], isLearner=True
            )
        async with running_etcd(learner):
            for _ in range(5):  # It begins at any endpoint.
                async with log_on(*[learner.url] * 9, voter.url) as log:
                    assert await log.open()


@pytest.mark.parametrize("release", [DEBIAN, PYPI], ids=["3.4", "3.5"])
async def test_a_replica_outlives_a_change_of_password(
    release: str, tmp_path: Path, repository: Path
) -> None:
    """With an outdated password a replica serves reads, and resumes when its file is updated."""
    password = tmp_path / "password"
    password.write_text("r\n")
    server = EtcdServer(etcd_program(repository, release), tmp_path, *FLAGS)
    async with running_etcd(server), connected(server.port) as grpc:
        root = Administrator(grpc)
        await root.call("Auth/RoleAdd", name="root")
        for name in ("root", "replica"):
            await root.call("Auth/UserAdd", name=name, password="r")
            await root.call("Auth/UserGrantRole", user=name, role="root")
        await root.call("Auth/AuthEnable")
        await root.log_in()
        replica = CoordinatorProcess(
            tmp_path / "replica",
            options=[
                *("--engine=etcd", f"--etcd-endpoints={server.url}"),
                *("--etcd-user=replica", "--etcd-allow-faulty"),
            ],
            environment={"COORDINATOR_ETCD_PASSWORD_FILE": str(password)},
        )
        try:
            await start(replica)
            async with Client(replica.url) as client, asyncio.timeout(START_SECONDS):
                await client.kv.put("key", "old")
                await root.call("Auth/UserChangePassword", name="replica", password="new")
                while "invalid user ID or password" not in replica.output():  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
                entry = await client.kv.get("key", serializable=True)
                assert entry is not None
                assert entry.value == b"old"
                password.write_text("new\n")
                await client.kv.put("key", "new")
            assert replica.stop() == 0
        finally:
            replica.kill()
