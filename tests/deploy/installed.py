"""Runs commands and a server outside the checkout, as installed by a user."""

import os
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from coordinator_sdk.testing import free_port
from tests.shape.source import ROOT, files


def run(*command: str | Path, cwd: Path) -> str:
    """Run a command that must succeed, without this process's packages; return its output."""
    environment = {k: v for k, v in os.environ.items() if k not in {"PYTHONPATH", "VIRTUAL_ENV"}}
    result = subprocess.run(
        command, cwd=cwd, env=environment, capture_output=True, text=True, check=False, timeout=1200
    )
    assert result.returncode == 0, f"{command}\n{result.stdout}\n{result.stderr}"
    return result.stdout


def copy_checkout(folder: Path) -> None:
    """Copy the files of the project as they are, but nothing that was built from them."""
    for name in files():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, folder / name)


@contextmanager
def serving(programs: Path, folder: Path, *options: str) -> Iterator[str]:
    """Serve with the programs of an installation, on a free port, until the block ends."""
    url = f"http://127.0.0.1:{free_port()}"
    log = folder / "server.log"
    command: list[str | Path] = [
        *(programs / "coordinator", "serve", "--data-dir", folder / "data"),
        *("--listen-client-urls", url, "--advertise-client-urls", url),
        *options,
    ]
    with log.open("wb") as output:
        server = subprocess.Popen(command, cwd=folder, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + 300
        while True:
            assert server.poll() is None, log.read_text()
            assert time.monotonic() < deadline, log.read_text()
            try:
                with urllib.request.urlopen(f"{url}/readyz", timeout=30):
                    break
            except (urllib.error.URLError, ConnectionError):
                time.sleep(0.05)
        yield url
    finally:
        server.terminate()
        try:
            server.wait(120)
        finally:
            server.kill()
    assert server.returncode == 0, log.read_text()
