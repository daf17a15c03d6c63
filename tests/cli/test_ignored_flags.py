"""coordctl does what was typed, or refuses: flags, extra arguments and child commands."""

from pathlib import Path

import pytest

from coordinator.cli import coordctl, ignored_flags
from coordinator.cli.command import Context
from coordinator.cli.errors import UsageError
from coordinator.cli.global_flags import context_of
from coordinator_sdk.credentials import Password
from tests.support.ctl import Ctl

FLAGS = """
!--namespace=shop del a --prefix
put a b !--namespace=shop
session end 1 !--namespace=shop
--namespace=shop lock ls --hex
--namespace=shop doctor
get a --hex --limit=1 --user=a --password=b --cacert=ca.pem
get a -w json --hex --password=b --keepalive-time=1s
get a --endpoints=http://a:1 !--cacert=ca.pem
get a --endpoints=http://a:1 !--insecure-transport=false
doctor --endpoints=http://a:1 --cacert=ca.pem
endpoint health --cluster --endpoints=http://a:1 --cacert=ca.pem
endpoint health --endpoints=http://a:1 !--cacert=ca.pem
get a --endpoints=http://a:1,https://b:1 --cacert=ca.pem
get a --endpoints=a:1 !--discovery-srv=a
get a !--discovery-srv-name=b
get a --discovery-srv=a --discovery-srv-name=b --cacert=ca.pem
snapshot restore a --endpoints=http://a:1 --cacert=ca.pem
watch -i !--prefix --prev-kv=false
elect a -l !--timeout=5
topic subscribe a --after-revision=1 !--start=last
topic subscribe a --after-revision=1
consumer rewind a --since=1h !--start=earliest
service register a b:1 --permanent !--ttl=10
service register a b:1 --permanent
"""
"""Command lines in which ``!`` marks the flag that must be refused."""
RUNNERS = ("lock a", "lock --name a", "once a", "consumer run a b", "topic serve a")


def parsed(line: str) -> Context:
    words = line.split()
    return context_of(coordctl.build_parser(words).parse_known_args(words)[0])


@pytest.mark.parametrize("line", FLAGS.strip().splitlines())
def test_only_flags_that_matter_are_refused(line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """An environment variable is never refused."""
    monkeypatch.setenv("COORDCTL_NAMESPACE", "shop")
    context = parsed(line.replace("!", ""))
    if refused := line.partition("!")[2].partition(" ")[0].partition("=")[0]:
        with pytest.raises(UsageError, match=refused):
            ignored_flags.refuse(context)
    else:
        ignored_flags.refuse(context)


@pytest.mark.parametrize("runner", RUNNERS)
@pytest.mark.parametrize(
    "command", ["ls", "ls -la --color=auto -1 - x", "-- helm --namespace p -- x"]
)
def test_a_child_gets_its_own_flags(runner: str, command: str) -> None:
    context = parsed(f"{runner} --command-timeout 7s --debug {command}")
    assert context.args[context.dashed :] == command.removeprefix("-- ").split()
    assert (context.namespace, context.command_timeout) == ("default", 7)


@pytest.mark.parametrize("runner", RUNNERS)
@pytest.mark.parametrize("rest", ["--namespace p", "-x --user=a", "-d", "-wjson", "--help", "-- x"])
def test_a_flag_that_fits_both_programs_is_refused(runner: str, rest: str) -> None:
    with pytest.raises(UsageError):
        parsed(f"{runner} helm upgrade {rest}")


def test_a_late_name_flag_is_refused() -> None:
    """It would make the word before it the command."""
    with pytest.raises(UsageError):
        parsed("lock docker --name web run")


@pytest.mark.parametrize(
    ("endpoints", "flags", "secrets", "expected"),
    [
        ("ETCDCTL=etcd:1 COORDINATOR=own:1", "", "ETCDCTL", None),
        ("ETCDCTL=etcd:1 COORDINATOR=own:1", "--user=a", "ETCDCTL", None),
        ("COORDCTL=own:1", "", "ETCDCTL", None),
        ("ETCDCTL=etcd:1", "--endpoints=own:1", "ETCDCTL", None),
        ("ETCDCTL=etcd:1", "", "COORDINATOR", None),
        ("ETCDCTL=etcd:1", "", "COORDINATOR ETCDCTL", "ETCDCTL"),
        ("ETCDCTL=own:1,own:2 COORDCTL=http://own:2", "", "ETCDCTL", "ETCDCTL"),
        ("COORDCTL=own:1", "", "COORDINATOR", "COORDINATOR"),
        ("", "--endpoints=own:1", "ETCDCTL", "ETCDCTL"),
        ("", "", "ETCDCTL", "ETCDCTL"),
    ],
)
def test_a_secret_goes_to_the_endpoints_of_its_family(
    monkeypatch: pytest.MonkeyPatch, endpoints: str, flags: str, secrets: str, expected: str | None
) -> None:
    for family, _, value in (each.partition("=") for each in endpoints.split()):
        monkeypatch.setenv(f"{family}_ENDPOINTS", value)
    for family in secrets.split():
        monkeypatch.setenv(f"{family}_USER", "a")
        monkeypatch.setenv(f"{family}_PASSWORD", family)
    credential = parsed(f"get a {flags}").client()._credential
    assert credential == (expected and Password("a", expected))


@pytest.mark.medium
@pytest.mark.process
def test_a_refused_command_changes_nothing(ctl: Ctl, tmp_path: Path) -> None:
    ctl.ok("put", "kept/b", "1")
    script = tmp_path / "run.sh"
    script.touch()
    for line in (
        "--namespace=shop del --prefix kept/",
        "put kept/b back at noon",
        "del kept/a kept/c x",
        "at 1 consumer dead group",
        "at 1 get a --rev=2",
        f"elect chief {script}",
        "elect chief true",
    ):
        done = ctl.run(*line.split())
        assert (done.returncode, done.stdout) == (128, ""), line
    assert ctl.ok("get", "--prefix", "kept/") == "kept/b\n1\n"
    ctl.start("elect", "chief", "true", "--").shows("true\n")
