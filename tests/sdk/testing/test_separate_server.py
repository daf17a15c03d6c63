"""The fixtures and the FastAPI guide work for an application that cannot import the server."""

import os
import sys
from pathlib import Path

import pytest

from tests.deploy.installed import copy_checkout, run
from tests.docs.blocks import blocks
from tests.shape.source import ROOT
from tools.hatch_build import SKIP_DASHBOARD

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(600)]

PROGRAMS = Path(sys.executable).parent
SERVER_TEST = """
import pytest

def test_server(coordinator_server, coordinator_sync_client):
    with coordinator_server.partition(coordinator_sync_client):
        assert not coordinator_sync_client.connected
    coordinator_sync_client.kv.put("a", "1")
    assert "developer" not in str(coordinator_server.status())
    for name in ("clock", "session", "expire_sessions", "full_disk"):
        with pytest.raises(AttributeError, match=f"{name}` requires a server inside the test"):
            getattr(coordinator_server, name)
"""
CLUSTER_TEST = """
def test_cluster(coordinator_cluster, coordinator_sync_client):
    leader = coordinator_cluster.leader()
    with pytest.raises(NotImplementedError, match="install the server"):
        with coordinator_cluster.partition(leader):
            pass
    coordinator_sync_client.kv.put("a", "1")
    leader.kill()
    assert coordinator_sync_client.kv.get("a").value == b"1"
"""


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with the guide's files, and a server setting that the fixtures must ignore."""
    monkeypatch.setenv("COORDINATOR_NAME", "developer")
    folder = tmp_path / "project"
    folder.mkdir()
    for name, text in blocks(ROOT / "docs/building/web-frameworks.md").items():
        (folder / name).write_text(text)
    return folder


def test_the_fixtures_run_the_program(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The guide's tests pass even if a module of the application hides the server's package."""
    (project / "coordinator.py").touch()
    (project / "test_faults.py").write_text(SERVER_TEST)
    monkeypatch.setenv("PATH", str(PROGRAMS), prepend=os.pathsep)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    plugin = ("-p", "coordinator_sdk.pytest_plugin")
    first_example = blocks(ROOT / "docs/building/testing.md")["test_orders.py"]
    (project / "test_first_example.py").write_text(first_example)
    assert "5 passed" in run(sys.executable, "-m", "pytest", *plugin, cwd=project)


@pytest.mark.nightly
@pytest.mark.variant
def test_the_guide_works_with_older_libraries(
    project: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The application has SQLAlchemy 2.0 and FastAPI of December 2025; the server is a uv tool."""
    uv, source, own = PROGRAMS / "uv", tmp_path / "source", tmp_path / "venv/bin"
    copy_checkout(source)
    (source / "tools/manual/__main__.py").write_text("")  # Other tests build the manual.
    monkeypatch.setenv(SKIP_DASHBOARD, "1")
    monkeypatch.setenv("UV_TOOL_DIR", str(tmp_path / "uv"))
    monkeypatch.setenv("UV_TOOL_BIN_DIR", str(tmp_path / "bin"))
    run(uv, "tool", "install", "--python", sys.executable, ".", cwd=source)
    run(uv, "venv", "--python", sys.executable, own.parent, cwd=tmp_path)
    packages = ("./sdk[testing]", "fastapi==0.124.4", "sqlalchemy==2.0.*", "uvicorn", "httpx")
    run(uv, "pip", "install", "--python", own / "python", *packages, cwd=source)
    (project / "test_faults.py").write_text(SERVER_TEST + CLUSTER_TEST)
    monkeypatch.setenv("PATH", os.pathsep.join((str(own), str(tmp_path / "bin"), os.defpath)))
    assert "4 passed" in run(own / "pytest", cwd=project)
