"""What becomes of dropped clients and shares, beyond the table."""

from __future__ import annotations

import gc
import queue
import re
import subprocess
import sys
from typing import Any

import pytest

from coordinator_sdk import Client, sync
from tests.sdk.blocking.background import Background
from tests.support.waiting import block_until

pytestmark = [
    pytest.mark.medium,
    pytest.mark.filterwarnings("ignore:unclosed <Client:ResourceWarning"),
]


@pytest.mark.parametrize("kind", ["lease", "session"])
def test_a_dropped_client_is_freed_once_it_holds_nothing(server, client, kind, caplog):
    dropped: Any = sync.Client(server.url)
    held = (dropped.leases.grant(3) if kind == "lease" else dropped.sessions.open(3)).id
    thread = dropped._portal.background().thread
    del dropped
    block_until("the warning", lambda: f"keeps {kind} {held:016x}" in caplog.text)
    (client.leases.revoke if kind == "lease" else client.sessions.end)(held)
    block_until("the end of the thread", lambda: not thread.is_alive())


def test_another_client_can_release_the_lock_as_the_warning_says(server, client, caplog):
    dropped: Any = sync.Client(server.url)
    dropped.locks.lock("cell").acquire()
    thread = dropped._portal.background().thread
    del dropped
    found = block_until("the warning", lambda: re.search(r"sessions\.end\((\w+)\)", caplog.text))
    client.sessions.end(int(found[1], 0))
    with client.locks.lock("cell", timeout=0):
        block_until("the end of the thread", lambda: not thread.is_alive())


@pytest.mark.parametrize("keepalive", [True, False])
def test_a_lease_without_renewal_does_not_keep_its_client(server, client, caplog, keepalive):
    dropped: Any = sync.Client(server.url)
    dropped.kv.put("visit", "1", lease=dropped.leases.grant(60, keepalive=keepalive))
    thread, close = dropped._portal.background().thread, dropped._portal.closer()
    del dropped
    if keepalive:
        block_until("the warning", lambda: "keepalive=False" in caplog.text)
        close()
    block_until("the end of the thread", lambda: not thread.is_alive())
    assert client.kv.get("visit") is not None


async def test_a_part_keeps_its_client_until_the_first_call(server, client):
    locks = Client(server.url).locks
    gc.collect()
    owner = locks._client()
    async with locks.lock("first"):
        assert client.locks.get("first").holder is not None
    await owner.close()


def test_a_client_that_is_dropped_in_an_outage_keeps_its_instance(unused_tcp_port, caplog):
    with Background(unused_tcp_port) as fake:
        dropped: Any = sync.Client(fake.url)
        instance = dropped.services.register("web", ttl=1)._inner
    close = dropped._portal.closer()
    block_until("the loss", lambda: "a session was lost" in caplog.text)
    del dropped
    block_until("the warning", lambda: "keeps registration web/" in caplog.text)
    with Background(unused_tcp_port):
        block_until("the registration", lambda: instance.registrations > 1)
        close()


@pytest.mark.parametrize("is_in_cycle", [False, True])
def test_a_dropped_client_still_reports_changes_of_a_document(server, client, caplog, is_in_cycle):
    changes: queue.Queue[object] = queue.Queue()
    client.config.put("shop", {"size": 1})
    dropped: Any = sync.Client(server.url)
    dropped.config.follow("shop", dict, on_change=changes.put)
    dropped.application = [dropped] if is_in_cycle else None
    close = dropped._portal.closer()
    del dropped
    gc.collect()
    block_until("the warning", lambda: "config 'shop' until" in caplog.text)
    client.config.put("shop", {"size": 2})
    while changes.get(timeout=30) != {"size": 2}:
        pass
    close()


def test_a_dropped_consumer_does_not_keep_its_client(server, client):
    client.topics.publish("orders", "first")
    dropped: Any = sync.Client(server.url)
    thread = dropped._portal.background().thread
    next(dropped.topics.consume("orders", group="billing", start="earliest")).ack()
    del dropped
    block_until("the end of the thread", lambda: gc.collect() >= 0 and not thread.is_alive())


def test_a_dropped_client_releases_its_lock_when_the_process_exits(server, client):
    acquire = f"Client({server.url!r}).locks.lock('l', ttl=300).acquire()"
    program = f"from coordinator_sdk.sync import Client; {acquire}"
    ended = subprocess.run([sys.executable, "-c", program], check=True, capture_output=True)
    assert ended.stderr.count(b"lock 'l'") == 1
    block_until("the release", lambda: client.locks.list() == [])


def test_a_dropped_share_keeps_its_parts_unless_its_loop_has_ended(client, caplog):
    kept = next(client.groups.share("kept", 1))
    for parts in client.groups.share("looped", 1):
        assert parts[0].held
        break
    gc.collect()
    assert parts[0].lost.wait(30)
    block_until("the release", lambda: [each.name for each in client.locks.list()] == ["kept/0"])
    assert kept[0].held
    block_until("the warning", lambda: "the share of 'kept' was dropped" in caplog.text)
    client.close()  # This flushes the log.
    assert "looped" not in caplog.text
