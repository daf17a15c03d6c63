"""Each drill runs as the page prints it, and has the results that the page describes."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import pytest

from coordinator.net.tls.folder import CertificateFolder
from tests.docs.blocks import blocks, is_taken, own_ports, started, tls_members
from tests.support.ctl import Ctl
from tests.support.disks import unmount
from tests.support.waiting import block_until

PORTS = (12379, 12380, 22379, 22380, 32379, 32380)
SERVES = "until coordctl endpoint ready --cluster; do sleep 1; done\n"
SHORT_DAYS = 20 / 86_400
"""How long a certificate holds that is to expire in a test."""
AHEAD = f"""
coordinator() {{
  if [[ "$*" == *"--name a "* ]]; then {sys.executable} -P -m tests.docs.ahead "$@"
  else command coordinator "$@"; fi
}}
"""
"""What gives member a a wrong clock."""

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(600)]


@pytest.fixture
def page(repository: Path) -> Path:
    return repository / "docs/operating/backups.md"


def typed(page: Path, folder: Path, *names: str, before: str = "", after: str = SERVES) -> str:
    """Type blocks of the page into one shell, after that which starts the members.

    Args:
        page: The page.
        folder: Where the shell is.
        names: Of the blocks, without `.sh`.
        before: What is typed first.
        after: What is typed last; it must succeed.

    Returns:
        What was printed, the logs of members that a block shows included.
    """
    with own_ports(PORTS):
        return _typed(page, folder, names, before, after)


def _typed(page: Path, folder: Path, names: Sequence[str], before: str, after: str) -> str:
    texts = blocks(page)
    start = blocks(page.with_name("cluster.md"))["static.sh"]
    script = "\n".join(
        (before, start, texts["prepare.sh"], *(texts[f"{name}.sh"] for name in names), after)
    )
    (folder / ".venv").mkdir()
    (folder / ".venv/bin").symlink_to(Path(sys.executable).parent)
    kept = {name: value for name, value in os.environ.items() if not name.startswith("COORD")}
    printed = folder / "printed"
    with printed.open("wb") as output:
        shell = subprocess.Popen(
            ["bash", "-u", "-c", script],
            cwd=folder,
            env={**kept, "PYTHONPATH": str(page.parents[2]), "COORDCTL_DIAL_TIMEOUT": "20s"},
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    try:
        status = shell.wait(300)
        assert status == 0, printed.read_text()
        return printed.read_text()
    except subprocess.TimeoutExpired:
        pytest.fail(f"it does not end:\n{printed.read_text()}")
    finally:
        with suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        block_until("the end of all members", lambda: not any(map(is_taken, PORTS)))


def signs(page: Path, heading: str) -> list[str]:
    """Return the output of coordctl and of logs, as a section quotes it."""
    section = page.read_text().partition(f"\n### {heading}\n")[2].partition("\n### ")[0]
    quoted: list[str] = re.findall(r"(?: reports|rate in the)\s`([^`]+)`", section)
    assert quoted, heading
    return quoted


@pytest.mark.parametrize(
    ("heading", "names"),
    [
        ("Lost quorum", ["lost_quorum", "lost_quorum_fix"]),
        ("Lost member", ["lost_member", "lost_member_fix"]),
        ("Runaway client", ["runaway_client", "runaway_client_find", "runaway_client_fix"]),
    ],
)
def test_a_drill_ends_with_all_members_serving(
    page: Path, tmp_path: Path, heading: str, names: list[str]
) -> None:
    """A drill shows what the page says, and after its commands all members serve."""
    printed = typed(page, tmp_path, *names)
    assert [sign for sign in signs(page, heading) if sign not in printed] == [], printed


def test_a_lone_survivor_rebuilds_the_cluster(page: Path, tmp_path: Path) -> None:
    """With the other members' disks lost, the survivor has all data and accepts new members."""
    first = "until coordctl endpoint ready --cluster; do sleep 1; done; coordctl get greeting"
    printed = typed(page, tmp_path, "lost_disks", after=first)
    assert printed.rstrip().endswith("greeting\nalone"), printed


def test_a_corrupt_member_is_replaced(page: Path, tmp_path: Path) -> None:
    """A member with a damaged log says so and does not start; replaced, it serves again."""
    look = "coordctl doctor; rm -r .data/c\n"
    fix = blocks(page)["lost_member_fix.sh"]
    printed = typed(page, tmp_path, "corrupt_member", after=look + fix + SERVES)
    assert [sign for sign in signs(page, "Corrupt member") if sign not in printed] == [], printed


@pytest.mark.skipif(
    sys.platform != "linux" or os.geteuid() != 0, reason="needs root to mount a small file system"
)
def test_a_full_disk_alarm_clears_by_itself(page: Path, tmp_path: Path) -> None:
    """A full disk raises the alarm, which clears once there is space."""
    try:
        printed = typed(page, tmp_path, "full_disk", "full_disk_fix")
    finally:
        unmount(tmp_path / ".data/disk")
    assert [sign for sign in signs(page, "Full disk") if sign not in printed] == [], printed


def test_expired_certificates_are_renewed(page: Path, repository: Path, tmp_path: Path) -> None:
    """Expired certificates lock everybody out, and the page's command repairs that at once."""
    block = tls_members(repository)
    ports = (14379, 24379, 34379)
    certs = tmp_path / ".data/certs"
    files = ("--cacert", "ca.pem"), ("--cert", "alice.pem"), ("--key", "alice-key.pem")
    flags = [word for flag, name in files for word in (flag, str(certs / name))]
    ctl = Ctl(",".join(f"https://127.0.0.1:{port}" for port in ports))
    with started(block, tmp_path, ports):
        block_until("the cluster", lambda: not ctl.run("put", "a", "1", *flags).returncode)
        CertificateFolder(certs).renew(SHORT_DAYS)
        [sign] = signs(page, "Expired certificates")
        while sign not in ctl.run("doctor", *flags).stdout:
            """They hold for a while, which nobody can shorten."""
        renewing = blocks(page)["expired_certificates.sh"]
        path = f"{tmp_path / '.venv/bin'}{os.pathsep}{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path}
        subprocess.run(["bash", "-eu", "-c", renewing], cwd=tmp_path, env=environment, check=True)
        block_until("the cluster again", lambda: not ctl.run("put", "a", "2", *flags).returncode)


def test_a_wrong_clock_is_reported(page: Path, tmp_path: Path) -> None:
    """A clock that is an hour ahead is reported, and another member leads after the page's
    command."""
    leads = (
        'test "$(coordctl endpoint status -w json --cluster | grep -o "leader" | wc -l)" -gt 0\n'
    )
    printed = typed(page, tmp_path, "wrong_clock", before=AHEAD, after=leads)
    assert [sign for sign in signs(page, "Wrong clock") if sign not in printed] == [], printed
    assert re.search(r"clocks +about 3[56]\d\d\.\d+ s apart", printed), printed
    assert re.search(r"reachable +member 'b', leader", printed), printed


def test_a_wrong_deletion_is_undone(page: Path, tmp_path: Path) -> None:
    """The deleted keys are back, and later writes are gone."""
    names = ("wrong_deletion", "wrong_deletion_find", "wrong_deletion_fix")
    printed = typed(page, tmp_path, *names, after="echo; echo now; coordctl get shop/ --prefix")
    assert printed.rstrip().endswith("now\nshop/1\ntea\nshop/2\njam"), printed
    assert "2 keys are restored" in printed
