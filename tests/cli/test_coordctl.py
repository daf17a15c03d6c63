"""coordctl against a real coordinator."""

import base64
import hashlib
import json
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from coordinator.cli.domains.topic import gap_notice
from coordinator_sdk import AcquireTimeout, MembershipLost
from coordinator_sdk.protocol.topics import TopicGap
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from tests.support.ctl import Ctl, environment
from tests.support.waiting import block_until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

PYTHON = [sys.executable, "-c"]


# ---------------------------------------------------------------- keys


def test_keys_are_put_read_and_deleted(ctl: Ctl) -> None:
    """put, get and del print what etcdctl prints."""
    assert ctl.ok("put", "kv/a", "1") == "OK\n"
    assert ctl.ok("put", "kv/a", "2", "--prev-kv") == "OK\nkv/a\n1\n"
    assert ctl.ok("put", "kv/b", stdin="from stdin") == "OK\n"
    assert ctl.ok("get", "kv/", "--prefix") == "kv/a\n2\nkv/b\nfrom stdin\n"
    assert ctl.ok("get", "kv/", "--prefix", "--keys-only", "--order=DESCEND") == "kv/b\n\nkv/a\n\n"
    assert ctl.ok("get", "kv/", "--prefix", "--count-only") == "2\n"
    assert ctl.ok("get", "kv/a", "--print-value-only", "--hex") == "\\x32\n"
    assert ctl.ok("del", "kv/", "--prefix", "--prev-kv") == "2\nkv/a\n2\nkv/b\nfrom stdin\n"
    assert ctl.ok("get", "kv/", "--prefix") == ""


def test_binary_values_round_trip(ctl: Ctl) -> None:
    """Values that are not text are read back unchanged."""
    value = bytes(range(256))
    ctl.ok("put", "bytes", stdin=value)
    answer = json.loads(ctl.ok("get", "bytes", "-w", "json"))
    assert base64.b64decode(answer["kvs"][0]["value"]) == value


def test_get_reads_a_past_revision(ctl: Ctl) -> None:
    """get --rev reads a key as it was, and a future revision is a one-line error."""
    ctl.ok("put", "past", "1")
    revision = json.loads(ctl.ok("put", "past", "2", "-w", "json"))["header"]["revision"]
    assert ctl.ok("get", "past", f"--rev={revision - 1}") == "past\n1\n"
    done = ctl.run("get", "past", f"--rev={revision + 1000}")
    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == "Error: etcdserver: mvcc: required revision is a future revision\n"


def test_a_transaction_is_read_from_standard_input(ctl: Ctl) -> None:
    """txn runs one of two branches and prints which."""
    ctl.ok("put", "t", "1")
    text = 'value("t") = "1"\n\nput t 2\nget t\n\nget t\n'
    assert ctl.ok("txn", stdin=text) == "SUCCESS\n\nOK\n\nt\n2\n"
    assert ctl.ok("txn", stdin=text) == "FAILURE\n\nt\n2\n"
    done = ctl.run("txn", stdin="nonsense\n\n")
    assert (done.returncode, done.stdout, "`nonsense`" in done.stderr) == (3, "", True)


def test_txn_reads_only_utf8(ctl: Ctl) -> None:
    """txn reads a byte order mark and CRLF, as Notepad saves them, and refuses UTF-16."""
    text = 'create("windows") > "0"\r\n\r\n\r\nput größe "ein meter"\r\n'
    for encoding in ("utf-16", "utf-16-le"):
        refused = ctl.run("txn", stdin=text.encode(encoding))
        assert (refused.returncode, "UTF-8" in refused.stderr) == (3, True)
    assert ctl.ok("txn", stdin=text.encode("utf-8-sig")) == "FAILURE\n\nOK\n"
    assert ctl.ok("get", "größe") == "größe\nein meter\n"


def test_lease_commands(ctl: Ctl) -> None:
    """lease grants, shows, renews, lists and revokes; its keys are deleted with it."""
    lease = ctl.ok("lease", "grant", "100").split()[1]
    ctl.ok("put", "leased", "1", f"--lease={lease}")
    printed = ctl.ok("lease", "timetolive", lease, "--keys")
    assert printed.startswith(f"lease {lease} granted with TTL(100s), remaining(")
    assert printed.endswith("attached keys([leased])\n")
    once = ctl.ok("lease", "keep-alive", "--once", lease)
    assert once == f"lease {lease} keepalived with TTL(100)\n"
    assert lease in ctl.ok("lease", "list").splitlines()
    assert ctl.ok("lease", "revoke", lease) == f"lease {lease} revoked\n"
    assert ctl.ok("get", "leased") == ""
    assert ctl.ok("lease", "timetolive", lease) == f"lease {lease} already expired\n"
    assert ctl.ok("lease", "keep-alive", lease) == f"lease {lease} expired or revoked.\n"
    done = ctl.run("lease", "revoke", lease)
    assert done.stderr == "Error: failed to revoke lease (etcdserver: requested lease not found)\n"


