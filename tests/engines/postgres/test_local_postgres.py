"""A PostgreSQL of the system's packages, as `make run ENGINE=postgres` starts it."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.engines.postgres.servers import programs
from tools import postgres

pytestmark = [pytest.mark.slow, pytest.mark.process]

KEEP = """
import asyncio, json, os, asyncpg
async def main():
    there = await asyncpg.connect(os.environ["COORDINATOR_POSTGRES_URL"])
    await there.execute("CREATE TABLE IF NOT EXISTS runs ()")
    await there.execute("INSERT INTO runs DEFAULT VALUES")
    print(json.dumps(await there.fetchval("SELECT count(*) FROM runs")))
asyncio.run(main())
"""


def run(folder: Path, program: str) -> tuple[int, str]:
    """Run a program beside a server; gives its exit status and last line."""
    done = subprocess.run(
        [sys.executable, "-m", "tools.postgres", folder, sys.executable, "-c", program],
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, (done.stdout + done.stderr).splitlines()[-1]


def test_a_server_lives_as_long_as_a_command(folder: Path) -> None:
    """The command finds the server, its exit status is passed on, and the data stays."""
    programs()
    for number in (1, 2):
        assert run(folder / "data", KEEP) == (0, str(number))
    assert run(folder / "data", "import sys; sys.exit('no')") == (1, "no")
    assert not (folder / "data/data/postmaster.pid").exists()


@pytest.mark.parametrize("how", [signal.SIGHUP, signal.SIGKILL], ids=lambda how: how.name)
def test_the_next_run_starts_however_the_last_ended(folder: Path, how: signal.Signals) -> None:
    """Closing the terminal stops the server; a server left behind does not block the next run."""
    programs()
    command = [sys.executable, "-m", "tools.postgres", str(folder / "data")]
    wait = [sys.executable, "-c", "print('runs', flush=True); input()"]
    pipe = subprocess.PIPE
    former = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # `nohup make test` has it ignored.
    process = subprocess.Popen([*command, *wait], stdin=pipe, stdout=pipe, text=True)
    signal.signal(signal.SIGHUP, former)
    with process:
        assert process.stdout is not None
        while process.stdout.readline() != "runs\n":
            assert process.poll() is None
        assert run(folder / "data", KEEP)[1].endswith("its PostgreSQL runs already")
        process.send_signal(how)
        process.wait()
    assert (folder / "data/data/postmaster.pid").exists() == (how == signal.SIGKILL)
    assert run(folder / "data", KEEP) == (0, "1")


def test_missing_postgresql_is_reported_with_install_advice(
    folder: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Without PostgreSQL, the message says how to install it, and how to use another server."""
    monkeypatch.setattr(postgres, "installed", list)
    assert postgres.main([str(folder), "true"]) == 1
    stderr = capsys.readouterr().err
    assert "apt-get install postgresql" in stderr
    assert "--postgres-url" in stderr
