"""One command upgrades a cluster from the last release to today's, invisibly to clients."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from coordinator import __version__
from coordinator.wire.command import FORMAT
from coordinator_sdk.testing import ClusterProcess
from tests.chaos.load import Load
from tests.releases.released import FORMATS, Release, release_of, today
from tests.releases.upgrade import PACE_SECONDS
from tests.support.ctl import Ctl
from tests.support.processes import leader_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(400)]

COMMAND = "touch $MEMBER.asked; while test -e $MEMBER.asked; do sleep 0.1; done"
"""What an operator would have `systemctl` do, here a thread of the test."""


@pytest.fixture(scope="module")
def release() -> Release:
    return release_of(max(FORMATS))


@contextmanager
def restarting(cluster: ClusterProcess, folder: Path) -> Iterator[list[str]]:
    """Restart members with today's program when `COMMAND` asks for it; gives their names."""
    restarted: list[str] = []
    is_over = threading.Event()

    def serve() -> None:
        while not is_over.wait(0.05):
            for member in cluster.members:
                file = folder / f"{member.name}.asked"
                if file.exists():
                    member.stop()
                    today(member)
                    member.spawn()
                    restarted.append(member.name)
                    file.unlink()

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield restarted
    finally:
        is_over.set()
        thread.join()


async def test_a_command_upgrades_a_cluster_under_load(
    release: Release, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each member is restarted once, the leader last; no call fails, nothing is lost. A command
    that fails, or brings no new release, ends the upgrade before the next member."""
    monkeypatch.chdir(tmp_path)
    cluster = ClusterProcess(tmp_path)
    for member in cluster.members:
        release.take(member)
    try:
        await asyncio.to_thread(cluster.start, 60)
        ctl = Ctl(cluster.url)
        failed = await asyncio.to_thread(ctl.run, "upgrade", "--restart", "exit 3")
        assert failed.returncode == 1
        assert "exited with status 3; no other member was restarted" in failed.stderr
        with restarting(cluster, tmp_path) as restarted:
            async with Load(cluster.url, pace=PACE_SECONDS) as load:
                await load.until_acknowledged(100)
                leader = await leader_of(cluster)
                done = await asyncio.to_thread(ctl.run, "upgrade", "--restart", COMMAND)
                assert done.returncode == 0, done
                await load.until_acknowledged(100)
                assert await load.finish() == []
                assert load.notes.sessions_lost == 0
                assert load.notes.in_doubt == 0
            assert sorted(restarted) == sorted(member.name for member in cluster.members)
            assert restarted[-1] == leader.name
            assert f"all 3 members run {__version__}, format {FORMAT}" in done.stdout
            again = await asyncio.to_thread(ctl.run, "upgrade", "--restart", COMMAND)
            assert again.stdout.endswith("0 were restarted\n")
            wrong = ("--to", "9.9.9", "--restart", COMMAND)
            late = await asyncio.to_thread(ctl.run, "upgrade", *wrong)
            assert late.returncode == 1
            assert f"restarted with version {__version__} instead of 9.9.9" in late.stderr
            assert len(restarted) == 4
    except BaseException as error:
        error.add_note(cluster.output())
        raise
    finally:
        cluster.kill()