# ---------------------------------------------------------------- watch


def test_a_watch_prints_changes_until_it_is_interrupted(ctl: Ctl) -> None:
    """watch prints past and live events, and exits by the signal that stops it."""
    revision = json.loads(ctl.ok("put", "w", "1", "-w", "json"))["header"]["revision"]
    watching = ctl.start("watch", "w", f"--rev={revision}", "--prev-kv")
    watching.shows("PUT\nw\n1\n")
    ctl.ok("put", "w", "2")
    ctl.ok("del", "w")
    watching.shows("PUT\nw\n1\nPUT\nw\n1\nw\n2\nDELETE\nw\n2\nw\n\n")
    assert watching.interrupt() == -signal.SIGINT
    assert watching.stderr == ""


def test_a_watch_runs_a_command(ctl: Ctl) -> None:
    """watch passes each event to a command in environment variables."""
    revision = json.loads(ctl.ok("put", "x", "a b", "-w", "json"))["header"]["revision"]
    code = "import os; print(*(v for k, v in sorted(os.environ.items()) if 'ETCD_WATCH' in k))"
    watching = ctl.start("watch", "x", f"--rev={revision}", "--", *PYTHON, code)
    watching.shows(f'PUT\nx\na b\n"PUT" "x" {revision} "a b"\n')


def test_a_large_value_does_not_end_a_watch(ctl: Ctl) -> None:
    """The command finds every value in a file, even one too large for an environment variable."""
    large = bytes(range(256)) * 800
    revision = json.loads(ctl.ok("put", "big/a", "-w", "json", stdin=large))["header"]["revision"]
    ctl.ok("put", "big/b", "small")
    code = (
        "import os, hashlib; n = os.environ; f = open(n['COORDCTL_WATCH_VALUE_FILE'], 'rb').read();"
        "print(n['ETCD_WATCH_KEY'], n.get('ETCD_WATCH_VALUE'), hashlib.sha256(f).hexdigest())"
    )
    watching = ctl.start("watch", "big/", "--prefix", f"--rev={revision}", "--", *PYTHON, code)
    digests = [hashlib.sha256(value).hexdigest() for value in (large, b"small")]
    block_until("both", lambda: f'"big/b" "small" {digests[1]}\n'.encode() in watching.out)
    assert f'"big/a" None {digests[0]}\n'.encode() in watching.out
    warning = "204800 bytes are too many for ETCD_WATCH_VALUE"
    block_until("the warning", lambda: warning in watching.stderr)


def test_interactive_watch_follows_every_typed_watch(ctl: Ctl) -> None:
    """watch -i follows every watch that is typed."""
    watching = ctl.start("watch", "-i")
    assert watching.process.stdin is not None
    watching.process.stdin.write(b"nonsense\nwatch typed/ --prefix\n")
    watching.process.stdin.flush()
    watching.shows("'nonsense'")

    def seen() -> bool:
        ctl.ok("put", "typed/a", "1")
        return "PUT\ntyped/a\n1\n" in watching.stdout

    block_until("an event of the typed watch", seen)
    assert watching.interrupt(signal.SIGTERM) == -signal.SIGTERM


def test_interactive_watch_reports_progress(ctl: Ctl) -> None:
    """`progress` in watch -i reports the revision up to which each watch is complete."""
    first = int(json.loads(ctl.ok("put", "progress/a", "1", "-w", "json"))["header"]["revision"])
    last = int(json.loads(ctl.ok("put", "progress/a", "2", "-w", "json"))["header"]["revision"])
    watching = ctl.start("watch", "-i")
    assert watching.process.stdin is not None
    watch = f"watch progress/a --rev={first}\n".encode()
    watching.process.stdin.write(b"progress\n" + watch + b"watch progress/b\nprogress\n")
    watching.process.stdin.flush()
    printed = f"progress notify: {last}\n"
    block_until("the progress of two watches", lambda: watching.stdout.count(printed) == 2)
    events = "PUT\nprogress/a\n1\nPUT\nprogress/a\n2\n"
    assert watching.stdout.replace(printed, "") == events
    assert watching.stdout.rindex(printed) > watching.stdout.index(events)
    assert watching.interrupt() == -signal.SIGINT
    assert watching.stderr == ""


def test_a_compacted_watch_exits_with_code_5(server: CoordinatorProcess, ctl: Ctl) -> None:
    """A watch whose history is compacted exits with code 5 and says where to start."""
    with Client(server.url) as client:
        client.kv.put("c", "1")
        client.kv.compact(client.kv.put("c", "2").revision)
    done = ctl.run("watch", "c", "--rev=1")
    assert done.returncode == 5
    assert "required revision has been compacted" in done.stderr


# ---------------------------------------------------------------- locks and elections


def token_of(ctl: Ctl, name: str) -> int:
    held = json.loads(ctl.ok("lock", "show", name, "-w", "json"))["holder"]
    return int(held["token"]) if held else 0


