"""Module-level clients use the shared test server, and never the developer's."""

import shutil
import socket
import subprocess
import sys

import pytest

from tests.deploy.installed import run
from tests.docs.blocks import blocks

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(300)]

PYTEST = (sys.executable, "-m", "pytest", "-p", "coordinator_sdk.pytest_plugin")
FIXTURE_TEST = """
from shop.coordination import client

def test_the_fixtures_use_the_same_server(coordinator_sync_client):
    client.kv.put("a", "1")
    assert coordinator_sync_client.kv.get("a")
"""


@pytest.fixture(autouse=True)
def developer_settings(monkeypatch, tmp_path):
    """Point the environment at a port to which nothing may connect."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        monkeypatch.setenv("COORDINATOR_ENDPOINTS", f"http://127.0.0.1:{listener.getsockname()[1]}")
        monkeypatch.setenv("COORDINATOR_API_KEY_FILE", str(tmp_path / "missing"))
        monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        yield
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


def test_the_django_example_passes_with_xdist(repository, tmp_path):
    """The client is created while Django starts, which is before any conftest is loaded."""
    project = shutil.copytree(repository / "examples/with_django", tmp_path / "project")
    (project / "shop/__init__.py").write_text("from . import coordination\n")
    (project / "test_fixtures.py").write_text(FIXTURE_TEST)
    plugins = ("-p", "pytest_django.plugin", "-p", "xdist.plugin")
    assert "2 passed" in run(*PYTEST, *plugins, "-n1", cwd=project)


def test_the_flask_recipe_passes(repository, tmp_path):
    """The guide's files work as printed."""
    for page in ("testing", "web-frameworks"):
        for name, text in blocks(repository / f"docs/building/{page}.md").items():
            if name in ("pytest.ini", "shop.py", "test_shop.py"):
                (tmp_path / name).write_text(text)
    assert "1 passed" in run(*PYTEST, cwd=tmp_path)


DISRUPTIVE_TESTS = """
from coordinator_sdk.sync import Client

client = Client()

def test_leak():
    client.locks.lock("a").acquire()

def test_kill(coordinator_server):
    coordinator_server.kill()

def test_pause(coordinator_server):
    coordinator_server.pause()

def test_next():
    client.kv.put("a")
"""


def test_leaks_are_detected_and_the_server_is_restored(tmp_path):
    """A test without fixtures fails for its leak, and no fault outlasts its test."""
    (tmp_path / "test_it.py").write_text(DISRUPTIVE_TESTS)
    command = [*PYTEST, "-o", "coordinator_shared_server=true"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "FAILED test_it.py::test_leak" in done.stdout
    assert "1 failed, 3 passed in" in done.stdout
