"""A real server, and programs that reach it by host name and over TLS."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from coordinator_sdk.testing import free_port, running
from tests.support.certificates import Authority


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    """The server, and the environment variables of its clients."""
    authority = Authority(tmp_path_factory.mktemp("certificates"))
    cert, key = authority.issue("server", ["localhost"])
    port, tls_port = free_port(), free_port()
    url = f"https://localhost:{tls_port}"
    options = ["--listen-client-urls", f"http://127.0.0.1:{port},https://127.0.0.1:{tls_port}"]
    options += ["--advertise-client-urls", url, "--cert-file", cert, "--key-file", key]
    with running(port=port, options=options) as server:
        yield server, {"COORDINATOR_ENDPOINTS": url, "COORDINATOR_CACERT": authority.file}


@pytest.fixture
def start(secured, repository, tmp_path):
    """Return a function that runs ``python -m``; what is left is killed after the test."""
    examples = repository / "examples"
    paths = [Path(__file__).parent, repository / "sdk", examples / "with_django"]
    environment = os.environ | secured[1] | {"PYTHONPATH": os.pathsep.join(map(str, paths))}
    environment |= {"DJANGO_SETTINGS_MODULE": "shop.settings", "HOME": str(tmp_path)}
    processes = []

    def start(*arguments, **options):
        command = [sys.executable, "-m", *arguments]
        process = subprocess.Popen(
            command, env=environment, cwd=tmp_path, start_new_session=True, **options
        )
        processes.append(process)
        return process

    yield start
    for process in processes:
        if process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        process.wait()