def test_a_lock_is_held_while_a_command_runs(ctl: Ctl) -> None:
    """lock NAME -- command runs it with the fencing token, returns its exit code and releases the
    lock."""
    code = "import os, sys; print(os.environ['COORD_LOCK_TOKEN']); sys.exit(7)"
    done = ctl.run("lock", "job", "--", *PYTHON, code)
    assert (done.returncode, done.stderr) == (7, "Error: exit status 7\n")
    assert int(done.stdout) > 0
    assert ctl.ok("lock", "show", "job") == "job is free\n"
    assert ctl.ok("lock", "job", "echo", "again") == "again\n"
    done = ctl.run("lock", "job", "--", "/no/such/command")
    assert (done.returncode, done.stderr) == (127, "Error: /no/such/command: command not found\n")


def test_waiters_are_served_in_order(ctl: Ctl) -> None:
    """A second holder waits in the queue, which is shown, until the first is interrupted."""
    first = ctl.start("lock", "mx", "--reason", "nightly import")
    first.shows("holding lock 'mx'")
    assert ctl.ok("lock", "show", "mx").endswith(", reason: nightly import\n")
    second = ctl.start("lock", "mx", "echo", "mine now")
    block_until("a waiter", lambda: "  1. coordctl.py@" in ctl.ok("lock", "show", "mx"))
    assert second.stdout == ""
    assert [line.split()[0] for line in ctl.ok("lock", "ls").splitlines()] == ["LOCK", "mx"]
    assert first.interrupt() == 0
    assert first.stdout.startswith("mx/")
    assert second.ends() == 0
    assert second.stdout == "mine now\n"


def test_semaphore_commands(ctl: Ctl) -> None:
    """lock --permits N admits N holders; semaphore shows them, raises the limit, and revokes
    permits."""
    first = ctl.start("lock", "gpu", "--permits", "2", "--", "sleep", "60")
    second = ctl.start("lock", "gpu", "--permits=2")
    second.shows("holding semaphore 'gpu'")
    block_until(
        "two holders", lambda: "gpu: 2 of 2 permits taken" in ctl.ok("semaphore", "show", "gpu")
    )
    third = ctl.start("lock", "gpu", "--permits", "2", "--", "echo", "mine now")
    block_until("a waiter", lambda: "  1. coordctl.py@" in ctl.ok("semaphore", "show", "gpu"))
    assert ctl.ok("semaphore", "ls").split()[-4:] == ["gpu", "2", "2", "1"]
    done = ctl.run("lock", "gpu", "--permits", "3")
    assert (done.returncode, "has a limit of 2, not 3" in done.stderr) == (1, True)
    assert ctl.ok("semaphore", "resize", "gpu", "3") == "semaphore gpu has 3 permits\n"
    assert third.ends() == 0
    assert third.stdout == "mine now\n"
    assert second.interrupt() == 0
    (holder,) = json.loads(ctl.ok("semaphore", "show", "gpu", "-w", "json"))["holders"]
    ctl.ok("semaphore", "force-release", "gpu", holder["ticket"], "--reason", "maintenance")
    assert first.ends() == 1
    assert "semaphore 'gpu' was lost, and 'sleep' was stopped" in first.stderr
    assert ctl.ok("semaphore", "show", "gpu") == "gpu: 0 of 3 permits taken\n"
    assert ctl.ok("semaphore", "show", "other") == "other is not in use\n"
    assert ctl.run("semaphore", "resize", "gpu", "many").returncode == 128
    assert ctl.run("semaphore", "force-release", "gpu", "x").returncode == 128


def test_why_follows_the_wait_chain(ctl: Ctl, server: CoordinatorProcess) -> None:
    """why follows a holder to what it waits for, over locks, semaphores and elections."""
    assert ctl.ok("lock", "why", "stock") == "lock stock is free\n"
    other = ctl.start("elect", "orders", "x")
    block_until("a leader", lambda: "is led by" in ctl.ok("election", "show", "orders"))
    with Client(server.url) as client:

        def hold_and_wait() -> None:
            with client.locks.lock("stock"), client.elections.lead("orders"):
                pass

        thread = threading.Thread(target=hold_and_wait)
        thread.start()
        block_until("a waiter", lambda: "  1. " in ctl.ok("election", "show", "orders"))
        first, second = ctl.ok("lock", "why", "stock").splitlines()
        assert first.startswith("lock stock is held by ")
        assert first.endswith("; it waits for leadership orders")
        assert second.startswith("leadership orders is held by coordctl.py@")
        answer = json.loads(ctl.ok("lock", "why", "stock", "-w", "json"))
        assert [(part["kind"], part["name"]) for part in answer] == [
            ("locks", "stock"),
            ("elections", "orders"),
        ]
        assert ctl.ok("election", "why", "orders").startswith("leadership orders is held by")
        assert ctl.ok("semaphore", "why", "gpu") == "semaphore gpu is free\n"
        other.interrupt()
        thread.join()


