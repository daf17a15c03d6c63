"""The rollback and restore scripts check all machines before they stop or change any.

Machines are folders, and their programs are stubs that record what they are asked to do.
"""

import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.storage.identity import DataDirectory
from tests.deploy.workstation import write_program
from tests.docs.blocks import blocks
from tests.shape.source import ROOT
from tests.support.platforms import needs_linux

pytestmark = [
    pytest.mark.process,
    pytest.mark.medium,
    needs_linux("the GNU tools of deploy/systemd"),
]

HOSTS = ("a", "b")
RELEASES = {"0.15.0": 10, "0.16.0": 11}
DATA = "var/lib/coordinator/data"
STUBS = {
    "ssh": r"""cd "$SITE/${1#*@}"; export MACHINE=$PWD
        exec sh -c "$(sed -E "s#/(opt|etc|var)/#$PWD&#g" <<<"$2")" """,
    "systemctl": 'echo "$@" >> "$MACHINE/calls"',
    "chown": "",
    "findmnt": '[ -e "$MACHINE/has-fstab-entry" ]',
    "mountpoint": '[ -e "$2/is-mount-point" ]',
    "coordctl": r"""[ "$2" != status ] || exec cat "$3"
        [ ! -e "$MACHINE/is-full" ]; mkdir "$5"; cat > "$5/state.db"; echo "$@" > "$5/flags" """,
}


