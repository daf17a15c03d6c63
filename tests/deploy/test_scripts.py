"""The scripts of deploy/systemd, through a real sshd, on a machine that is a folder."""

import shutil
import sys
import tomllib
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.sshd import sshd, with_own_users
from tests.drill.production import commands
from tests.drill.production.machines import Site, write_program

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(300)]

INSTALL = "deploy/systemd/install.sh 10.0.0.1"
CONFIGURE = "deploy/systemd/configure.sh"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    site, folder = Site(tmp_path_factory.mktemp("site")), tmp_path_factory.mktemp("sshd")
    site.shell(".venv/bin/coordctl certs --host 10.0.0.1; mkdir dist")
    confined = (
        f'ForceCommand SITE="{site.folder}" DEFAULT_ENDPOINT= "{sys.executable}" -P '
        f'"{commands.__file__}" ssh "$USER@{site.machines[0]}" "$SSH_ORIGINAL_COMMAND"'
    )
    with sshd(folder, with_own_users(folder), confined) as ssh:
        write_program(site.folder / "bin/ssh", f'exec {ssh} "$@"')
        yield site


@pytest.fixture(autouse=True)
def machine(site: Site) -> Path:
    """An empty machine, to which a user with sudo logs in."""
    site.user, site.hosts = "admin", site.machines[:1]
    machine = site.folder / site.hosts[0]
    for name in ("opt", "etc"):
        shutil.rmtree(machine / name, ignore_errors=True)
    return machine


def build(site: Site, text: str) -> Path:
    """Put a small wheel of version 1.0 into dist/, whose program prints a text."""
    path = site.workstation / "dist/coordinator_server-1.0-py3-none-any.whl"
    metadata = {
        "METADATA": "Metadata-Version: 2.1\nName: coordinator-server\nVersion: 1.0\n",
        "WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        "entry_points.txt": "[console_scripts]\ncoordinator = coordinator:main\n",
        "RECORD": "",
    }
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr("coordinator.py", f"__version__ = '1.0'\ndef main(): print({text!r})")
        for name, content in metadata.items():
            wheel.writestr(f"coordinator_server-1.0.dist-info/{name}", content)
    return path


def selected(site: Site) -> str:
    return site.shell("on_members coordinator").strip()


@pytest.mark.parametrize("user", ["", "admin"])
def test_a_whole_command_runs_as_root_with_its_quotes_and_input(site: Site, user: str) -> None:
    site.user = user
    output = site.shell(r"""on_member 10.0.0.1 "cat && echo 'a  \$b'" '$USER'""", typed="input ")
    assert output == "input a  $b root\n"


def test_another_build_of_a_version_is_installed_and_rolled_back(site: Site, machine: Path) -> None:
    build(site, "first")
    site.shell(INSTALL)
    name = (machine / "opt/coordinator").resolve().name.removeprefix("coordinator-")
    unit = (machine / commands.UNIT).read_text()
    build(site, "second")
    site.shell(f"echo '# changed' >> deploy/systemd/coordinator.service; {INSTALL}")
    assert name in site.shell("deploy/systemd/rollback.sh 0.9 $HOSTS", fails=True)
    assert selected(site) == "second"
    site.shell(f"deploy/systemd/rollback.sh {name} $HOSTS")
    assert selected(site) == "first"
    assert (machine / commands.UNIT).read_text() == unit


def test_a_failed_installation_names_its_cause_and_is_removed(site: Site, machine: Path) -> None:
    wheel = build(site, "first")
    site.shell(INSTALL)
    before = set((machine / "opt").iterdir())
    old = f'exec "{sys.executable}" -c "import sys; sys.version_info = (3, 10); $2"'
    write_program(site.folder / "bin/old-python", old)
    assert "3.11 or later" in site.shell(f"DEPLOY_PYTHON=old-python {INSTALL}", fails=True)
    wheel.write_text("damaged")
    assert "NOT installed" in site.shell(INSTALL, fails=True)
    assert set((machine / "opt").iterdir()) == before
    assert selected(site) == "first"


@pytest.mark.parametrize(
    ("program", "script", "reason"),
    [
        ("python3", '{real} "$@"; [ $1 = -c ] || echo home = ~/home/me >$3/pyvenv.cfg', "home/me"),
        ("setpriv", "exit 126", "cannot run python3"),
        ("ssh", '[[ $1 != *.2 ]] || exit 255; exec {real} "$@"', ".2: NOT installed"),
    ],
    ids=["hidden Python", "unreadable Python", "unreachable second machine"],
)
def test_nothing_is_installed_unless_all_machines_can_run_it(
    site: Site, machine: Path, program: str, script: str, reason: str
) -> None:
    build(site, "first")
    path = site.folder / "bin" / program
    real = path.rename(path.with_suffix(".real"))
    try:
        write_program(path, script.format(real=real))
        assert reason in site.shell(f"{INSTALL} 10.0.0.2", fails=True)
    finally:
        real.replace(path)
    assert list(machine.glob("opt/*")) == []


def test_a_manual_installation_is_replaced_and_kept(site: Site, machine: Path) -> None:
    manual, wheel = machine / "opt/coordinator", build(site, "manual")
    site.shell(f"python3 -m venv {manual}; {manual}/bin/pip install {wheel}")
    build(site, "scripted")
    site.shell(INSTALL)
    assert selected(site) == "scripted"
    site.shell("deploy/systemd/rollback.sh 1.0-0 $HOSTS")
    assert selected(site) == "manual"


def test_the_extra_files_of_macos_tar_are_dropped(site: Site, machine: Path) -> None:
    (site.workstation / "macos").mkdir()
    tar = f'touch "$4/._ca.pem"; exec {shutil.which("tar")} "$@"'
    write_program(site.workstation / "macos/tar", tar)
    site.shell(f"PATH=$PWD/macos:$PATH {CONFIGURE}")
    assert (machine / "etc/coordinator/ca.pem").exists()
    assert not list(machine.glob("etc/**/._*"))


def test_a_host_name_is_advertised_and_its_address_is_bound(site: Site, machine: Path) -> None:
    site.hosts = ["one.test"]
    write_program(site.folder / "bin/getent", "echo 127.0.1.1 STREAM")
    assert "/etc/hosts" in site.shell(CONFIGURE, fails=True)
    assert not (machine / "etc").exists()
    write_program(site.folder / "bin/getent", f"printf '%s STREAM\\n' 127.0.1.1 {machine.name}")
    site.shell(CONFIGURE)
    settings = tomllib.loads((machine / "etc/coordinator/coordinator.toml").read_text())
    assert settings["listen-peer-urls"] == [f"https://{machine.name}:{site.ports[2380]}"]
    assert settings["initial-advertise-peer-urls"] == [f"https://one.test:{site.ports[2380]}"]
    assert settings["advertise-client-urls"] == site.urls
