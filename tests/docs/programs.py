"""Runs the programs that the manual prints, to their end or in the background."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Self

import pytest

WAIT_SECONDS = 60


def run(folder: Path, environment: dict[str, str], *arguments: str) -> str:
    """Run Python to its end; gives what it printed."""
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=WAIT_SECONDS,
    )
    assert done.returncode == 0, f"{arguments}\n{done.stdout}\n{done.stderr}"
    return done.stdout


class Background:
    """A program of a page that runs until it is told to stop."""

    def __init__(self, folder: Path, environment: dict[str, str], *arguments: str) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-u", *arguments],
            cwd=folder,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def until(self, text: str) -> str:
        """Read up to the line in which there is a text; gives what was read."""
        assert self._process.stdout is not None
        read = ""
        for line in self._process.stdout:
            read += line
            if text in line:
                return read
        pytest.fail(f"it ended without saying {text!r}:\n{read}")

    def __enter__(self) -> Self:
        return self

    def stop(self) -> str:
        """Send SIGTERM and wait; gives the rest of its output."""
        self._process.terminate()
        rest, _ = self._process.communicate(timeout=WAIT_SECONDS)
        return rest

    @property
    def status(self) -> int | None:
        """Its exit status; None while it runs."""
        return self._process.poll()

    def kill(self) -> None:
        """End it and all that it has started, without warning."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()

    def __exit__(self, *exc: object) -> None:
        if self._process.poll() is None:
            self.kill()