def test_group_commands(ctl: Ctl) -> None:
    """group ls and show list the members and who is missing at the barrier; remove evicts one."""
    with Client(ctl.endpoint) as client, client.groups.join("crew") as first:
        second = client.groups.join("crew")
        second.__enter__()
        first.regroup()
        generation = f"{first.generation}"
        assert ctl.ok("group", "ls").split()[-5:-1] == ["crew", "2", "any", generation]
        with pytest.raises(AcquireTimeout):
            first.barrier("epoch 1", timeout=0.01)
        block_until("an arrival", lambda: "  1 wait" in ctl.ok("group", "show", "crew"))
        lines = ctl.ok("group", "show", "crew").splitlines()
        assert lines[0] == f"crew: 2 members, generation {generation}"
        assert lines[1] == "  1 waiting at barrier 'epoch 1'"
        assert lines[2].startswith("  rank 0: ")
        assert lines[2].endswith(", waiting at the barrier")
        assert lines[3].endswith(", not yet at the barrier")
        gone = json.loads(ctl.ok("group", "show", "crew", "-w", "json"))["places"][1]
        assert ctl.run("group", "remove", "crew", gone["ticket"]).returncode == 128
        ctl.ok("group", "remove", "crew", gone["ticket"], "--reason", "it hangs")
        assert second.lost.wait(30)
        with pytest.raises(MembershipLost, match="it hangs"):
            second.check()
    assert ctl.ok("group", "show", "crew") == "crew has no participants\n"


def test_several_locks_are_taken_at_once(ctl: Ctl) -> None:
    """lock --also acquires several locks; show and why report for whom a free lock is reserved."""
    first = ctl.start("lock", "ben")
    first.shows("holding lock 'ben'")
    second = ctl.start("lock", "anna", "--also", "ben", "--", "echo", "mine now")
    block_until("a waiter", lambda: "together with ben" in ctl.ok("lock", "show", "anna"))
    assert ctl.ok("lock", "show", "anna").startswith(
        "anna is free, but reserved until ben is free too\n"
    )
    free, kept, held = ctl.ok("lock", "why", "anna").splitlines()
    assert free == "lock anna is free"
    assert kept.endswith(", who waits for ben as well")
    assert held.startswith("lock ben is held by ")
    assert first.interrupt() == 0
    assert second.ends() == 0
    assert second.stdout == "mine now\n"
    done = ctl.run("lock", "anna", "--also", "ben", "--permits", "2")
    assert "only locks can be acquired together" in done.stderr
    assert "'anna' is listed twice" in ctl.run("lock", "anna", "--also", "anna").stderr


def test_a_shared_lock_has_several_holders(ctl: Ctl) -> None:
    """lock --shared admits other shared holders; one or all of them can be released by force."""
    first = ctl.start("lock", "catalog", "--shared", "--", "sleep", "60")
    second = ctl.start("lock", "catalog", "--shared")
    second.shows("holding lock 'catalog'")
    block_until(
        "two holders", lambda: "catalog is shared by 2" in ctl.ok("lock", "show", "catalog")
    )
    alone = ctl.start("lock", "catalog", "echo", "mine now")
    block_until("a waiter", lambda: "  1. coordctl.py@" in ctl.ok("lock", "show", "catalog"))
    assert " and 1 more  " in ctl.ok("lock", "ls", "cat")
    assert second.interrupt() == 0
    (holder,) = json.loads(ctl.ok("lock", "show", "catalog", "-w", "json"))["holders"]
    ctl.ok("lock", "release", "catalog", "--ticket", holder["ticket"], "--reason", "maintenance")
    assert first.ends() == 1
    assert "lock 'catalog' was lost, and 'sleep' was stopped" in first.stderr
    assert alone.ends() == 0
    assert alone.stdout == "mine now\n"
    done = ctl.run("lock", "catalog", "--shared", "--permits", "2")
    assert (done.returncode, "but a semaphore has a limit" in done.stderr) == (128, True)


@pytest.mark.slow
def test_a_lock_wait_ends_on_timeout_or_interrupt(ctl: Ctl) -> None:
    """lock --timeout gives up, and a waiter that is interrupted leaves the queue."""
    first = ctl.start("lock", "taken")
    first.shows("holding lock")
    done = ctl.run("lock", "taken", "--timeout", "100ms")
    assert done.returncode == 1
    assert "was not granted within 0.1 s" in done.stderr
    waiter = ctl.start("lock", "taken")
    block_until("a waiter", lambda: "  1. " in ctl.ok("lock", "show", "taken"))
    assert waiter.interrupt() == -signal.SIGINT
    block_until("an empty queue", lambda: "  1. " not in ctl.ok("lock", "show", "taken"))


def test_a_command_is_stopped_when_the_lock_is_lost(ctl: Ctl) -> None:
    """When an operator takes the lock away, the command gets SIGTERM and coordctl fails."""
    holding = ctl.start("lock", "lost", "--", "sleep", "60")
    block_until("a holder", lambda: token_of(ctl, "lost"))
    assert ctl.ok("lock", "release", "lost", "--reason", "maintenance") == "lock lost released\n"
    assert holding.ends() == 1
    assert "maintenance" in holding.stderr
    assert "Error: lock 'lost' was lost, and 'sleep' was stopped" in holding.stderr


