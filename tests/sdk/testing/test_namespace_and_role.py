"""The fixtures use an application's namespace and role, with every kind of server."""

import os
import re
import sys
from pathlib import Path

import pytest

from tests.deploy.installed import run
from tests.docs.blocks import blocks
from tests.support.marks import VARIANT

pytestmark = [pytest.mark.slow, pytest.mark.process]

PYTEST = (sys.executable, "-m", "pytest", "-p", "coordinator_sdk.pytest_plugin")
NAMESPACE_TEST = """
import asyncio
from coordinator_sdk.sync import Client

def test_namespace(coordinator_client, coordinator_sync_client):
    with Client() as application:
        application.topics.publish("orders", "1")
    assert coordinator_sync_client.namespace == "shop"
    coordinator_sync_client.topics.get("orders")
    asyncio.run(coordinator_client.topics.get("orders"))
"""
ROLE_TEST = """
import pytest
from coordinator_sdk import Password, PermissionDenied
from coordinator_sdk.sync import Client

def test_root_extends_the_role(coordinator_cluster, coordinator_sync_client):
    with pytest.raises(PermissionDenied):
        coordinator_sync_client.kv.put("other/a", "1")
    with Client(coordinator_cluster.url, auth=Password("root", "root")) as root:
        root.auth.allow_keys("shop-app", "readwrite", prefix="other/")
    coordinator_cluster.leader().kill()
    coordinator_sync_client.kv.put("other/a", "1")
"""


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "test_namespace.py").write_text(NAMESPACE_TEST)


def test_the_variable_selects_the_namespace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COORDINATOR_NAMESPACE", "shop")
    assert "1 passed" in run(*PYTEST, cwd=tmp_path)


@pytest.mark.parametrize(
    "server",
    [
        "embedded",
        "shared",
        pytest.param("program", marks=VARIANT),
    ],
)
def test_the_page_s_settings_select_the_namespace_and_role(
    repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, server: str
) -> None:
    """The developer's own namespace and credential are ignored."""
    monkeypatch.setenv("COORDINATOR_NAMESPACE", "staging")
    monkeypatch.setenv("COORDINATOR_API_KEY", "ck_0_developer")
    page = repository / "docs/building/testing.md"
    [settings] = re.findall(r"```ini\n(.*?)```", page.read_text(encoding="utf-8"), re.DOTALL)
    (tmp_path / "pytest.ini").write_text(settings)
    (tmp_path / "test_permissions.py").write_text(blocks(page)["test_permissions.py"])
    (tmp_path / "test_role.py").write_text(ROLE_TEST)
    if server == "program":
        (tmp_path / "coordinator.py").touch()  # This hides the server's package.
        monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    shared = f"coordinator_shared_server={server == 'shared'}"
    assert "3 passed" in run(*PYTEST, "-o", shared, cwd=tmp_path)
