"""coordctl blame against a real coordinator."""

import json
import re

import pytest

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]


@pytest.mark.slow
def test_blame_of_a_key(ctl: Ctl, server: CoordinatorProcess) -> None:
    """Each change of a key with its revision, time, address and operation, the newest first."""
    ctl.ok("put", "blamed", "1")
    ctl.ok("put", "blamed", "2")
    ctl.ok("del", "blamed")
    titles, *rows = ctl.ok("blame", "blamed").splitlines()
    columns = ["REVISION", "TIME", "USER", "FROM", "OPERATION", "CHANGE", "RECORD", "CAUSE"]
    assert titles.split() == columns
    for row, operation in zip(rows, ("kv.delete", "kv.put", "kv.put"), strict=True):
        assert "127.0.0.1:" in row
        assert operation in row
    shown = json.loads(ctl.ok("blame", "blamed", "--limit", "1", "-w", "json"))
    with Client(server.url) as client:
        found = client.cluster.blame("blamed")
        assert [one.kind for one in found.lines] == ["delete", "put", "put"]
        assert [one.operation for one in found.lines] == ["kv.delete", "kv.put", "kv.put"]
        assert shown["lines"][0]["revision"] == found.lines[0].revision
        assert shown["more"] is True
        with pytest.raises(InvalidRequest):
            client.cluster.blame("blamed", domain="locks", name="x")
    assert "older changes: --before" in ctl.ok("blame", "blamed", "--limit", "1")


def test_blame_of_a_lock(ctl: Ctl, server: CoordinatorProcess) -> None:
    """blame of a lock shows who acquired it, and that its holder released it."""
    with Client(server.url) as client:
        with client.locks.lock("blamed"):
            pass
        found = client.cluster.blame(domain="locks", name="blamed")
        assert [(one.what, one.kind, one.operation) for one in found.lines] == [
            ("holder", "delete", "locks.release"),
            ("holder", "put", "locks.acquire"),
        ]
    _, *rows = ctl.ok("blame", "lock", "blamed", "--records").splitlines()
    assert len(rows) == 2
    assert "locks.release" in rows[0]
    assert ctl.ok("blame", "lock", "never", "--records").splitlines()[1:] == []


def test_blame_of_a_consumer_group(ctl: Ctl, server: CoordinatorProcess) -> None:
    """blame shows who created and changed a group, separately from the topic of the same name."""
    with Client(server.url) as client:
        client.topics.create("blamed")
        client.consumers.set("blamed", "blamed")
        client.consumers.set("blamed", tries=3)
        lines = client.cluster.blame(domain="consumers", name="blamed").lines
        assert [(one.what, one.operation) for one in lines] == [("group", "consumers.set")] * 2
        (line,) = client.cluster.blame(domain="topics", name="blamed").lines
        assert (line.what, line.operation) == ("topic", "topics.create")
    _, *rows = ctl.ok("blame", "consumer", "blamed").splitlines()
    assert len(rows) == 2


def test_blame_of_a_topic_omits_the_indexes_of_groups(server: CoordinatorProcess) -> None:
    """Their keys begin with the topic's name, but they belong to the groups."""
    with Client(server.url) as client:
        client.topics.create("indexed")
        with client.topics.consume("indexed", group="reader", headers={"a": "b"}) as consumer:
            assert consumer.receive(timeout=0) is None
        lines = client.cluster.blame(domain="topics", name="indexed").lines
    assert [line.what for line in lines if "reader" in line.what] == []


def test_the_history_of_a_lock_is_human_readable(ctl: Ctl, server: CoordinatorProcess) -> None:
    """The history shows who acquired a lock, when, for how long, and how that ended; `-w json`
    prints the records."""
    with Client(server.url) as client:
        with client.locks.lock("spoken", owner="ada"):
            pass
        client.locks.lock("spoken", owner="eve").acquire()
        client.locks.force_release("spoken", reason="it hangs")
        with client.locks.lock("spoken", owner="bob"):
            held, forced, given_back = ctl.ok("blame", "lock", "spoken").splitlines()
    assert re.search(r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d bob .* acquired it, has held it for ", held)
    assert re.search(
        r" eve .* acquired it, held .*, force-released by 127\.0\.0\.1:\d+: it hangs$", forced
    )
    assert re.search(r" ada .* acquired it, held .*, released$", given_back)
    newest = ctl.ok("blame", "lock", "spoken", "--limit", "1").splitlines()
    assert "older holders: --before" in newest[1]
    assert "lines" in json.loads(ctl.ok("blame", "lock", "spoken", "-w", "json"))
    assert ctl.ok("blame", "lock", "never") == "it has had no holder within the retained history\n"


def test_an_unknown_kind_is_rejected(ctl: Ctl) -> None:
    """The first of two arguments must be a kind; the error lists the kinds."""
    refused = ctl.run("blame", "bolt", "x")
    assert refused.returncode == 128
    assert "service, lock, election" in refused.stderr
