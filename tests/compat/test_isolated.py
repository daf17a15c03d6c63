"""Processes that run in an isolated network leave nothing behind."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.compat.applications import isolated

pytestmark = [
    *(pytest.mark.slow, pytest.mark.process),
    pytest.mark.skipif(not isolated.is_possible(), reason="no network of one's own: unshare"),
]

PROGRAM = "import subprocess, sys; subprocess.run(sys.argv[1:])"


def test_isolated_processes_die_with_their_parent() -> None:
    """Killing the parent kills every isolated process, including those in the background."""
    command = [*isolated.prefix(), "sh", "-c", "sleep 600 & echo up; exec sleep 600"]
    starter = subprocess.Popen([sys.executable, "-c", PROGRAM, *command], stdout=subprocess.PIPE)
    assert starter.stdout is not None
    with starter.stdout as output:
        assert output.readline() == b"up\n"
        starter.kill()
        assert output.read() == b"", "it ends when nobody holds it any more"
    starter.wait()
