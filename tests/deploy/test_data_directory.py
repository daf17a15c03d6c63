"""The manual and the deployments use one data directory, and a restore ends up there."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.cli import coordctl, serve
from coordinator.storage.replica_directory import ReplicaDirectory
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, running
from tests.shape.source import ROOT, files

VOLUME = "/var/lib/coordinator"
DATA = f"{VOLUME}/data"
SETTING = re.compile(rf"""data[-_]dir["']?[ =:]+["']?({VOLUME}(?!-agent)[\w/-]*)""", re.IGNORECASE)
MOUNT = re.compile(r"""(?:mountPath: |[\w-]:|\["|VOLUME )(/var/lib/[\w/-]*)""")


def found(pattern: re.Pattern[str]) -> set[tuple[str, str]]:
    """Return each path that a pattern finds in the manual, the help and deploy/, with its file."""
    names = [
        name
        for name in files()
        if name.startswith(("README", "docs/", "deploy/", "coordinator/cli/", "examples/"))
        and not name.startswith("docs/img/")
    ]
    texts = {name: (ROOT / name).read_text(encoding="utf-8", errors="replace") for name in names}
    return {(name, path) for name, text in texts.items() for path in pattern.findall(text)}


@pytest.mark.medium
def test_every_recipe_and_deployment_uses_one_directory() -> None:
    """A command of the manual reaches the data of the systemd unit, the image and the manifests."""
    settings = found(SETTING)
    assert {(name, path) for name, path in settings if path != DATA} == set()
    assert {name for name, _ in settings} >= {
        *("deploy/Dockerfile", "deploy/systemd/coordinator.service"),
        *("docs/operating/backups.md", "docs/reference/settings.md"),
    }
    mounts = {(name, path) for name, path in found(MOUNT) if "coordinator" in path}
    assert {(name, path) for name, path in mounts if path != VOLUME} == set()
    assert {name for name, _ in mounts} >= {
        *("deploy/Dockerfile", "deploy/compose.yaml", "deploy/kubernetes/coordinator.yaml"),
        *("deploy/postgres/compose.yaml", "deploy/postgres/kubernetes.yaml"),
    }


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> str:
    """Return the path of a backup that has the key `kept`."""
    path = str(tmp_path_factory.mktemp("backup") / "backup.db")
    with running() as server, Client(server.url) as client:
        client.kv.put("kept", "yes")
        assert coordctl.main(["--endpoints", server.url, "snapshot", "save", path]) == 0
    return path


def check_restored(directory: Path) -> None:
    """Check that a member starts in a directory, and has the data of `backup`."""
    with CoordinatorProcess(directory) as server, Client(server.url) as client:
        assert client.kv.get("kept") is not None


@pytest.mark.process
@pytest.mark.slow
def test_only_an_existing_member_starts_inside_the_data_of_another(
    backup: str, tmp_path: Path
) -> None:
    """After a restore into the parent, an absent or empty directory is refused and left as it is.
    A restore into that directory is a remedy, because existing members always start."""
    data = tmp_path / "data"
    assert coordctl.main(["snapshot", "restore", backup, "--data-dir", str(tmp_path)]) == 0
    command = [sys.executable, "-m", "coordinator", "serve", "--data-dir", "data"]
    command += [f"--listen-{port}-urls=http://127.0.0.1:0" for port in ("client", "peer")]
    for _ in ("absent", "empty"):
        done = subprocess.run(
            command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=40
        )
        assert done.returncode == 1
        assert f"has no member data, but its parent {tmp_path} does" in done.stderr
        assert list(data.glob("*")) == []
        data.mkdir(exist_ok=True)
    assert coordctl.main(["snapshot", "restore", backup, "--data-dir", str(data)]) == 0
    check_restored(data)
    # `make run ENGINE=postgres` keeps its cache there, and `make cluster` its members further down.
    ReplicaDirectory.open(tmp_path / "postgres").close()
    (tmp_path / "cluster").mkdir()
    with CoordinatorProcess(tmp_path / "cluster" / "m1") as server:
        assert server.is_running


@pytest.mark.process
@pytest.mark.slow
def test_restore_and_migrate_use_the_directory_of_the_environment(
    backup: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """COORDINATOR_DATA_DIR replaces the default directory, and the flag overrides it."""
    monkeypatch.chdir(tmp_path)
    with monkeypatch.context() as patch:
        patch.setenv("COORDINATOR_DATA_DIR", "variable")
        assert coordctl.main(["snapshot", "restore", backup]) == 0
        assert coordctl.main(["snapshot", "restore", backup, "--data-dir", "flag"]) == 0
        assert serve.main(["migrate"]) == 0
    assert sorted(path.name for path in tmp_path.iterdir()) == ["flag", "variable"]
    check_restored(tmp_path / "variable")
