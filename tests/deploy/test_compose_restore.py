"""The restore script for Compose, with the real coordctl and the settings of compose.yaml.

A stub stands in for Docker, and folders for the volumes. `tests/containers` uses the real one.
"""

import asyncio
import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from coordinator.config import resolve
from tests.deploy.workstation import write_program
from tests.node.bootstrap.booting import booted, closed
from tests.node.running import running
from tests.shape.source import ROOT
from tests.support.platforms import needs_linux

pytestmark = [pytest.mark.process, pytest.mark.slow, needs_linux("the image's tools")]

MEMBERS = ("member-a", "member-b", "member-c")
DOCKER = """
shift 3
[ "$1" = run ] || exec echo "$@" >> "$SITE/calls"
while [ "$1" != sh ]; do shift; done
. "$SITE/$2.env"
shift 2
exec sh "$@"
"""


async def test_the_members_are_restored_as_one_cluster(services: dict[str, Any], tmp_path: Path):
    """A file that cannot be restored stops no member, and changes no data."""
    async with running(tmp_path / "old") as node:
        await node.save_backup(tmp_path / "backup.db")
    (tmp_path / "wrong.db").write_text("no backup")
    write_program(tmp_path / "docker", DOCKER)
    settings = {}
    for name in MEMBERS:
        data = tmp_path / name / "data"
        data.mkdir(parents=True)
        (data / "previous").touch()
        settings[name] = services[name]["environment"] | {"COORDINATOR_DATA_DIR": str(data)}
        exports = [f"export {key}={shlex.quote(value)}\n" for key, value in settings[name].items()]
        (tmp_path / f"{name}.env").write_text("".join(exports))
    path = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.defpath])

    def restore(file: str) -> int:
        command = [ROOT / "deploy/compose-restore.sh", tmp_path / file]
        return subprocess.call(command, env={"SITE": str(tmp_path), "PATH": path})

    assert await asyncio.to_thread(restore, "wrong.db") == 1
    assert not (tmp_path / "calls").exists()
    assert await asyncio.to_thread(restore, "backup.db") == 0
    everyone = " ".join(MEMBERS)
    assert (tmp_path / "calls").read_text() == f"stop {everyone}\nup --wait {everyone}\n"
    members = [await closed(await booted(resolve({}, settings[name]))) for name in MEMBERS]
    ids = tuple(sorted(member.identity.member_id for member in members))
    assert {member.machine.conf_state.voters for member in members} == {ids}
    assert len({member.identity.cluster_id for member in members}) == 1
    assert all(any((tmp_path / name).glob("data.before-*/previous")) for name in MEMBERS)
