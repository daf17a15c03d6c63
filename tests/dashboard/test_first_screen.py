"""Staged outages: in each, the first screen shows the cause and the next step."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Thread

import httpx
import pytest
from playwright.sync_api import Browser, expect

from coordinator.domains.schedules import due_runs
from coordinator_sdk import Client as AsyncClient
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded, running, running_cluster
from tests.dashboard.browser import WEB, Tab, tab_of
from tests.dashboard.contents import wait_in_line

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

SCREEN = {"width": 1320, "height": 760}
PANELS = sorted(folder.name for folder in (WEB / "src" / "panels").iterdir())


def first_screen(tab: Tab, kind: str, *words: str) -> None:
    """Wait until what is wrong, and what to do about it, is seen without scrolling or a click."""
    told = tab.page.locator(f"[data-finding='{kind}'], [data-outage='{kind}']").first
    for text in words:
        expect(told).to_contain_text(text, timeout=60_000)
    expect(told).to_be_in_viewport(ratio=1)


def test_a_lost_quorum_is_explained(browser: Browser) -> None:
    """A dashboard opened during the outage shows what is lost, since when, what still works and
    what to do; every page has the last known state, and the member reports the recovery."""
    with running_cluster() as cluster:
        leader, (survivor, other) = cluster.leader(), cluster.followers()
        with Client(*cluster.urls) as client:
            client.topics.publish("kept", b"1")
        leader.kill()
        other.kill()
        names = sorted((leader.name, other.name))
        with tab_of(browser, survivor.url, viewport=SCREEN) as tab:
            tab.open()
            quorum = "No quorum: 1 of 3 members answers. Writes are refused since "
            first_screen(tab, "leaderless", quorum, f"Start {names[0]} or {names[1]}, or see why")
            first_screen(tab, "leaderless", "Discovery and other reads go on")
            for panel in PANELS:
                tab.go(panel)
                first_screen(tab, "leaderless", quorum)
                expect(tab.content.locator("h1")).to_be_visible()
            tab.go("topics")
            tab.shows("kept")
            tab.go("operations")
            lost = tab.content.locator(f"[data-member='{names[0]}']")
            expect(lost).to_contain_text("does not answer")
            expect(lost.get_by_role("button", name="Make leader…")).to_have_count(0)
            tab.go("overview")
            leader.spawn()
            expect(tab.page.locator("[data-outage]")).to_have_count(0, timeout=40_000)
            first_screen(tab, "member_lost", f"{other.name} does not answer", f"Start {other.name}")
            tab.shows(re.compile(r"Over after \d+ \w+: No (quorum|leader)"))


def test_a_stuck_lock_is_explained(browser: Browser) -> None:
    """The screen shows the holder, for how long, what is usual, the waiters, and how to release
    it."""
    with (
        embedded() as server,
        Client(server.url) as client,
        tab_of(browser, server.url, viewport=SCREEN) as tab,
    ):
        for _ in range(3):
            with client.locks.lock("nightly"):
                server.clock.advance(4)
        with client.locks.lock("nightly", owner="worker-7"):
            waiting = wait_in_line(client, "nightly", "worker-8")
            tab.open()
            expect(tab.page.locator("[data-finding]")).to_have_count(0)
            server.clock.advance(300)
            first_screen(tab, "lock_stuck", "Lock nightly is stuck", "worker-7", "usually 4 s")
            first_screen(tab, "lock_stuck", "1 waiter", "coordctl lock release nightly --reason")
        waiting.join(20)
        expect(tab.page.locator("[data-finding]")).to_have_count(0)


@pytest.mark.provokes_failures
def test_a_record_that_fails_is_named(browser: Browser, monkeypatch: pytest.MonkeyPatch) -> None:
    """The screen names a schedule that the leader can't plan, until it is deleted."""

    def without_zones(every: str, zone: str) -> None:
        raise LookupError(zone)

    monkeypatch.setattr(due_runs, "timetable_of", without_zones)
    with (
        embedded() as server,
        Client(server.url) as client,
        tab_of(browser, server.url, viewport=SCREEN) as tab,
    ):
        httpx.put(f"{server.url}/v1/schedules/nightly", json={"every": "1h"}).raise_for_status()
        tab.open()
        first_screen(tab, "task_failed", "Planning a schedule failed for 'nightly'", "delete")
        client.schedules.remove("nightly")
        expect(tab.page.locator("[data-finding]")).to_have_count(0)


