"""`coordinator reset-root-password` works on replicas of a shared log, as the manual describes."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from coordinator_sdk import Client, Password
from coordinator_sdk.testing import CoordinatorProcess
from tests.compat.etcd import DEBIAN, EtcdServer, etcd_program, running_etcd
from tests.engines.postgres.servers import open_folder, programs
from tools.postgres import LocalPostgres

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(180)]


@pytest.fixture(params=["postgres", "etcd"])
async def engine(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, repository: Path
) -> AsyncIterator[list[str]]:
    """Run the system that keeps the log; return the flags of its replicas."""
    if request.param == "etcd":
        program, folder = etcd_program(repository, DEBIAN), tmp_path_factory.mktemp("etcd")
        async with running_etcd(EtcdServer(program, folder, "--unsafe-no-fsync")) as etcd:
            yield ["--engine=etcd", f"--etcd-endpoints=http://127.0.0.1:{etcd.port}"]
        return
    with open_folder() as folder:
        postgres = LocalPostgres(folder, programs()[-1])
        postgres.make()
        postgres.start("shared_buffers=16MB")
        try:
            yield ["--engine=postgres", f"--postgres-url={postgres.url}"]
        finally:
            postgres.stop(signal.SIGQUIT)


async def test_all_replicas_accept_the_new_password(engine: list[str], tmp_path: Path) -> None:
    """The data stays, and the audit log names the command."""
    async with AsyncExitStack() as stack:
        first, second = (
            stack.enter_context(
                CoordinatorProcess(tmp_path / name, options=[*engine, f"--name={name}"])
            )
            for name in "ab"
        )
        async with Client(first.url) as client:
            await client.kv.put("kept", "1")
            await client.auth.init("lost")
        command = [sys.executable, "-m", "coordinator", "reset-root-password", "--no-interactive"]
        command += ["--data-dir", str(second.data_dir)]
        await asyncio.to_thread(subprocess.run, command, input=b"new\n", check=True)
        for replica in (first, second):
            async with Client(replica.url, auth=Password("root", "new")) as root:
                assert await root.kv.get("kept")
                change = (await root.cluster.blame(domain="auth", name="root")).lines[0]
                assert change.origin.startswith("reset-root-password by ")
                assert not await root.cluster.alarms()
