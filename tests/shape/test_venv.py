"""How `make run` and `make test` install packages, and what they say where that fails."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.shape.source import ROOT

PYTHON = """#!/bin/sh
case "$*" in
*tools/with_folder_lock.py*) exec "$REAL_PYTHON" "$@" ;;
*"pip install"*) echo "ERROR: $SAID" >&2; exit 1 ;;
esac
"""


def install(folder: Path, output: str) -> subprocess.Popen[str]:
    """Begin to install into a folder, where pip fails with these words."""
    python = folder / ".venv" / "bin" / "python"
    python.parent.mkdir(parents=True)
    python.write_text(PYTHON)
    python.chmod(0o755)
    (folder / ".venv" / ".home").write_text(f"{folder}\n")
    return subprocess.Popen(
        ["/bin/sh", str(ROOT / "tools" / "venv.sh"), "run"],
        cwd=folder,
        env={"PATH": "/usr/bin:/bin", "SAID": output, "REAL_PYTHON": sys.executable},
        stderr=subprocess.PIPE,
        text=True,
    )


@pytest.mark.parametrize(
    ("output", "remedy"),
    [
        ("Failed building wheel for uvloop", "Install what builds it, then run make again: "),
        ("subprocess-exited-with-error", "has no wheel for this machine and Python"),
        ("No matching distribution found", "is the package index reachable"),
    ],
)
def test_a_failed_install_names_its_cause(tmp_path: Path, output: str, remedy: str) -> None:
    """A package without a wheel points to a compiler, an unreachable index to the network."""
    with install(tmp_path, output) as installing:
        _, lines = installing.communicate()
    assert installing.returncode == 1
    assert output in lines
    assert remedy in lines.splitlines()[-1]


def test_concurrent_installs_are_serialized(tmp_path: Path) -> None:
    """Only one process at a time installs packages into a checkout."""
    other = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(other, fcntl.LOCK_EX)
    with install(tmp_path, "the other one has ended") as installing:
        assert installing.stderr is not None
        assert installing.stderr.readline().startswith("waiting for another process")
        os.close(other)
        assert "the other one has ended" in installing.stderr.read()
