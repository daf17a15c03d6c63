"""An isolated machine with real container runtimes; `scripts/node.sh` describes the isolation."""

from __future__ import annotations

import os
import pty
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.containers.manual import Section

SCRIPTS = Path(__file__).parent / "scripts"
SCRIPTS_ON_NODE = "/harness/tests/containers/scripts"
PASSWORD = "correct-horse-battery"
COMMAND_SECONDS = 600


@dataclass
class Node:
    """A running node. Its commands start in /checkout, and are printed with their output."""

    folder: Path

    def path(self, name: str) -> Path:
        """Return the path at which this process finds a file of the node."""
        pid = (self.folder / "pid").read_text().strip()
        return Path(f"/proc/{pid}/root{Path('/checkout', name)}")

    def section(self, heading: str, page: str = "containers") -> Section:
        """Return a section of the manual in the node's checkout."""
        return Section(self.path("."), page, heading)

    def command(self, line: str, seconds: int = COMMAND_SECONDS) -> list[str]:
        """Return the command that runs a line in the node's shell; 0 seconds mean no limit."""
        print(time.strftime("%X"), "$", line)
        enter = ["bash", str(SCRIPTS / "node.sh"), "run", str(self.folder)]
        limit = ["timeout", "--foreground", "--verbose", "--kill-after=5", str(seconds)]
        return [*enter, *limit, "bash", "-eo", "pipefail", "-c", line]

    def run(self, line: str, status: int | None = 0, seconds: int = COMMAND_SECONDS) -> str:
        """Run a line, require an exit status unless that is None, and return the output."""
        done = subprocess.run(
            self.command(line, seconds),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        print(done.stdout[-8000:].rstrip())
        assert status in (None, done.returncode), f"{line}\n{done.stdout[-2000:]}"
        return done.stdout.strip()

    def type(self, *lines: str) -> str:
        """Run lines on a terminal, and answer prompts with `PASSWORD`; return the last output."""
        screen = b""
        for line in lines:
            keyboard, device = pty.openpty()
            process = subprocess.Popen(
                self.command(line),
                stdin=device,
                stdout=device,
                stderr=device,
                start_new_session=True,
            )
            os.close(device)
            screen = b""
            # Reading fails once the command has closed the terminal.
            with open(keyboard, "r+b", buffering=0) as terminal, suppress(OSError):
                while output := terminal.read(4096):
                    screen += output.replace(b"\r", b"")
                    prompt = screen.rpartition(b"\n")[2].lower()
                    if b"password" in prompt and prompt.endswith(b": "):
                        terminal.write(f"{PASSWORD}\r".encode())
            print(screen.decode()[-4000:], end="")
            assert process.wait() == 0, f"{line}\n{screen.decode()[-2000:]}"
        return screen.decode().strip()

    def wait(self, line: str) -> None:
        """Repeat a line until it succeeds."""
        self.run(f"check() {{ {line}; }}; . {SCRIPTS_ON_NODE}/common.sh; await check")

    def background(self, line: str) -> None:
        """Start a line that a user would leave running in another terminal."""
        self.run(f". {SCRIPTS_ON_NODE}/common.sh; daemon {line}")

    def start(self, server: str) -> None:
        """Start a server by the name of its script."""
        self.run(f"bash {SCRIPTS_ON_NODE}/{server}.sh || {{ tail -n 5 /var/log/node/*; false; }}")


def _copy_store(source: Path, target: Path) -> None:
    """Copy a runtime's images. Only its databases change in place, so other files are linked."""
    subprocess.run(["cp", "--archive", "--link", source, target], check=True)
    for pattern in ("*/*.db", "network/*/*.db", "containerd/**/*.db"):
        for database in source.glob(pattern):
            copy = target / database.relative_to(source)
            copy.unlink()
            shutil.copy(database, copy)


@contextmanager
def running(lab: Path, store: str | None) -> Iterator[Node]:
    """Run a new node until the block or this process ends.

    Args:
        lab: The folder that `prepare` fills.
        store: The images of which the node gets a copy: "docker" or "cri". With None, the node
            works on the originals of both.
    """
    folder = Path(tempfile.mkdtemp(prefix="node-", dir=lab))
    if store:
        _copy_store(lab / "stores" / store, folder / store)
    with subprocess.Popen(
        ["bash", SCRIPTS / "node.sh", "boot", folder, lab, folder if store else lab / "stores"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,  # Ctrl-C must not interrupt the cleanup.
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"up\n", "this machine cannot host the node; see stderr"
        yield Node(folder)
    assert not folder.exists(), "the node was not removed"
