"""The examples of the page on teams run as they are printed, with authentication on."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.docs.blocks import blocks
from tests.docs.programs import run
from tests.support.ctl import environment
from tests.support.users import PASSWORD

pytestmark = [pytest.mark.timeout(180), pytest.mark.process, pytest.mark.slow]


def test_a_team_is_added_limited_and_removed(
    server: CoordinatorProcess, repository: Path, tmp_path: Path
) -> None:
    """The operator's commands run as root, and the programs with the team's API key."""
    files = blocks(repository / "docs/operating/teams.md")
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    with Client(server.url) as client:
        client.auth.init(PASSWORD)
    common = environment(server.url) | {
        "PATH": os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"])),
    }

    def as_root(script: str) -> str:
        root = common | {"COORDCTL_USER": f"root:{PASSWORD}"}
        command = ["bash", "-eu", "-c", script]
        done = subprocess.run(command, env=root, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stdout

    [key] = re.findall(r"ck_\S+", as_root(files.pop("add.sh")))
    team = common | {"COORDINATOR_ENDPOINTS": server.url, "COORDINATOR_API_KEY": key}
    team["COORDINATOR_NAMESPACE"] = "shop"
    printed = run(tmp_path, team, "orders.py")
    assert all(f"'{kind}'" in printed for kind in ("keys", "messages", "topics"))
    assert re.search(r"shop/cache/ +0 B +0 of 5000", as_root(files.pop("quotas.sh")))
    assert run(tmp_path, team, "full.py") == files.pop("full.txt")
    assert re.search(r"^shop .* of 1 MiB +\d+ of 100000 ", as_root(files.pop("usage.sh")), re.M)
    assert "namespace shop removed" in as_root(files.pop("remove.sh"))
    assert "shop" not in as_root(
        "coordctl namespace ls; coordctl role list; coordctl get '' --prefix"
    )
    assert list(files) == ["orders.py", "full.py"]
