"""coordctl warns of each flag that has no effect, and of no other."""

import re

import pytest

from coordinator.cli import coordctl, ignored_flags
from coordinator.cli.global_flags import context_of
from coordinator_sdk.testing import running
from tests.support.ctl import Ctl

LINES = """
!--namespace=shop del a --prefix
--namespace=shop lock ls !--hex
get a --hex --limit=1 --user=a --password=b --cacert=ca.pem
get a -w json !--hex !--password=b !--keepalive-time=1s
get a --count-only !--limit=1
get a --endpoints=http://a:1 !--cacert=ca.pem !--discovery-srv=a !--discovery-srv-name=b
watch -i !--prefix --prev-kv=false
defrag !--write-out=json
make-mirror a !--dest-password=b !--dest-insecure-transport=0
lock a !--on-lost=kill
lock --name=a --kill-after=1s true
lock a --on-lost=kill !--kill-after=1s -- true
lock a --on-lost=kill --time-limit=1s !--kill-after=1s -- true
once a --on-lost=kill --kill-after=1s --time-limit=1s -- true
elect a -l !--ttl=5
elect a b --ttl=5 !--on-lost=kill
elect a --on-lost=kill -- true --kill-after=1
topic subscribe a --after-revision=1 !--start=last -w json !--payload-only
consumer rewind a --since=1h !--start=earliest
consumer dead a !--consistency=s
consumer show a !--consistency=s
run a !--every=1s -- true
run a --check=true --every=1s -- true
service register a b:1 --permanent !--ttl=10 !--failures=1
service register a b:1 --probe=tcp --ttl=10 --failures=1
auth init --generate !--interactive
user add a --no-password !--new-user-password=b
drain a --off !--reason=b
events !--interval=1s
events --follow --interval=1s
snapshot restore a !--endpoints=a:1 !--initial-cluster-token=b !--name=c --data-dir=d
snapshot restore a --initial-cluster=c=http://c:1 --initial-cluster-token=b --name=c --data-dir=d
"""
"""Command lines in which ``!`` marks the flags without an effect."""


@pytest.mark.parametrize("line", LINES.strip().splitlines())
def test_exactly_the_ignored_flags_are_named(
    line: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Environment variables cause no warning."""
    monkeypatch.setenv("COORDCTL_NAMESPACE", "shop")
    words = line.replace("!", "").split()
    ignored_flags.warn(context_of(coordctl.build_parser(words).parse_known_args(words)[0]))
    named = re.findall(r"Warning: (\S+) is ignored", capsys.readouterr().err)
    assert sorted(named) == sorted(re.findall(r"!([\w-]+)", line))


@pytest.mark.medium
@pytest.mark.process
def test_a_command_succeeds_after_the_warning() -> None:
    """This includes the flags whose effect depends on the cluster, on `at` or on the input."""
    with running() as server:
        ctl = Ctl(server.url)
        ctl.ok("consumer", "set", "group", "topic", "--start=latest")
        for line, named in (
            ("put a b --namespace=shop", "--namespace"),
            ("consumer set group --start=earliest", "--start"),
            ("at 1 consumer dead group", "at"),
            ("at 1 get a --rev=2", "at"),
            ("txn", "--print-value-only"),
        ):
            done = ctl.run(*line.split(), stdin="\nget a --print-value-only\n\n\n")
            assert (done.returncode, done.stderr.split()[:2]) == (0, ["Warning:", named])
