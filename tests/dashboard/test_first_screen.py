"""Staged outages: in each, the first screen shows the cause and the next step."""

from __future__ import annotations

import asyncio
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Thread

import httpx
import pytest
from playwright.sync_api import Browser, expect

from coordinator.recipes.schedules import due_runs
from coordinator_sdk import Client as AsyncClient
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded, running, running_cluster
from tests.dashboard.browser import ROOT, WEB, tab_of
from tests.dashboard.contents import wait_in_line
from tests.dashboard.pictures import shop
from tests.dashboard.steps import SCREEN, first_screen
from tests.support.application_failures import EXPECTED, application_failures

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

ACTION = re.compile("…$|^Publish")
"""The buttons that change something."""
PANELS = sorted(folder.name for folder in (WEB / "src" / "panels").iterdir())


def test_a_lost_quorum_is_explained(browser: Browser) -> None:
    """A dashboard opened during the outage shows what is lost, since when, what still works and
    what to do; every page has the last known state, and the member reports the recovery."""
    with running_cluster() as cluster:
        leader, (survivor, other) = cluster.leader(), cluster.followers()
        with Client(*cluster.urls) as client:
            client.topics.publish("kept", b"1")
            members = client.cluster.members()
        with Client(survivor.url) as client:  # After a linearizable read, it has the message.
            assert client.topics.list()
        addresses = [member.peer_urls[0] for member in members if member.name != survivor.name]
        leader.kill()
        other.kill()
        names = sorted((leader.name, other.name))
        with tab_of(browser, survivor.url, viewport=SCREEN) as tab:
            tab.open()
            quorum = "No quorum: 1 of 3 members is reachable. Writes and default reads fail"
            first_screen(tab, "leaderless", quorum, *addresses)
            first_screen(tab, "leaderless", "Serializable reads and local copies still work")
            expect(tab.page.locator(".state")).to_contain_text("No quorum")
            drill = tab.page.get_by_role("link", name="how to recover from a lost quorum")
            path = "/manual/docs/operating/backups.html#lost-quorum"
            expect(drill).to_have_attribute("href", tab.url + path)
            assert "\n### Lost quorum\n" in (ROOT / "docs/operating/backups.md").read_text("utf-8")
            for panel in PANELS:
                tab.go(panel)
                first_screen(tab, "leaderless", quorum)
                expect(tab.content.locator("h1")).to_be_visible()
                expect(tab.content.get_by_role("button", name=ACTION)).to_have_count(0)
            tab.go("topics")
            tab.shows("kept")
            tab.go("topics", "kept")
            expect(tab.content.locator("h1")).to_have_text("kept")
            expect(tab.content.get_by_role("button", name=ACTION)).to_have_count(0)
            tab.go("cluster")
            lost = tab.content.locator(f"tr[data-member='{names[0]}']")
            expect(lost).to_contain_text("unreachable")
            expect(tab.content.get_by_role("button", name=ACTION)).to_have_count(0)
            tab.go("overview")
            leader.spawn()
            expect(tab.page.locator("[data-outage]")).to_have_count(0, timeout=40_000)
            first_screen(tab, "member_lost", f"Member '{other.name}' is not responding", "paused")
            expect(tab.page.locator(".state")).to_contain_text("Degraded: 1 member unreachable")
            expect(tab.page.locator(".state")).to_have_attribute("data-tone", "warn")
            tab.shows("Resolved: the cluster had no leader for")
            tab.go("cluster")
            expect(tab.content.get_by_role("button", name="Add member…")).to_be_visible()


@pytest.mark.timeout(300)
def test_all_application_failures_are_named_at_once(browser: Browser) -> None:
    """With every failure live, each is named without scrolling, counted in the menu and linked."""
    with running() as server, tab_of(browser, server.url, viewport=SCREEN, bypass_csp=True) as tab:
        tab.open()
        expect(tab.fact("issues")).to_have_text("No issues.")
        with application_failures(server.url):
            assert len(EXPECTED) >= 8
            rows = {
                kind: tab.page.locator(f"[data-finding='{kind}']", has_text=f"'{name}'").first
                for kind, (_, name) in EXPECTED.items()
            }
            for row in rows.values():
                expect(row).to_be_attached(timeout=90_000)
            for row in rows.values():
                expect(row).to_be_in_viewport(ratio=1)
                expect(row.locator(".advice")).to_be_visible()
            expect(rows["service_unavailable"].get_by_role("img")).to_have_accessible_name(
                "Critical"
            )
            expect(rows["instance_flapping"].get_by_role("img")).to_have_accessible_name("Warning")
            expect(tab.page.locator("[data-finding]:not(.bad) + .bad")).to_have_count(0)
            assert tab.violations() == []
            for panel in ("overview", "services", "consumers", "schedules", "namespaces"):
                expect(tab.page.locator(f"[data-issues='{panel}']")).to_be_in_viewport()
            for kind in ("service_unavailable", "dead_letters", "schedule_failing"):
                rows[kind].get_by_role("link", name="View").click()
                expect(tab.content.locator("h1")).to_have_text(EXPECTED[kind][1])
                tab.page.go_back()


