"""Runs the order system as `make demo` does."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

PATIENCE_SECONDS = 60.0


class Demo:
    """`python -m examples.order_system`, with what it prints."""

    def __init__(self, root: Path, folder: Path, endpoint: str, *flags: str) -> None:
        self.log = folder / "demo.log"
        environment = {**os.environ, "COORDINATOR_ENDPOINTS": endpoint}
        environment.pop("COORDINATOR_APPLICATION", None)
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "examples.order_system", *flags],
                cwd=root,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    @property
    def output(self) -> str:
        return self.log.read_text()

    @property
    def pids(self) -> dict[str, int]:
        """Its parts' process ids, by name."""
        found = re.findall(r"^(\S+) +started, pid (\d+)$", self.output, re.MULTILINE)
        return {name: int(pid) for name, pid in found}

    def ends(self) -> int:
        return self.process.wait(PATIENCE_SECONDS)

    def kill(self) -> None:
        """End it and its parts, whatever has happened."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