def test_a_hanging_subscriber_is_explained(browser: Browser) -> None:
    """The screen shows which subscriber hangs, for how long, its backlog, and where its program
    runs."""
    with (
        embedded() as server,
        Client(server.url) as client,
        hanging(server) as name,
        tab_of(browser, server.url, viewport=SCREEN) as tab,
    ):
        for number in range(20):
            client.topics.publish("orders", str(number))
        tab.open()
        expect(tab.page.locator("[data-finding]")).to_have_count(0)
        server.clock.advance(10)
        tab.shows("The last hour")
        for _ in range(8):
            server.clock.advance(10)
            client.cluster.ping()
        first_screen(tab, "subscriber_stuck", f"Subscriber {name} of orders hangs", "wait")
        first_screen(tab, "subscriber_stuck", "Look at the program at 127.0.0.1:", "Restart it")


@contextmanager
def hanging(server: EmbeddedCoordinator) -> Iterator[str]:
    """Run a subscriber that never ends with its first message."""
    loop = asyncio.new_event_loop()
    begun, end = asyncio.Event(), asyncio.Event()

    async def consume() -> None:
        async with (
            AsyncClient(server.url) as client,
            client.topics.subscribe("orders", name="invoicer", credit=2) as messages,
        ):
            begun.set()
            await anext(messages)
            await end.wait()

    thread = Thread(target=loop.run_until_complete, args=(consume(),))
    thread.start()
    asyncio.run_coroutine_threadsafe(begun.wait(), loop).result(30)
    try:
        yield "invoicer"
    finally:
        loop.call_soon_threadsafe(end.set)
        thread.join(30)
        loop.close()


def test_a_full_disk_is_explained(browser: Browser) -> None:
    """Every page shows whose disk is full, what is rejected, and where to free space."""
    with embedded() as server, tab_of(browser, server.url, viewport=SCREEN) as tab:
        tab.open()
        with server.full_disk():
            for panel in ("overview", "services"):
                tab.go(panel)
                first_screen(tab, "no_space", "The disk of ", " is full. Writes are refused there")
                first_screen(tab, "no_space", "Free space in ", "goes on by itself")
        expect(tab.page.locator("[data-finding]")).to_have_count(0)
        tab.go("overview")
        tab.shows(re.compile(r"Over after \d+ \w+: The disk of "))


def test_a_flooding_client_is_identified(browser: Browser, tmp_path: Path) -> None:
    """The screen shows which program floods the member, where it runs, and its request rate."""
    with (
        running() as server,
        tab_of(browser, server.url, viewport=SCREEN) as tab,
        flood(tmp_path, server.url),
    ):
        tab.open()
        first_screen(tab, "client_flood", "crawler.py on ", "floods this member with", "of all")
        first_screen(tab, "client_flood", "Look for a loop without a pause in that program")
        expect(tab.page.locator("[data-finding='client_flood']")).to_contain_text(
            re.compile(r"with [\d,]+ requests a second")
        )


CRAWLER = """
import asyncio, sys
from coordinator_sdk import Client

async def crawl(client):
    while True:
        await client.kv.get("page")

async def main():
    async with Client(sys.argv[1]) as client:
        await client.sessions.open()
        await asyncio.gather(*(crawl(client) for _ in range(100)))

asyncio.run(main())
"""


@contextmanager
def flood(folder: Path, url: str) -> Iterator[None]:
    """Run a program that asks as fast as it can, many times at once."""
    program = folder / "crawler.py"
    program.write_text(CRAWLER, encoding="utf-8")
    crawler = subprocess.Popen([sys.executable, str(program), url])
    try:
        yield
    finally:
        crawler.kill()
        crawler.wait()
