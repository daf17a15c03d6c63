"""A restart waits for the clients' standbys, but not for clients that never open one."""

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import yaml

from coordinator.cli.cluster import standby_wait
from coordinator.cli.cluster.standby_wait import STALLED_SECONDS, UNPREPARED_MAX
from coordinator.server.drain import BATCH_SECONDS_MAX, BATCHES_MAX
from coordinator_sdk import Client
from tests.support import processes
from tests.support.ctl import Ctl

WITHIN = 600


def unreachable(seconds: float) -> tuple[float, float]:
    raise TimeoutError


def stopped(seconds: float) -> tuple[float, float]:
    raise ConnectionRefusedError


@pytest.mark.parametrize(
    ("fleet", "expected_seconds", "warns"),
    [
        pytest.param(lambda _: (UNPREPARED_MAX, 0), 0, False, id="small"),
        pytest.param(lambda _: (5000, 5000), 0, False, id="ready"),
        pytest.param(lambda t: (1000 + UNPREPARED_MAX, 10 * t), 100, False, id="recovering"),
        pytest.param(
            lambda t: (min(1000 + 20 * t, 2000 + UNPREPARED_MAX), 10 * t), 200, False, id="joining"
        ),
        pytest.param(lambda t: (5000 - t % 8, 0), STALLED_SECONDS, True, id="without standbys"),
        pytest.param(lambda t: (5000, t), WITHIN, True, id="too slow"),
        pytest.param(unreachable, STALLED_SECONDS, True, id="without metrics"),
        pytest.param(stopped, 0, True, id="stopped"),
    ],
)
async def test_the_wait_lasts_while_the_fleet_makes_progress(
    monkeypatch: pytest.MonkeyPatch,
    fleet: Callable[[float], tuple[float, float]],
    expected_seconds: float,
    warns: bool,
) -> None:
    """The time is simulated. One member has all clients, and the other has their standbys."""
    pauses: list[float] = []
    lines: list[str] = []

    async def sleep(seconds: float) -> None:
        pauses.append(seconds)

    async def read_metrics(url: str) -> list[tuple[str, str, float]]:
        clients, standbys = fleet(sum(pauses))
        if url == "first":
            return [("coordinator_websockets", "", clients)]
        names = ("coordinator_websockets", "coordinator_standby_connections")
        return [(name, "", standbys) for name in names]

    monkeypatch.setattr(standby_wait, "sleep", sleep)
    monkeypatch.setattr(standby_wait, "monotonic", lambda: sum(pauses))
    monkeypatch.setattr("coordinator.cli.output.notify", lines.append)
    await standby_wait.wait_for_standbys(read_metrics, ["first", "second"], WITHIN)
    assert sum(pauses) == expected_seconds
    assert any(line.startswith("Warning") for line in lines) == warns


def pre_stop_arguments(repository: Path) -> list[str]:
    """Return the arguments with which Kubernetes runs coordctl before it stops a member."""
    documents = yaml.safe_load_all((repository / "deploy/kubernetes/coordinator.yaml").read_text())
    (members,) = (document for document in documents if document["kind"] == "StatefulSet")
    (container,) = members["spec"]["template"]["spec"]["containers"]
    program, *arguments = container["lifecycle"]["preStop"]["exec"]["command"]
    assert program == "coordctl"
    return arguments


@pytest.mark.slow
@pytest.mark.process
async def test_both_commands_wait_for_a_fleet(
    repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They continue once the clients without a standby have left."""
    monkeypatch.setattr("coordinator_sdk._connection.standby.Standby.resume", lambda *_: None)
    async with processes.running(tmp_path) as cluster:
        url = cluster.members[0].url
        async with AsyncExitStack() as fleet:
            for _ in range(UNPREPARED_MAX + 1):
                await fleet.enter_async_context(Client(url))
            upgrade = Ctl(url).start("upgrade", "--all", "--restart", "exit 3")
            hook = Ctl(url).start(*pre_stop_arguments(repository))
            for command in (upgrade, hook):
                command.process.stdin.close()
                await asyncio.to_thread(command.shows, "0 standby connections; waiting")
        assert await asyncio.to_thread(hook.ends) == 0
        await asyncio.to_thread(upgrade.ends)
        assert "exited with status 3" in upgrade.stderr


def test_a_deployment_stops_one_replica_at_a_time(repository: Path) -> None:
    documents = yaml.safe_load_all((repository / "deploy/postgres/kubernetes.yaml").read_text())
    (spec,) = (document["spec"] for document in documents if document["kind"] == "Deployment")
    grace_seconds = spec["template"]["spec"]["terminationGracePeriodSeconds"]
    assert spec["minReadySeconds"] >= grace_seconds > BATCHES_MAX * BATCH_SECONDS_MAX
