"""coordctl for operators: formats, maintenance, past revisions, mirrors, cluster health."""

import json
import os
import signal
import subprocess
import sys

import pytest

from coordinator_sdk.sync import Client
from tests.support.ctl import Ctl, environment
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]


def as_etcdctl(ctl: Ctl, *args: str) -> subprocess.CompletedProcess[str]:
    """Run coordctl as etcdctl's scripts do."""
    return subprocess.run(
        ctl.command(*args),
        capture_output=True,
        text=True,
        env={**environment(ctl.endpoint), "ETCDCTL_API": "3", "COORDCTL_LOCK_STYLE": "etcd"},
        timeout=PATIENCE_SECONDS,
    )


def test_the_fields_format_names_every_field(ctl: Ctl) -> None:
    """-w fields names every field of an answer, with bytes quoted."""
    ctl.ok("put", "fields/a", 'x"y')
    printed = ctl.ok("get", "fields/a", "-w", "fields").splitlines()
    assert [line.split(" : ")[0].strip('"') for line in printed] == [
        *("ClusterID", "MemberID", "Revision", "RaftTerm"),
        *("Key", "CreateRevision", "ModRevision", "Version", "Value", "Lease", "More", "Count"),
    ]
    assert '"Value" : "x\\"y"' in printed


@pytest.mark.slow
def test_the_table_format_draws_boxes(ctl: Ctl) -> None:
    """-w table draws a box around members and endpoints."""
    for command in (("member", "list"), ("endpoint", "status"), ("endpoint", "hashkv")):
        rule, titles, *_ = ctl.ok(*command, "-w", "table").splitlines()
        assert set(rule) == {"+", "-"}
        assert len(titles) == len(rule)


@pytest.mark.slow
def test_compaction_alarm_and_hash_commands(ctl: Ctl) -> None:
    """compaction removes history; there are no alarms; every member's hash is printed."""
    revision = json.loads(ctl.ok("put", "old", "1", "-w", "json"))["header"]["revision"]
    ctl.ok("put", "old", "2")
    printed = ctl.ok("compaction", "--physical", str(revision + 1))
    assert printed == f"compacted revision {revision + 1}\n"
    assert "required revision has been compacted" in ctl.run("get", "old", "--rev=1").stderr
    assert ctl.ok("alarm", "list") == ctl.ok("alarm", "disarm") == ""
    [one] = json.loads(ctl.ok("endpoint", "hashkv", "--cluster", "-w", "json"))
    assert one["HashKV"]["compact_revision"] == revision + 1
    assert ctl.ok("defrag").startswith("Finished defragmenting etcd member[")


@pytest.mark.slow
def test_at_lists_as_of_a_revision(ctl: Ctl) -> None:
    """at runs a listing as of a revision, and rejects commands that cannot read the past."""
    revision = json.loads(ctl.ok("put", "then", "1", "-w", "json"))["header"]["revision"]
    ctl.ok("del", "then")
    assert ctl.ok("at", str(revision), "get", "then") == "then\n1\n"
    assert ctl.ok("at", str(revision), "lock", "ls").split() == [
        *("LOCK", "TOKEN", "HOLDER", "SINCE", "WAITING", "REASON")
    ]
    done = ctl.run("at", str(revision), "put", "then", "2")
    assert (done.returncode, done.stdout) == (128, "")
    assert "at: this command cannot read past state" in done.stderr


@pytest.mark.slow
def test_keys_are_mirrored(ctl: Ctl) -> None:
    """make-mirror copies the existing keys and then every change, under another prefix."""
    ctl.ok("put", "from/a", "1")
    ctl.ok("put", "from/b", "2")
    mirror = ctl.start("make-mirror", ctl.endpoint, "--prefix=from/", "--dest-prefix=to/")
    block_until("the first copy", lambda: ctl.ok("get", "to/", "--prefix") == "to/a\n1\nto/b\n2\n")
    ctl.ok("del", "from/a")
    ctl.ok("put", "from/b", "3")
    block_until("the changes", lambda: ctl.ok("get", "to/", "--prefix") == "to/b\n3\n")
    assert mirror.interrupt() == -signal.SIGINT


@pytest.mark.slow
def test_check_perf_judges_a_load_and_cleans_up(ctl: Ctl) -> None:
    """check perf writes at a rate, judges it and leaves nothing behind."""
    found = json.loads(ctl.run("check", "perf", "--duration=1", "-w", "json").stdout)
    assert found["writesPerSecond"] > 0
    assert found["errors"] == {}
    assert ctl.ok("get", "/etcdctl-check-perf/", "--prefix", "--keys-only") == ""
    assert "not one of s, m, l, xl" in ctl.run("check", "perf", "--load=huge").stderr