def test_a_command_that_ignores_the_loss_is_killed(ctl: Ctl) -> None:
    """A command that ignores SIGTERM is killed after --kill-after, with what it started."""
    code = "import signal, time; signal.signal(15, signal.SIG_IGN); print('up'); time.sleep(60)"
    stubborn = [sys.executable, "-u", "-c", code]
    holding = ctl.start("lock", "stubborn", "--kill-after", "200ms", "--", *stubborn)
    holding.shows("up")
    ctl.ok("lock", "release", "stubborn", "--reason", "now")
    assert holding.ends() == 1


def test_on_lost_ignore_lets_the_command_finish(ctl: Ctl) -> None:
    """With --on-lost ignore the command runs to its end; coordctl still fails."""
    code = "import sys; print('up', flush=True); sys.stdin.read(); print('done')"
    holding = ctl.start("lock", "ignored", "--on-lost=ignore", "--", *PYTHON, code)
    holding.shows("up")
    ctl.ok("lock", "release", "ignored", "--reason", "now")
    holding.shows("was lost")
    assert holding.process.stdin is not None
    holding.process.stdin.close()
    assert holding.ends() == 1
    assert "done" in holding.stdout
    assert "continued without it" in holding.stderr


def test_a_lock_passes_on_at_its_time_limit(ctl: Ctl) -> None:
    """The next holder does not wait for a command that keeps running."""
    holding = ctl.start("lock", "limited", "--time-limit=50ms", "--on-lost=ignore", "--", "cat")
    holding.shows("time limit of 0.05 s")
    ctl.ok("lock", "limited", "--", "true")
    assert holding.process.stdin is not None
    holding.process.stdin.close()
    assert holding.ends() == 1


def test_signals_reach_the_command(ctl: Ctl) -> None:
    """coordctl forwards a signal to the command, and releases the lock when that exits."""
    code = "import signal, sys; signal.signal(15, lambda *_: sys.exit(9)); "
    code += "print('up', flush=True); signal.pause()"
    holding = ctl.start("lock", "signalled", "--", *PYTHON, code)
    holding.shows("up")
    assert holding.interrupt(signal.SIGTERM) == 9
    assert ctl.ok("lock", "show", "signalled") == "signalled is free\n"


def test_a_lock_may_be_named_like_a_subcommand(ctl: Ctl) -> None:
    """`lock --name ls` locks ls; a misplaced ls acquires nothing."""
    assert ctl.ok("lock", "--name", "ls", "--", "echo", "locked") == "locked\n"
    done = ctl.run("lock", "--ttl", "5s", "ls")
    assert done.returncode == 128
    assert "lock --name ls" in done.stderr


@pytest.mark.slow
def test_the_command_stops_when_the_lock_cannot_be_renewed() -> None:
    """When the coordinator hangs, the command is stopped before the lock could be granted anew."""
    with running() as own:
        ctl = Ctl(f"127.0.0.1:{own.port}")
        try:
            holding = ctl.start("lock", "cut-off", "--ttl", "2s", "--", *PYTHON, _UP)
            holding.shows("up")
            own.pause()
            try:
                block_until("the child's end", lambda: "was lost" in holding.stderr)
            finally:
                own.resume()
            assert holding.ends() == 1
        finally:
            ctl.end()


_UP = "import time; print('up', flush=True); time.sleep(60)"


def test_leaders_follow_each_other(ctl: Ctl) -> None:
    """elect leads until it is interrupted; the next candidate follows, and a listener sees it."""
    listening = ctl.start("elect", "-l", "boss")
    first = ctl.start("elect", "boss", "first")
    first.shows("leading 'boss'")
    second = ctl.start("elect", "boss", "second")
    block_until("a candidate", lambda: "  1. " in ctl.ok("election", "show", "boss"))
    assert "boss" in ctl.ok("election", "ls")
    listening.shows("\nfirst\n")
    assert first.interrupt() == 0
    second.shows("leading 'boss'")
    second.shows("\nsecond\n")
    assert second.stdout.splitlines()[1] == "second"
    listening.shows("\nsecond\n")
    lines = listening.stdout.splitlines()
    assert lines[1::2] == ["first", "second"]
    assert all(line.startswith("boss/") for line in lines[::2])


# ---------------------------------------------------------------- jobs


