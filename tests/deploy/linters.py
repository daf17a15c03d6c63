"""Runs the programs that check the files of `deploy/`."""

import subprocess
from pathlib import Path


def run(*command: str | Path) -> str:
    """Run a judge; gives what it prints."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    return done.stdout + done.stderr