@pytest.mark.slow
def test_doctor_checks_every_member(ctl: Ctl) -> None:
    """doctor looks at every member; an unreachable one is a failure with advice."""
    found = json.loads(ctl.ok("doctor", "-w", "json"))
    assert {one["level"] for one in found} <= {"ok", "warn"}
    assert {"versions", "leader", "clocks", "majority"} <= {one["check"] for one in found}
    done = Ctl("127.0.0.1:1").run("doctor", "-w", "json", "--dial-timeout=1s")
    assert done.returncode == 1
    assert any(one["level"] == "fail" and one["advice"] for one in json.loads(done.stdout))


def test_events_and_metrics_show_recent_history(ctl: Ctl) -> None:
    """events lists what happened and since when the member has observed; metrics prints time
    series."""
    with (
        Client(f"http://{ctl.endpoint}") as client,
        client.services.register("gone", address="127.0.0.1", port=1),
    ):
        pass
    while "of service 'gone' deregistered" not in (printed := ctl.ok("events")):
        pass
    assert "this member has recorded events since " in printed
    assert {"events", "since_ms"} <= json.loads(ctl.ok("events", "-w", "json")).keys()
    while not (found := json.loads(ctl.ok("metrics", "coordinator_leases", "-w", "json"))["times"]):
        pass
    assert found[0] > 0
    assert "is not a recorded metric" in ctl.run("metrics", "no_such").stderr


def test_top_prints_repeatedly_without_a_terminal(ctl: Ctl) -> None:
    """Without a terminal, top prints one table per refresh."""
    printed = ctl.ok("top", "--count=2", "--interval=10ms")
    assert printed.count("MEMBER") == 2
    assert printed.count("leader") == 2


@pytest.mark.slow
def test_an_operator_sets_the_status_of_an_instance(ctl: Ctl) -> None:
    """service maintenance and drain set the status of an instance somebody else registered."""
    registered = ctl.start("service", "register", "shop", "10.0.0.1:80", "--instance=one")
    registered.shows("instance one registered")
    needs = ctl.run("service", "maintenance", "shop", "one")
    assert (needs.returncode, "--reason" in needs.stderr) == (128, True)
    printed = ctl.ok("service", "maintenance", "shop", "one", "--reason=disk")
    assert printed == "instance one is maintenance\n"
    assert "maintenance (disk)" in ctl.ok("service", "show", "shop")
    assert ctl.ok("service", "drain", "shop", "one") == "instance one is draining\n"
    assert ctl.ok("service", "drain", "shop", "one", "--off") == "instance one is passing\n"


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_shells_complete_commands(shell: str, ctl: Ctl) -> None:
    """completion prints a script that knows commands and their flags; no server is asked."""
    script = Ctl("127.0.0.1:1").ok("completion", shell)
    assert "force-release" in script
    assert "print-value-only" in script
    if shell == "bash":
        subprocess.run(["bash", "-n"], input=script, text=True, check=True)


def test_locks_use_etcds_recipe_in_etcdctl_mode(ctl: Ctl) -> None:
    """In etcd's style, a lock is a key of etcd's recipe, and a failed command exits with 1."""
    code = "import os; print(os.environ['ETCD_LOCK_KEY'])"
    done = as_etcdctl(ctl, "lock", "recipe", "--", sys.executable, "-c", code)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith("recipe/")
    failed = as_etcdctl(ctl, "lock", "recipe", "--", "sh", "-c", "exit 3")
    assert (failed.returncode, failed.stderr) == (1, "Error: exit status 3\n")
    assert ctl.ok("get", "recipe/", "--prefix") == ""


def test_etcdctl_api_selects_no_lock(ctl: Ctl) -> None:
    """The variable may be a script's or a profile's, so the caller must choose."""
    profile = {"ETCDCTL_API": "3"}
    for line in ("lock chosen echo ran", "elect chosen me", "elect --listen chosen"):
        done = ctl.run(*line.split(), more=profile)
        assert (done.returncode, done.stdout) == (128, "")
    assert ctl.run("elect", "chosen", "--", "true", more=profile).returncode == 0
    ctl.start("lock", "chosen").shows("chosen/")
    for style, printed in (("coordinator", ""), ("etcd", "ran\n")):
        timeout = "20s" if printed else "0"
        words = f"lock chosen --lock-style={style} --timeout={timeout} echo ran".split()
        assert ctl.run(*words, more=profile).stdout == printed


def test_a_leader_runs_a_command(ctl: Ctl) -> None:
    """elect NAME VALUE -- command runs it while leading, with the fencing token, and returns its
    exit code."""
    code = "import os, sys; print(os.environ['COORD_ELECTION_TOKEN']); sys.exit(7)"
    done = ctl.run("elect", "chief", "me", "--", sys.executable, "-c", code)
    assert done.returncode == 7
    assert int(done.stdout) > 0


def test_etcd_v2_is_refused(ctl: Ctl) -> None:
    """ETCDCTL_API=2 is refused with the reason."""
    done = subprocess.run(
        ctl.command("version"),
        capture_output=True,
        text=True,
        env={**os.environ, "ETCDCTL_API": "2"},
    )
    assert done.returncode == 1
    assert "etcd v2" in done.stderr