class Machines:
    """Two members that run the newer release, and have its format."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (folder / "deploy").symlink_to(ROOT / "deploy")
        (folder / "bin").mkdir()
        for name, script in STUBS.items():
            write_program(folder / "bin" / name, script)
        (folder / "before-upgrade.db").write_text('{"format": 10}')
        (folder / "backup.db").write_text('{"format": 11}')
        for host in HOSTS:
            for version, format in RELEASES.items():
                programs = folder / host / f"opt/coordinator-{version}-1/bin"
                programs.mkdir(parents=True)
                write_program(programs / "coordinator", "")
                show = f'[ -f "$6" ] && ! grep "unknown to {version}" "$6" >&2'
                write_program(programs / "python", f'[ "$1" != -c ] || exec echo {format}; {show}')
            (folder / host / "opt/coordinator").symlink_to(programs.parent)
            self.write(f"{host}/etc/coordinator/coordinator.toml")
            (folder / host / DATA).mkdir(parents=True)
            self.set_format(host, 11)

    def set_format(self, host: str, format: int) -> None:
        """Give a machine a data directory that records a format as a member does."""
        shutil.rmtree(self.folder / host / DATA)
        with closing(DataDirectory.open(self.folder / host / DATA)) as directory:
            directory.log_path.mkdir(exist_ok=True)
            directory.format = format
            directory.create_identity(1, 2)

    def write(self, path: str, text: str = "") -> None:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(text)

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        """Run commands as in an interactive shell, which continues after a failure."""
        prepare = f". deploy/systemd/env.sh {' '.join(HOSTS)}"
        return subprocess.run(
            ["bash", "-c", f"{prepare}\n{script}"],
            cwd=self.folder,
            env={"SITE": str(self.folder), "PATH": f"{self.folder}/bin:/usr/bin:/bin"},
            capture_output=True,
            text=True,
            check=False,
        )

    def check_refused(self, script: str, reason: str) -> None:
        """Check that commands fail for a reason, and leave all machines as they were."""
        before = self.selected(), set(self.folder.rglob("*"))
        done = self.run(script)
        assert done.returncode == 1
        assert reason in done.stderr
        assert (self.selected(), set(self.folder.rglob("*"))) == before

    def selected(self) -> list[str]:
        links = [self.folder / host / "opt/coordinator" for host in HOSTS]
        return [link.resolve().name.split("-")[1] for link in links]


@pytest.fixture
def machines(tmp_path: Path) -> Machines:
    return Machines(tmp_path)


def recipe(page: str, name: str) -> str:
    return blocks(ROOT / f"docs/operating/{page}.md")[f"{name}.sh"]


def test_a_rollback_is_refused_if_any_member_could_not_start(machines: Machines) -> None:
    rollback = recipe("upgrade", "rollback")
    machines.set_format("a", 10)
    machines.check_refused(rollback, "b: the data has format 11")
    shutil.rmtree(machines.folder / "b" / DATA / "log")
    machines.write(f"b/{DATA}/state.db")
    machines.check_refused(rollback, "cannot be determined")
    machines.set_format("b", 10)
    machines.write("b/etc/coordinator/coordinator.toml", "unknown to 0.15.0")
    machines.check_refused(rollback, "unknown to 0.15.0")
    machines.write("b/etc/coordinator/coordinator.toml")
    machines.check_refused("deploy/systemd/rollback.sh 0.15.0 a unreachable b", "unreachable:")
    assert machines.run("deploy/systemd/rollback.sh --keep-data 0.15.0 a b").returncode == 0
    assert machines.selected() == ["0.15.0", "0.15.0"]
    shutil.rmtree(machines.folder / "b/opt/coordinator-0.16.0-1")
    machines.check_refused("deploy/systemd/rollback.sh 0.16.0 a b", "not among the installations")


def test_a_downgrade_warns_and_restores_only_an_old_backup(machines: Machines) -> None:
    done = machines.run("deploy/systemd/rollback.sh 0.15.0 a")
    assert (done.returncode, machines.selected()) == (0, ["0.15.0", "0.16.0"])
    assert "rollback.sh 0.16.0-1 a" in done.stderr
    machines.check_refused(recipe("backups", "restore"), "has format 11")
    machines.check_refused("deploy/systemd/restore.sh before-upgrade.db", "another release")
    assert machines.run(recipe("upgrade", "downgrade")).returncode == 0
    assert machines.selected() == ["0.15.0", "0.15.0"]
    for host in HOSTS:
        assert "10" in (machines.folder / host / DATA / "state.db").read_text()
        assert (machines.folder / host / f"{DATA}.~1~/log").exists()


@pytest.mark.parametrize(
    ("file", "reason"),
    [
        (f"{DATA}/is-mount-point", "is a mount point"),
        ("has-fstab-entry", "is not mounted"),
        ("etc/coordinator/coordinator.toml", "unknown to 0.16.0"),
        ("is-full", "b did not unpack"),
    ],
)
def test_a_restore_stops_no_member_if_one_machine_is_not_ready(
    machines: Machines, file: str, reason: str
) -> None:
    machines.write(f"b/{file}", reason)
    machines.check_refused(recipe("backups", "restore"), reason)


def test_a_restore_to_a_revision_works_on_a_mounted_volume(machines: Machines) -> None:
    machines.write("b/has-fstab-entry")
    machines.write("b/var/lib/coordinator/is-mount-point")
    assert machines.run("deploy/systemd/restore.sh backup.db --to 7").returncode == 0
    assert (machines.folder / "b" / DATA / "flags").read_text().endswith("--to 7\n")
    calls = (machines.folder / "b/calls").read_text().splitlines()
    assert calls == ["stop coordinator", "enable --now coordinator"]


def test_a_machine_that_is_restored_alone_no_longer_lists_the_others(machines: Machines) -> None:
    settings = (
        'initial-cluster = "a=https://a:2380,b=https://b:2380"\ninitial-cluster-state = "auto"\n'
    )
    machines.write("a/etc/coordinator/coordinator.toml", settings)
    done = machines.run(". deploy/systemd/env.sh a; deploy/systemd/restore.sh backup.db")
    assert done.returncode == 0, done.stderr
    assert (machines.folder / "a/etc/coordinator/coordinator.toml").read_text() == (
        'initial-cluster = "a=https://a:2380"\ninitial-cluster-state = "existing"\n'
    )