def test_a_job_runs_its_command_once(ctl: Ctl, tmp_path: Path) -> None:
    """Of two concurrent callers one runs the command, the other waits, and both exit with 0. A
    third finds the job done, which can be shown and removed."""
    notes = tmp_path / "notes"
    work = f"echo up; echo $COORD_JOB_NAME $COORD_JOB_TOKEN >> {notes}; read line"
    first = ctl.start("once", "schema", "--", "sh", "-c", work)
    first.shows("up")
    assert "running" in ctl.ok("job", "ls", "sch")
    assert "schema runs on" in ctl.ok("job", "show", "schema")
    second = ctl.start("once", "schema", "--", "sh", "-c", work)
    assert first.process.stdin is not None
    first.process.stdin.write(b"go on\n")
    first.process.stdin.flush()
    assert first.ends() == 0
    assert second.ends() == 0
    third = ctl.run("once", "schema", "--timeout", "0s", "--", "sh", "-c", work)
    assert (third.returncode, third.stdout) == (0, "")
    assert "schema already ran on" in third.stderr
    (note,) = notes.read_text().splitlines()
    job = json.loads(ctl.ok("job", "show", "schema", "-w", "json"))
    assert note == f"schema {job['last']['token']}"
    assert job["last"]["work"].startswith("sh -c ")
    assert "done" in ctl.ok("job", "ls")
    assert ctl.ok("job", "rm", "schema") == "job schema can run again\n"
    assert ctl.run("job", "show", "schema").returncode == 1


def test_a_command_that_fails_runs_again(ctl: Ctl) -> None:
    """The exit code is that of the command; the job has failed, and the next call runs it."""
    failed = ctl.run("once", "broken", "--", "sh", "-c", "exit 3")
    assert failed.returncode == 3
    assert "exit status 3" in ctl.ok("job", "show", "broken")
    assert ctl.ok("once", "broken", "--", "echo", "mended") == "mended\n"
    assert ctl.run("once", "broken").returncode == 128


def test_a_command_that_is_stopped_is_run_by_another(ctl: Ctl) -> None:
    """After the grace period SIGTERM ends the command; a waiter runs the job instead."""
    first = ctl.start("once", "long", "--grace=10ms", "--", *PYTHON, _UP)
    first.shows("up")
    second = ctl.start("once", "long", "--", "echo", "taken over")
    assert first.interrupt(signal.SIGTERM) == -signal.SIGTERM
    second.shows("taken over")
    assert second.ends() == 0


# ---------------------------------------------------------------- services and topics


def test_an_instance_is_registered_until_a_signal(ctl: Ctl) -> None:
    """service register registers until a signal; ls, show and watch see it."""
    watching = ctl.start("service", "watch", "web")
    flags = ["--tag", "blue", "--meta", "team=a", "--zone", "eu", "--instance", "web-1"]
    registered = ctl.start("service", "register", "web", "10.0.0.5:80", *flags)
    registered.shows("instance web-1 registered")
    assert ctl.ok("service", "ls").splitlines()[1].split() == ["web", "1", "1", "passing"]
    row = ctl.ok("service", "show", "web").splitlines()[1]
    assert row.split()[:3] == ["web-1", "10.0.0.5:80", "passing"]
    shown = json.loads(ctl.ok("service", "show", "web", "-w", "json"))[0]
    assert (shown["tags"], shown["metadata"], shown["zone"]) == (["blue"], {"team": "a"}, "eu")
    watching.shows("UP     web/web-1 10.0.0.5:80 passing")
    assert registered.interrupt(signal.SIGTERM) == 0
    watching.shows("DOWN   web/web-1")
    assert ctl.ok("service", "ls", "web").splitlines() == ["SERVICE  INSTANCES  STATUS"]


def test_an_instance_lives_as_long_as_its_command(ctl: Ctl) -> None:
    """service register with a command returns its exit code and deregisters."""
    done = ctl.run("service", "register", "short", "h:1", "--", *PYTHON, "raise SystemExit(4)")
    assert done.returncode == 4
    assert ctl.ok("service", "show", "short").count("\n") == 1


def test_retention_rule_commands(ctl: Ctl) -> None:
    """topic sets, lists and deletes retention rules."""
    ctl.ok("topic", "set-rule", "ruled.>", "--max-idle", "2h")
    ctl.ok("topic", "set-rule", "ruled.>", "--max-messages", "5")
    row = ctl.ok("topic", "rules").splitlines()[1]
    assert ", 5 messages, " in row
    assert "2h" in row
    ctl.ok("topic", "rm-rule", "ruled.>")
    assert "ruled" not in ctl.ok("topic", "rules")


def test_topic_commands(ctl: Ctl) -> None:
    """topic creates, publishes, lists and subscribes."""
    created = ctl.ok("topic", "create", "news.a", "--max-messages", "10", "--max-age", "1h")
    assert created == "topic news.a created\n"
    assert ctl.ok("topic", "create", "news.a", "--max-age", "default") == "topic news.a changed\n"
    assert ctl.ok("topic", "create", "news.a") == "topic news.a is unchanged\n"
    assert ", 10 messages, " in ctl.ok("topic", "ls", "news.a")
    assert ctl.ok("topic", "publish", "news.a", "one") == "1\n"
    assert ctl.ok("topic", "publish", "news.a", stdin="two") == "2\n"
    assert ctl.ok("topic", "subscribe", "news.>", "--start=earliest", "--count=2") == (
        "news.a 1 one\nnews.a 2 two\n"
    )
    row = ctl.ok("topic", "ls", "news.*").splitlines()[1].split()
    assert row[:4] == ["news.a", "2", "1", "2"]
    following = ctl.start("topic", "subscribe", "news.a", "--start=2", "-w", "json")
    following.shows("dHdv")
    ctl.ok("topic", "publish", "news.a", "three", "--header", "kind=last")
    following.shows('"headers":{"kind":"last"}')
    assert following.interrupt() == -signal.SIGINT


