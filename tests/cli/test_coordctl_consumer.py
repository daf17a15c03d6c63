"""coordctl consumer against a real coordinator."""

import json
import signal
from pathlib import Path

import pytest

from coordinator.cli import coordctl
from coordinator_sdk import OutcomeUnknown, ReceivedMessage
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]


def test_a_command_consumes_messages_and_leaves_dead_letters(
    server: CoordinatorProcess, tmp_path: Path
) -> None:
    """A command gets each message; those it fails on are listed, replayed and dropped."""
    ctl, bills = Ctl(f"127.0.0.1:{server.port}"), tmp_path / "bills"
    with Client(server.url) as client:
        for number in range(3):
            client.topics.publish("sold.books", f"{number}\n")
    script = f'test "$COORD_SEQUENCE" != 2 && cat >>{bills}'
    run = ("consumer", "run", "sales", "sold.>", "--tries=1", "--count=3")
    done = ctl.run(*run, "--", "sh", "-c", script)
    assert (done.returncode, done.stderr) == (0, "sold.books 2: exit status 1\n")
    assert bills.read_text(encoding="utf-8") == "0\n2\n"
    titles, row = ctl.ok("consumer", "ls").splitlines()
    assert titles.split()[:2] == ["GROUP", "TOPICS"]
    assert row.split() == ["sales", "sold.>", "0", "0", "0", "1"]
    shown = ctl.ok("consumer", "show", "sales")
    assert "sold.books: none unread" in shown
    assert "busy consumers: 0" in shown  # those that wait for messages are not counted
    (letter,) = json.loads(ctl.ok("consumer", "dead", "sales", "-w", "json"))
    assert letter["reason"] == "exit status 1"
    assert ctl.ok("consumer", "replay", "sales", letter["id"]) == "1 dead letters replayed\n"
    assert ctl.run(*run[:-1], "--count=1", "--", "false").returncode == 0
    for refused in (("drop", "sales"), ("set", "sales", "--start=earliest")):
        assert ctl.run("consumer", *refused).returncode
    assert ctl.ok("consumer", "drop", "sales", "--all") == "1 dead letters dropped\n"
    again = ctl.ok("consumer", "rewind", "sales", "--since=1h")
    assert again == "consumer group sales rewound\n"
    assert "sold.books: 3 unread" in ctl.ok("consumer", "show", "sales")
    assert ctl.ok("consumer", "rm", "sales") == "consumer group sales removed\n"
    assert ctl.ok("consumer", "ls").splitlines()[1:] == []
    ctl.end()


