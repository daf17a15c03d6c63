"""The programs of the guide "Migrate from Redis locks" run as they are printed."""

import os
import runpy
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from coordinator_sdk import LeaseNotFound, LockLost
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.docs.blocks import blocks
from tests.docs.programs import run
from tests.support.waiting import block_until

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]

OUTPUTS = {
    "wait.py": "owned: True\nlocked: True\n",
    "try_once.py": "working\n",
    "hung.py": "lost\n",
    "extend.py": "batch 0\nbatch 1\nbatch 2\n",
    "threads.py": "start\nend\n" * 3,
    "named.py": "holding accounts/7\n",
    "leader.py": "leading 1 worker\n",
    "with_gevent.py": "working\n",
    "per_call.py": "task 0\ntask 1\n",
}
OTHER_FILES = {"coordination.py", "claims.py", "enqueue.py", "finish.py", "both.py"}


@pytest.fixture
def folder(repository: Path, tmp_path: Path) -> Path:
    """Write the guide's files into a folder."""
    for name, text in blocks(repository / "docs/extras/redis-locks.md").items():
        (tmp_path / name).write_text(text)
    return tmp_path


@pytest.fixture
def environment(server: CoordinatorProcess, repository: Path) -> dict[str, str]:
    path = str(repository / "sdk")
    return {**os.environ, "COORDINATOR_ENDPOINTS": server.url, "PYTHONPATH": path}


@pytest.fixture
def client(server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """Connect the client that the guide's modules import in this process."""
    with Client(server.url) as connected:
        monkeypatch.setitem(sys.modules, "coordination", SimpleNamespace(client=connected))
        yield connected


def test_every_program_prints_its_result(folder: Path, environment: dict[str, str]) -> None:
    assert {file.name for file in folder.glob("*.py")} == OUTPUTS.keys() | OTHER_FILES
    assert {name: run(folder, environment, name) for name in OUTPUTS} == OUTPUTS


def test_the_gevent_program_also_runs_on_eventlet(
    folder: Path, environment: dict[str, str]
) -> None:
    _, rest = (folder / "with_gevent.py").read_text().split("monkey.patch_all()")
    program = f"import eventlet\neventlet.monkey_patch(){rest}"
    assert run(folder, environment, "-c", program) == "working\n"


def test_a_held_lock_is_reported_as_busy(
    folder: Path, environment: dict[str, str], client: Client
) -> None:
    impatient = (folder / "wait.py").read_text().replace("timeout=5", "timeout=0.1")
    with client.locks.lock("report"):
        assert run(folder, environment, "try_once.py") == "busy\n"
        assert run(folder, environment, "-c", impatient) == "busy\n"


def test_a_claim_outlives_its_process_and_is_released_by_another(
    folder: Path, environment: dict[str, str], client: Client
) -> None:
    token = run(folder, environment, "enqueue.py").strip()
    assert run(folder, environment, "enqueue.py") == "duplicate\n"
    run(folder, environment, "finish.py", token)
    assert client.kv.get("claims/digest") is None
    assert client.leases.list() == []


def test_an_expired_token_does_not_release_a_later_claim(folder: Path, client: Client) -> None:
    claims = SimpleNamespace(**runpy.run_path(str(folder / "claims.py")))
    tokens: list[str] = []
    while not tokens:
        with suppress(LeaseNotFound):  # On a busy machine, the lease can expire before its use.
            tokens.append(claims.claim("mail", 1))
    block_until("the claim expires", lambda: claims.claim("mail", 600))
    claims.release(tokens[0])
    assert 1 < claims.remaining("mail") <= 600
    claims.clear("mail")
    assert claims.remaining("mail") == 0


def test_the_intermediate_version_holds_both_locks(folder: Path, client: Client) -> None:
    both_locks = runpy.run_path(str(folder / "both.py"))["both_locks"]
    redis = MagicMock()
    with both_locks(redis, "switch", time_limit=600, timeout=5) as (lock, _):
        assert lock.held
        redis.lock.assert_called_once_with("switch", timeout=600, blocking_timeout=5)
        redis.lock.return_value.__enter__.assert_called_once()
        redis.lock.return_value.__exit__.assert_not_called()


def test_no_work_starts_if_the_wait_for_redis_outlasts_the_limit(
    folder: Path, client: Client
) -> None:
    both_locks = runpy.run_path(str(folder / "both.py"))["both_locks"]
    redis, work = MagicMock(), MagicMock()
    redis.lock.return_value.__enter__.side_effect = lambda: block_until(
        "the lock is lost", lambda: client.locks.get("switch").holder is None
    )
    with pytest.raises(LockLost), both_locks(redis, "switch", time_limit=0.1):
        work()
    work.assert_not_called()
    redis.lock.return_value.__exit__.assert_called_once()