def test_messages_are_filtered(ctl: Ctl) -> None:
    """Messages are selected by header, by time, or as the last of each topic; an invalid time is
    rejected."""
    for place, degrees in (("hall", "20"), ("hall", "21"), ("roof", "5")):
        ctl.ok("topic", "publish", f"heat.{place}", degrees, "--header", f"place={place}")
    subscribe = ("topic", "subscribe", "heat.*", "--payload-only")
    assert ctl.ok("topic", "last", "heat.*") == "heat.hall 2 21\nheat.roof 1 5\n"
    assert ctl.ok("topic", "last", "heat.*", "--header=place=roof", "--payload-only") == "5\n"
    assert ctl.ok(*subscribe, "--start=last", "--count=2") == "21\n5\n"
    assert ctl.ok(*subscribe, "--since=1h", "--header", "place=roof", "--count=1") == "5\n"
    refused = ctl.run(*subscribe, "--since=yesterday")
    assert "'yesterday' is neither a duration" in refused.stderr


def test_namespaces_are_isolated(ctl: Ctl) -> None:
    """The contents of one namespace are not visible in another."""
    ctl.ok("--namespace", "other", "topic", "publish", "apart", "1")
    assert "apart" in ctl.ok("topic", "ls", "--namespace=other")
    assert "apart" not in ctl.ok("topic", "ls")


# ---------------------------------------------------------------- the cluster


def test_sessions_show_what_they_hold(ctl: Ctl) -> None:
    """session ls lists processes and what is attached to their sessions."""
    ctl.start("lock", "held-here").shows("holding")
    rows = [line for line in ctl.ok("session", "ls").splitlines() if "held-here" in line]
    assert len(rows) == 1
    assert "locks/default/held-here" in rows[0]
    found = json.loads(ctl.ok("session", "ls", "-w", "json"))
    assert any("locks/default/held-here" in session["holds"] for session in found)


def test_sessions_do_not_show_a_lock_that_was_taken_away(ctl: Ctl) -> None:
    with Client(ctl.endpoint) as client, client.locks.lock("still-held"):
        client.locks.lock("taken-away").acquire()
        ctl.ok("lock", "force-release", "taken-away", "--reason", "it hangs")
        listing = ctl.ok("session", "ls")
    assert "still-held" in listing
    assert "taken-away" not in listing


def test_session_end_releases_what_a_hung_process_holds(ctl: Ctl) -> None:
    """session end releases what the session holds, and its owner is notified."""
    holding = ctl.start("lock", "hung", "--", "sleep", "60")
    block_until("a holder", lambda: token_of(ctl, "hung"))
    sessions = json.loads(ctl.ok("session", "ls", "-w", "json"))
    [id] = [each["session"] for each in sessions if "locks/default/hung" in each["holds"]]
    assert ctl.ok("session", "end", id) == f"session {id} has ended\n"
    assert holding.ends() == 1
    assert "lock 'hung' was lost" in holding.stderr
    assert "does not exist or has ended" in ctl.run("session", "end", id).stderr


@pytest.mark.slow
def test_endpoint_status_and_health_fail_on_a_dead_endpoint(ctl: Ctl) -> None:
    """endpoint status and health ask every endpoint; a dead one makes them fail."""
    status = ctl.ok("endpoint", "status").strip().split(", ")
    assert status[0] == f"http://{ctl.endpoint}"
    assert status[4:6] == ["true", "false"]
    done = ctl.run("endpoint", "health")
    assert (done.returncode, done.stdout) == (0, "")
    assert "is healthy: successfully committed proposal: took = " in done.stderr
    both = f"{ctl.endpoint},127.0.0.1:{free_port()}"
    done = ctl.run("endpoint", "health", "--endpoints", both, "--dial-timeout=2s")
    assert done.returncode == 1
    assert "is unhealthy" in done.stderr
    assert done.stderr.endswith("Error: unhealthy cluster\n")
    created = json.loads(ctl.ok("endpoint", "status", "--cluster", "-w", "json"))
    assert created[0]["Status"]["coordinator"]["role"] == "leader"


def test_members_are_listed(ctl: Ctl) -> None:
    """member list shows the one member."""
    line = ctl.ok("member", "list").strip().split(", ")
    assert (line[1], line[-1], len(line)) == ("started", "false", 6)
    members = json.loads(ctl.ok("member", "list", "-w", "json"))["members"]
    assert members[0]["ID"] == int(line[0], 16)