def test_a_worker_continues_after_an_acknowledgement_in_doubt(
    server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """An acknowledgement with an unknown outcome is reported, and the next message is handled."""
    acknowledge, failures = ReceivedMessage.ack, [OutcomeUnknown("no answer came")]

    async def ack(message: ReceivedMessage) -> None:
        await acknowledge(message)
        if failures:
            raise failures.pop()

    monkeypatch.setattr(ReceivedMessage, "ack", ack)
    with Client(server.url) as client:
        for payload in ("tea ", "milk"):
            client.topics.publish("outage", payload)
        run = ("--endpoints", server.url, "consumer", "run", "outage", "outage", "--count=2")
        assert coordctl.main([*run, "--", "cat"]) == 0
        client.consumers.remove("outage")
    out, err = capfd.readouterr()
    assert (out, err) == ("tea milk", "outage 1: not acknowledged: no answer came\n")


def test_a_group_filters_by_header_and_holds_retention(server: CoordinatorProcess) -> None:
    """--header and --hold configure the group, as `show` reports; the command gets the headers
    too."""
    ctl = Ctl(f"127.0.0.1:{server.port}")
    with Client(server.url) as client:
        for region in ("us", "eu"):
            client.topics.publish("audited", region, headers={"region": region})
    run = ("consumer", "run", "audit", "audited", "--header=region=eu", "--hold", "--since=1h")
    script = 'cat; echo " from $COORD_HEADER_REGION"'
    assert ctl.ok(*run, "--count=1", "--", "sh", "-c", script) == "eu from eu\n"
    shown = ctl.ok("consumer", "show", "audit")
    assert "only messages with region=eu" in shown
    assert "retention keeps its unhandled messages" in shown
    assert "has a filter" in ctl.run(*run[:4], "--", "true").stderr
    assert ctl.ok("consumer", "set", "audit", "--no-filter").startswith("headers is {} and was")
    ctl.ok("topic", "publish", "audited", "unhandled")
    assert "unhandled messages" in ctl.run("consumer", "set", "audit", "other").stderr
    ctl.ok("consumer", "set", "audit", "other", "--discard")
    assert ctl.ok("consumer", "set", "audit", "--no-hold") == "hold is False and was True\n"
    assert ctl.ok("consumer", "set", "audit", "--no-hold") == "consumer group audit is unchanged\n"
    ctl.ok("consumer", "rm", "audit")
    assert ctl.ok("consumer", "set", "audit", "audited") == "consumer group audit created\n"
    ctl.ok("consumer", "rm", "audit")
    assert ctl.ok("topic", "rm", "audited") == "topic audited deleted\n"
    assert ctl.run("topic", "rm", "audited").stderr == "Error: topic 'audited' does not exist\n"
    ctl.end()


def test_a_slow_command_is_stopped_and_a_missing_one_reported(server: CoordinatorProcess) -> None:
    """A command that exceeds --within is stopped; a missing command uses up no message."""
    ctl = Ctl(f"127.0.0.1:{server.port}")
    with Client(server.url) as client:
        client.topics.publish("sold.slowly", "")
        run = ("consumer", "run", "slow", "sold.slowly", "--tries=1", "--within=1", "--count=1")
        missing = ctl.run(*run, "--", "no-such-program")
        assert (missing.returncode, missing.stderr) == (
            127,
            "Error: no-such-program: command not found\n",
        )
        late = ctl.run(*run, "--", "sleep", "60")
        assert late.returncode == 0
        assert "took longer than ack_within=1 s" in late.stderr
        assert client.consumers.remove("slow").changed
    ctl.end()


def test_sigterm_lets_the_command_finish(server: CoordinatorProcess, tmp_path: Path) -> None:
    """A running command is listed as in flight. After SIGTERM it finishes, its message is
    acknowledged, and no other one is started."""
    ctl, gate = Ctl(f"127.0.0.1:{server.port}"), tmp_path / "gate"
    with Client(server.url) as client:
        client.topics.publish_many([("deployed", "")] * 2)
        script = f"echo begun; until test -e {gate}; do sleep 0.02; done; echo finished"
        run = ("consumer", "run", "deployed", "deployed", "--backoff=2s", "--backoff-max=1m")
        worker = ctl.start(*run, "--prefetch=0", "--", "sh", "-c", script)
        worker.shows("begun")
        worker.send(signal.SIGTERM)
        shown = json.loads(ctl.ok("consumer", "show", "deployed", "-w", "json"))
        [held] = shown["in_flight"]
        assert (held["sequence"], shown["oldest_waiting"]["sequence"]) == (1, 2)
        assert (shown["backoff_ms"], shown["backoff_max_ms"]) == (2000, 60_000)
        assert "oldest waiting message: deployed 2, age " in ctl.ok("consumer", "show", "deployed")
        _, row = ctl.ok("consumer", "in-flight", "deployed").splitlines()
        assert f"(pid {held['pid']})" in row
        assert held["host"] in row
        gate.touch()
        worker.ends()
        assert worker.stdout == "begun\nfinished\n"
        group = client.consumers.get("deployed")
        assert (group.under_way, group.waiting) == (0, 0)
        assert client.consumers.positions("deployed")[0].behind == 1
        client.consumers.remove("deployed")
    ctl.end()
