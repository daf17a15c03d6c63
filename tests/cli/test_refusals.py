"""coordctl tells a missing login or permission from an outage."""

from __future__ import annotations

import asyncio
import json
import math
from collections.abc import Iterator

import pytest

from coordinator.cli.cluster.doctor import MemberReport, confirm_slow_commit
from coordinator.cli.coordctl import build_parser
from coordinator.cli.global_flags import context_of
from coordinator_sdk import NoSpace, Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.support import member as in_process
from tests.support.ctl import Ctl
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.process]

ADMIN = ("--user", "admin:secret")
OUTAGE = (
    "unhealthy",
    "nobody leads",
    "unreachable",
    "start a member",
    "does not answer",
    "no leader",
)


@pytest.fixture(scope="module")
def ctl() -> Iterator[Ctl]:
    """Run a member with a small quota, and a user who has only `cluster:admin`."""
    with running(options=["--password-cost", "10", "--quota-backend-bytes", "1MiB"]) as server:
        with Client(server.url) as client:
            client.auth.add_role("admin")
            client.auth.allow("admin", "cluster:admin")
            for user in ("admin", "ann"):
                client.auth.add_user(user, "secret")
            client.auth.grant_role("admin", "admin")
            client.auth.init("secret")
        yield Ctl(server.url)


@pytest.mark.parametrize(
    "command", ["doctor", "endpoint status", "endpoint status --cluster", "top", "upgrade"]
)
def test_a_missing_permission_is_named(ctl: Ctl, command: str) -> None:
    """The command fails, and claims no outage."""
    done = ctl.run(*ADMIN, *command.split())
    printed = done.stdout + done.stderr
    assert (done.returncode, "needs cluster:read" in printed) == (1, True), printed
    assert not any(words in printed for words in OUTAGE)


@pytest.mark.parametrize("command", ["member list", "endpoint health --cluster"])
def test_every_user_may_list_and_check_the_members(ctl: Ctl, command: str) -> None:
    """As with etcdctl, these commands need no permission."""
    done = ctl.run(*ADMIN, *command.split())
    assert (done.returncode, ctl.endpoint in done.stdout + done.stderr) == (0, True)


@pytest.mark.slow
async def test_doctor_shows_a_team_its_own_findings(ctl: Ctl) -> None:
    """Findings about readable objects do not require ``cluster:read``."""
    with Client(ctl.endpoint, auth=Password("root", "secret")) as root:
        root.namespaces.add("shop", max_objects=1)
        root.auth.add_user("clerk", "secret")
        root.auth.grant_role("clerk", "shop-read")
        root.kv.put("shop/only", "1")
        await until(root.cluster.findings, interval=0.2)
        done = ctl.run("--user", "clerk:secret", "doctor")
        root.kv.delete("shop/only")
    assert (done.returncode, "needs cluster:read" in done.stdout) == (1, True)
    assert "Namespace 'shop' has used 100% of its quota" in done.stdout


@pytest.mark.parametrize("command", ["doctor", "endpoint status", "endpoint health"])
def test_a_missing_login_is_named(ctl: Ctl, command: str) -> None:
    """The command fails, and says how to log in."""
    done = ctl.run(*command.split())
    printed = done.stdout + done.stderr
    assert (done.returncode, "log in with --user" in printed) == (1, True), printed
    assert not any(words in printed for words in OUTAGE)


def test_a_user_changes_its_own_password(ctl: Ctl) -> None:
    """It needs no role for that."""
    change = ("user", "passwd", "ann", "--no-interactive")
    assert ctl.ok("--user", "ann:secret", *change, stdin="new\n") == "Password updated\n"
    assert "User: ann" in ctl.ok("--user", "ann:new", "user", "get", "ann")


def test_health_warns_of_a_member_that_refuses_writes(ctl: Ctl) -> None:
    """Also a user who may not read the alarms is warned; a liveness probe still passes."""
    assert "NOSPACE" not in ctl.run(*ADMIN, "endpoint", "health").stderr
    with Client(ctl.endpoint, auth=Password("root", "secret")) as root:
        root.kv.put("large", bytes(1 << 20))
        with pytest.raises(NoSpace):
            root.kv.put("more", b"1")
        done = ctl.run(*ADMIN, "endpoint", "health", "-w", "json")
        root.kv.delete("large")
    [result] = json.loads(done.stdout)
    assert (done.returncode, result["health"], "NOSPACE" in done.stderr) == (0, True, True)


def test_disarm_warns_of_an_alarm_that_stays(ctl: Ctl) -> None:
    """A full quota cannot be disarmed."""
    disarm = ("--user", "root:secret", "alarm", "disarm")
    with Client(ctl.endpoint, auth=Password("root", "secret")) as root:
        root.kv.put("large", bytes(1 << 20))
        done = ctl.run(*disarm)
        root.kv.delete("large")
    assert (done.returncode, "NOSPACE is still raised" in done.stderr) == (0, True)
    assert "still raised" not in ctl.run(*disarm).stderr


async def test_doctor_does_not_take_one_slow_login_for_a_slow_commit(ctl: Ctl) -> None:
    """A second, faster sample replaces the first."""
    flags, _ = build_parser().parse_known_args(["doctor", "--endpoints", ctl.endpoint, *ADMIN])
    report = MemberReport(context_of(flags).endpoints[0], commit_seconds=math.inf)
    await confirm_slow_commit(context_of(flags), report)
    assert report.commit_seconds not in (None, math.inf)


@pytest.mark.slow
async def test_doctor_does_not_ask_for_a_login_before_auth_init(tmp_path):
    async with in_process.running(tmp_path, require_auth=True) as member:
        remote = Ctl(f"http://127.0.0.1:{member.port}")
        done = await asyncio.to_thread(remote.run, "doctor", "-w", "json", "--dial-timeout=3s")
    (finding,) = json.loads(done.stdout)
    assert "coordctl auth init" in finding["advice"]
    assert "authentication is on" not in done.stdout