def test_a_healthy_system_shows_no_issues(browser: Browser) -> None:
    """The services, locks, leaders and topics of a healthy system are on the first screen."""
    with (
        embedded() as server,
        Client(server.url) as client,
        shop(client),
        tab_of(browser, server.url, viewport=SCREEN) as tab,
    ):
        client.topics.publish("shop.orders", b"1")
        for _ in range(18):
            server.clock.advance(5)
            client.cluster.ping()
        tab.open()
        expect(tab.fact("issues")).to_have_text("No issues.")
        expect(tab.page.locator("[data-finding], [data-issues]")).to_have_count(0)
        for name in ("billing", "deploy/prod", "scheduler", "shop.orders"):
            expect(tab.content.get_by_role("link", name=name, exact=True)).to_be_in_viewport()


def test_an_empty_server_shows_how_to_register_a_service(browser: Browser) -> None:
    """The command works as printed, and the dashboard's own reads do not count as traffic."""
    with (
        running() as server,
        Client(server.url) as client,
        tab_of(browser, server.url, viewport=SCREEN) as tab,
    ):
        tab.open()
        command = tab.fact("first-service").locator("code")
        expect(command).to_be_in_viewport(ratio=1)
        expect(tab.fact("schedules")).to_have_text("0")
        assert client.cluster.status().reads == 0
        program, *arguments = shlex.split(command.inner_text())
        with subprocess.Popen([Path(sys.executable).with_name(program), *arguments]) as process:
            try:
                tab.shows("1 of 1 healthy")
            finally:
                process.terminate()


def test_the_charts_have_a_time_range_and_one_resolution(browser: Browser) -> None:
    """Every chart has one point per sample of the chosen range, and the address keeps the range."""
    with embedded() as server, Client(server.url) as client, tab_of(browser, server.url) as tab:
        while len(times := client.cluster.metrics(["cluster.errors"]).times) < 8:
            server.clock.advance(100)
            client.kv.put("key", b"1")
        tab.open()
        for title, seconds in (("Last 5 minutes", 300), ("Last hour", 3600)):
            tab.page.get_by_label("Time range").select_option(label=title)
            times = client.cluster.metrics(["cluster.errors"]).times
            points = sum(time >= times[-1] - seconds for time in times[1:])
            for chart in ("Requests per second", "Latency", "Errors per second"):
                plot = tab.content.get_by_role("img", name=chart)
                expect(plot).to_have_attribute(
                    "data-points", re.compile(f"^({points}|{points + 1})$")
                )
        assert tab.page.url.endswith("range=1h")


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
            first_screen(tab, "lock_stuck", "Lock 'nightly' is stuck", "worker-7", "usually 4 s")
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
        tab.shows("Recent events")
        for _ in range(8):
            server.clock.advance(10)
            client.cluster.ping()
        first_screen(tab, "subscriber_stuck", f"Subscriber '{name}' of 'orders' is stuck", "wait")
        first_screen(tab, "subscriber_stuck", "127.0.0.1:", "estart")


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
                first_screen(tab, "no_space", "The disk of ", " is full. Writes are rejected")
                first_screen(tab, "no_space", "Free ")
        expect(tab.page.locator("[data-finding]")).to_have_count(0)
        tab.go("overview")
        tab.shows("Resolved: writes were rejected for")


def test_a_flooding_client_is_identified(browser: Browser, tmp_path: Path) -> None:
    """The screen shows which program floods the member, where it runs, and its request rate."""
    with (
        running() as server,
        tab_of(browser, server.url, viewport=SCREEN) as tab,
        flood(tmp_path, server.url),
    ):
        tab.open()
        first_screen(
            tab, "client_flood", "crawler.py on ", "is flooding this member with", "of all"
        )
        first_screen(tab, "client_flood", "loop")
        expect(tab.page.locator("[data-finding='client_flood']")).to_contain_text(
            re.compile(r"with [\d,]+ requests (a|per) second")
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