@pytest.mark.slow
def test_without_a_server_the_error_says_what_to_do() -> None:
    """With nobody listening, one line names the address and how to start a coordinator."""
    nowhere = Ctl(f"127.0.0.1:{free_port()}")
    done = nowhere.run("get", "a", "--dial-timeout=300ms")
    assert done.returncode == 2
    assert done.stderr.count("\n") == 1
    assert nowhere.endpoint in done.stderr
    assert "start one with" in done.stderr
    assert nowhere.ok("version").startswith("coordctl version: ")


def test_a_closed_output_pipe_ends_coordctl_quietly(ctl: Ctl) -> None:
    """When the reader of its output exits, coordctl ends quietly, by SIGPIPE."""
    ctl.ok("put", "pipe", "x" * 100_000)
    done = subprocess.run(
        ["sh", "-c", '"$@" | head -c 1; true', "sh", *ctl.command("get", "pipe")],
        env=environment(ctl.endpoint),
        capture_output=True,
        timeout=60,
    )
    assert (done.stdout, done.stderr) == (b"p", b"")


@pytest.mark.slow
def test_member_add_update_promote_and_remove(ctl: Ctl) -> None:
    """member add prints how to start the new member; update, promote and remove report what they
    did."""
    url, other = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    added = ctl.run("member", "add", "second", f"--peer-urls={url}", "--promote")
    assert added.returncode == 0
    lines = added.stdout.splitlines()
    words = lines[0].split()
    member, cluster = words[1], words[-1]
    assert words == ["Member", member, "added", "to", "cluster", cluster]
    listed = ctl.ok("member", "list").splitlines()
    [first] = [line.split(", ") for line in listed if not line.startswith(member)]
    assert f"{member}, unstarted, , {url}, , true" in listed
    cluster_line = next(line for line in lines if line.startswith("ETCD_INITIAL_CLUSTER="))
    assert set(cluster_line.split("=", 1)[1].strip('"').split(",")) == {
        f"{first[2]}={first[3]}",
        f"second={url}",
    }
    assert lines[1] == ""
    assert lines[2] == 'ETCD_NAME="second"'
    assert lines[4:] == [
        f'ETCD_INITIAL_ADVERTISE_PEER_URLS="{url}"',
        'ETCD_INITIAL_CLUSTER_STATE="existing"',
    ]
    printed = ctl.ok("member", "update", member, f"--peer-urls={other}")
    assert printed.split() == ["Member", member, "updated", "in", "cluster", cluster]
    refused = ctl.run("member", "promote", member)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "in sync with leader" in refused.stderr
    created = json.loads(ctl.ok("member", "remove", member, "-w", "json"))
    assert [f"{one['ID']:x}" for one in created["members"]] == [first[0]]
    refused = ctl.run("member", "remove", member)
    assert refused.stderr == "Error: etcdserver: member not found\n"


def test_a_voter_is_added_on_request(ctl: Ctl) -> None:
    """member add --learner=false adds a voter, which cannot be promoted."""
    url = f"--peer-urls=http://127.0.0.1:{free_port()}"
    done = ctl.run("member", "add", "x", url, "--learner=false", "--promote")
    assert (done.returncode, done.stderr.splitlines()[0]) == (
        128,
        "Error: --promote: only a learner can be promoted; add --learner",
    )


def test_move_leader_accepts_only_voters(ctl: Ctl) -> None:
    """move-leader names the former and the new leader, and rejects a target that is not a voter."""
    own = ctl.ok("member", "list").split(",")[0]
    printed = ctl.ok("move-leader", own)
    assert printed == f"Leadership transferred from {own} to {own}\n"
    refused = ctl.run("move-leader", "9")
    assert refused.stderr == "Error: etcdserver: bad leader transferee\n"


@pytest.mark.parametrize(
    ("args", "status", "text"),
    [
        (("member", "add"), 128, "<name>"),
        (("member", "add", "x"), 128, "--peer-urls"),
        (("member", "add", "x", "http://a:1"), 128, "--peer-urls"),
        (("member", "add", "x", "--peer-urls=a:1"), 1, "'a:1'"),
        (("member", "remove"), 128, "<id>"),
        (("member", "update", "zz"), 128, "'zz'"),
        (("member", "update", "1"), 128, "--peer-urls"),
        (("move-leader",), 128, "<id>"),
    ],
)
def test_bad_arguments_of_member_commands_are_rejected(
    ctl: Ctl, args: tuple[str, ...], status: int, text: str
) -> None:
    """Member commands report missing or invalid arguments before anything is sent."""
    done = ctl.run(*args)
    assert (done.returncode, done.stdout) == (status, "")
    assert text in done.stderr.splitlines()[0]


def test_a_topic_that_went_back_is_not_blamed_on_retention() -> None:
    """A subscriber is told about retention only if the topic continues beyond its position."""
    assert "retention removed" in gap_notice(TopicGap("t", 9, 4))
    assert "a failover lost messages" in gap_notice(TopicGap("t", 2, 4))
