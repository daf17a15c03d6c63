"""What a newcomer sees: the demo's lock, the names of holders, sessions, and a short menu."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, Locator, expect

from coordinator_sdk import AcquireTimeout
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from examples.order_system import common
from tests.dashboard.browser import ROOT, Tab, tab_of
from tests.dashboard.contents import application, wait_in_line
from tests.examples.demo import Demo

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

PROCESS = rf"billing@\S+/{os.getpid()}"


@pytest.fixture
def server() -> Iterator[EmbeddedCoordinator]:
    """An empty server whose clock the test can advance."""
    with embedded() as started:
        yield started


@pytest.fixture
def client(server: EmbeddedCoordinator) -> Iterator[Client]:
    with application("billing"), Client(server.url) as connected:
        yield connected


@pytest.fixture
def tab(browser: Browser, server: EmbeddedCoordinator) -> Iterator[Tab]:
    with tab_of(browser, server.url, bypass_csp=True) as opened:
        yield opened


def cell(tab: Tab, row: str, column: str) -> Locator:
    return tab.content.get_by_role("row").filter(has_text=row).locator(f"[data-label='{column}']")


def test_the_demo_has_a_contended_lock(tab: Tab, tmp_path: Path) -> None:
    """One supplier holds the lock while the other waits, and then they swap."""
    tab.open("locks", common.STOCK_LOCK)
    queue = tab.content.get_by_role("list", name="Holder and queue")
    demo = Demo(ROOT, tmp_path, tab.url)
    try:
        for holder, waiter in ((1, 2), (2, 1)):
            turn = re.compile(rf"Holder\s+supplier-{holder}@.*supplier-{waiter}@", re.DOTALL)
            expect(queue).to_contain_text(turn, timeout=80_000)
    finally:
        demo.kill()


def test_a_holder_is_named_by_its_process(tab: Tab, client: Client) -> None:
    """No page, dialog, search result or event shows the thread that the API names as the owner."""
    client.locks.lock("ledger").acquire()
    client.locks.force_release("ledger", reason="it hangs")
    with (
        client.locks.lock("ledger"),
        client.elections.lead("ledger"),
        client.locks.semaphore("ledger", limit=1),
        client.groups.join("ledger"),
    ):
        waiting = wait_in_line(client, "ledger", None)
        assert client.locks.get("ledger").queue[0].owner.startswith("Thread-")
        tab.open()
        tab.shows(re.compile(f"held by {PROCESS}"), re.compile(f"led by {PROCESS}"))
        tab.shows("An operator released lock", f"(pid {os.getpid()})")
        tab.lacks("Thread")
        for panel in ("locks", "elections", "waits"):
            tab.go(panel)
            tab.shows(re.compile(PROCESS))
            tab.lacks("Thread")
        for panel, action in (
            ("locks", "Hand over…"),
            ("locks", "Release…"),
            ("elections", "Remove…"),
            ("semaphores", "Release…"),
            ("groups", "Remove…"),
        ):
            tab.go(panel, "ledger")
            expect(tab.content.locator(".holder strong.name")).to_have_text(re.compile(PROCESS))
            expect(tab.fact("history")).to_contain_text(re.compile(PROCESS))
            tab.content.get_by_role("button", name=action).click()
            expect(tab.page.get_by_role("dialog")).to_contain_text(re.compile(PROCESS))
            expect(tab.page.locator("body")).not_to_contain_text("Thread")
            tab.page.keyboard.press("Escape")
        tab.page.keyboard.press("Control+k")
        tab.page.get_by_role("combobox", name="Command").fill("ledger")
        expect(tab.page.get_by_role("listbox")).to_contain_text(re.compile(f"held by {PROCESS}"))
        expect(tab.page.get_by_role("listbox")).not_to_contain_text("Thread")
    waiting.join(20)


def test_a_chosen_owner_stays_visible(tab: Tab, client: Client) -> None:
    """The owner follows the process, even if it ends in a number as a generated owner does."""
    with client.locks.lock("ledger", owner="build#42"):
        tab.open()
        tab.shows(re.compile(rf"{PROCESS} \(build#42\)"))
        tab.go("locks")
        tab.shows(re.compile(rf"{PROCESS}\s*build#42"))
        tab.go("locks", "ledger")
        tab.shows(re.compile(rf"{PROCESS}\s*Owner: build#42"))


def test_the_ttl_ring_warns_only_of_an_overdue_renewal(
    tab: Tab, server: EmbeddedCoordinator
) -> None:
    """The ring has a label, and shows no countdown while the session is in good standing."""
    with httpx.Client(base_url=f"{server.url}/v1", trust_env=False) as http:
        session = http.post("/sessions", json={"ttl_ms": 3_000_000}).json()["session"]
        request = {"session": session, "owner": "script"}
        http.post("/locks/ledger/acquire", json=request).raise_for_status()
    tab.open("locks", "ledger")
    expect(tab.content.locator(".holder strong.name")).to_have_text("script")
    expect(tab.fact("session-ttl")).to_have_text("Session alive")
    server.clock.advance(2_400)
    expect(tab.fact("session-ttl")).to_contain_text("Renewal overdue")


def test_sessions_separate_held_from_awaited(tab: Tab, client: Client) -> None:
    """A waiter does not appear to hold the lock, and neither does a request that timed out."""
    ledger, own, missed = (f"locks/default/{name}" for name in ("ledger", "own", "missed"))
    with Client(tab.url) as other:
        with application("reports"):
            other.locks.lock("own").acquire()
        with client.locks.all("ledger", "missed"):
            with pytest.raises(AcquireTimeout):
                other.locks.lock("missed", timeout=0.05).acquire()
            waiters = [wait_in_line(other, "ledger", None), wait_in_line(client, "missed", None)]
            session = client.locks.get("ledger").queue[0].session
            assert {ledger, own} <= set(client.sessions.get(session).holds)
            tab.open("sessions")
            expect(cell(tab, "billing@", "Holds").locator(".tag")).to_have_count(2)
            expect(cell(tab, "billing@", "Waits for")).to_have_text(missed)
            expect(cell(tab, "reports@", "Holds")).to_have_text(own)
            expect(cell(tab, "reports@", "Waits for")).to_have_text(ledger)
            tab.content.get_by_role("link", name="reports@").click()
            expect(tab.content.get_by_role("list", name="Holds")).to_have_text(own)
            expect(tab.content.get_by_role("list", name="Waits for")).to_have_text(ledger)
        for waiter in waiters:
            waiter.join(20)
        expect(tab.content.get_by_role("list", name="Waits for")).to_have_text("None")


def test_the_menu_collapses_unused_primitives(tab: Tab, client: Client) -> None:
    """The keyboard reaches them, the current page stays visible, and first use reveals an entry."""
    client.config.put("checkout", {"title": "Shop"})
    tab.page.clock.install()
    tab.open()
    menu = tab.page.get_by_role("navigation", name="Pages")
    for title in ("Services", "Locks", "Elections", "Topics", "Configuration"):
        expect(menu.get_by_role("link", name=title)).to_be_visible()
    latches = menu.get_by_role("link", name="Latches")
    toggle = menu.get_by_role("button", name="Not in use")
    expect(latches).to_have_count(0)
    for group in menu.locator("p + ul").all():
        expect(group.get_by_role("link").nth(1)).to_be_visible()  # No heading has a lone entry.
    toggle.press("Enter")
    expect(toggle).to_have_attribute("aria-expanded", "true")
    expect(latches).to_be_visible()
    assert tab.violations() == []
    tab.page.keyboard.press("Tab")
    tab.page.keyboard.press("Enter")
    expect(tab.content.locator("h1")).to_have_text("Consumer groups")
    toggle.press("Space")
    expect(menu.get_by_role("list", name="Not in use")).to_have_text("Consumer groups")
    client.groups.latch("warm", ["cache", "web"]).arrive("web")
    tab.page.clock.fast_forward(15_000)
    expect(latches).to_be_visible()


def test_briefly_held_locks_are_listed(tab: Tab, client: Client) -> None:
    """Both pages link them to their history, and a row stays in place when its lock is acquired."""
    for name in ("audit", "ledger"):
        with client.locks.lock(name):
            pass
    tab.open()
    tab.shows(re.compile(rf"ledger\s*Free\s*used .* ago by {PROCESS}"))
    expect(tab.fact("locks")).to_have_text("0")
    tab.go("locks")
    expect(cell(tab, "ledger", "Holder")).to_have_text(re.compile(rf"{PROCESS}\s*Last holder"))
    tab.lacks("Create one")
    assert tab.violations() == []
    link = tab.content.get_by_role("link", name="ledger")
    place = link.bounding_box()
    with client.locks.lock("ledger"):
        expect(cell(tab, "ledger", "Holder")).to_contain_text("Current holder")
        assert link.bounding_box() == place
    link.click()
    expect(tab.fact("history")).to_contain_text("Released")


def test_contended_locks_come_first_without_moving_rows(tab: Tab, client: Client) -> None:
    """Waiters decide the order when the page opens and on request, but not as they come and go."""
    with client.locks.lock("audit"):
        pass
    names = tab.content.get_by_role("table").get_by_role("link")
    with client.locks.lock("ledger"):
        with client.locks.lock("stock"):
            waiter = wait_in_line(client, "stock", None)
            tab.open("locks")
            expect(names).to_have_text(["stock", "audit", "ledger"])
        waiter.join(20)
        waiter = wait_in_line(client, "ledger", None)
        expect(cell(tab, "ledger", "State")).to_have_text("Held, 1 waiting")
        expect(cell(tab, "stock", "State")).to_have_text("Free")
        expect(names).to_have_text(["stock", "audit", "ledger"])
        tab.content.get_by_role("button", name="State").click()
        expect(names).to_have_text(["ledger", "stock", "audit"])
    waiter.join(20)


@pytest.mark.parametrize(("width", "theme"), [(360, "light"), (1320, "dark")])
def test_a_lock_shows_its_state_and_holder(tab: Tab, client: Client, width, theme) -> None:
    """The three states differ in words and icon, on a phone too, and on the Overview."""
    tab.page.set_viewport_size({"width": width, "height": 900})
    tab.page.emulate_media(color_scheme=theme)
    with client.locks.lock("free"):
        pass
    with client.locks.lock("held"), client.locks.lock("contended"):
        waiter = wait_in_line(client, "contended", None)
        for panel in ("locks", "overview"):
            tab.open(panel)
            words, icons = set(), set()
            for state in ("free", "held", "contended"):
                link = tab.page.get_by_role("link", name=state, exact=True)
                row = tab.content.locator("tr, li").filter(has=link)
                badge = row.locator(f"[data-lock-state='{state}']")
                expect(badge).to_be_in_viewport(ratio=1)
                expect(row.get_by_text("billing@")).to_be_in_viewport(ratio=1)
                words.add(badge.inner_text())
                icons.add(badge.locator("path").get_attribute("d"))
            assert len(words) == len(icons) == 3
            assert tab.violations() == []
    waiter.join(20)


def test_going_back_restores_the_list(tab: Tab, client: Client) -> None:
    """The link and the browser's button keep the filter, the added rows and the scroll position."""
    for number in range(90):
        client.services.register_permanent(f"pay-{number:02}", instance="a", address="10.0.0.5")
    tab.open("services")
    tab.content.get_by_label("Filter services").fill("pay")
    tab.content.get_by_role("button", name="Show more").click()
    link = tab.content.get_by_role("link", name="pay-60")
    for go_back in (tab.content.get_by_role("link", name="← Services").click, tab.page.go_back):
        link.click()
        expect(tab.content.locator("h1")).to_have_text("pay-60")
        expect(tab.page).to_have_title(re.compile("^pay-60"))
        go_back()
        expect(link).to_be_in_viewport()
        expect(tab.content.get_by_label("Filter services")).to_have_value("pay")


def test_the_selected_search_result_stays_in_view(tab: Tab) -> None:
    tab.open()
    tab.page.keyboard.press("Control+k")
    options = tab.page.get_by_role("listbox").get_by_role("option")
    for key, option in (("ArrowUp", options.last), ("ArrowDown", options.first)):
        tab.page.get_by_role("combobox", name="Command").press(key)
        expect(option).to_have_attribute("aria-selected", "true")
        expect(option).to_be_in_viewport()


def test_a_suggested_command_fills_the_selected_namespace(tab: Tab) -> None:
    """Keys have no namespace, so their command must not draw a warning about an ignored flag."""
    for panel in ("topics", "keys"):
        tab.open(panel, query="?namespace=shop")
        program, *arguments = shlex.split(tab.content.locator(".empty code").last.inner_text())
        command = [Path(sys.executable).with_name(program), "--endpoints", tab.url, *arguments]
        assert not subprocess.run(command, check=True, capture_output=True).stderr
        expect(tab.content.locator("a, button").filter(has_text="example-")).to_be_visible()


def test_a_service_is_found_by_any_tag_and_by_address(tab: Tab, client: Client) -> None:
    """The filter covers tags that the list omits, and the search leads to the instance."""
    tags = [*(f"customer-{number}" for number in range(30)), "prod"]
    client.services.register_permanent("pay", instance="pay-1", address="10.0.0.5", tags=tags)
    client.services.register_permanent("mail", instance="10.0.0.50", address="10.0.0.6")
    tab.open("services")
    for text, name in (("prod", "pay"), ("10.0.0.6", "mail")):
        tab.content.get_by_label("Filter services").fill(text)
        expect(tab.content.get_by_role("table").get_by_role("link")).to_have_text([name])
    tab.page.keyboard.press("Control+k")
    tab.page.get_by_role("combobox", name="Command").fill("10.0.0.5")
    tab.page.keyboard.press("Enter")
    expect(tab.fact("instance")).to_contain_text("prod")


def test_the_headline_counts_unhealthy_instances(tab: Tab, client: Client) -> None:
    """It does so even though the service is available, and therefore has no finding."""
    with (
        client.services.register("pay", instance="a"),
        client.services.register("pay", instance="b"),
        client.services.register("pay", instance="c", status="critical") as instance,
    ):
        tab.open()
        expect(tab.fact("issues")).to_have_text("1 instance is critical.")
        instance.set_status("warning")
        expect(tab.fact("issues")).to_have_text("1 instance has a warning.")
        instance.set_status("passing")
        expect(tab.fact("issues")).to_have_text("No issues.")


def test_sessions_are_sorted_by_process(tab: Tab) -> None:
    """The remaining time, which changes with every renewal, does not decide the order."""
    with httpx.Client(base_url=f"{tab.url}/v1", trust_env=False) as http:
        for name, ttl_ms in (("web", 1_000_000), ("api", 2_000_000), ("mail", 3_000_000)):
            http.post("/sessions", json={"application": name, "ttl_ms": ttl_ms}).raise_for_status()
    tab.open("sessions")
    names = tab.content.get_by_role("table", name="Sessions").get_by_role("link")
    expect(names).to_contain_text(["api", "mail", "web"])


def test_the_focus_follows_an_instance_through_maintenance(tab: Tab, client: Client) -> None:
    """It survives the dialog, the replacement of the button, and the move of the row."""
    for name in ("pay-1", "pay-2", "pay-3"):
        client.services.register_permanent("pay", instance=name, address="10.0.0.5")
    tab.open("services", "pay")
    start = tab.content.get_by_role("button", name="Start maintenance… pay-3")
    start.press("Enter")
    tab.page.get_by_role("button", name="Cancel").press("Enter")
    expect(start).to_be_focused()
    for following in ("Return to service… pay-3", "Drain… pay-3"):
        tab.page.keyboard.press("Enter")
        tab.page.get_by_role("dialog").locator("[type=submit]").press("Enter")
        expect(tab.content.get_by_role("button", name=following)).to_be_focused()


RECORD_TIME_LABELS = """
const context = CanvasRenderingContext2D.prototype;
const { clearRect, fillText } = context;
context.clearRect = function (...area) {
  this.canvas.dataset.labels = "";
  clearRect.apply(this, area);
};
context.fillText = function (text, x, y) {
  const { actualBoundingBoxLeft: left, actualBoundingBoxRight: right } = this.measureText(text);
  const isWhole = x - left >= 0 && x + right <= this.canvas.width;
  if (String(text).includes(":")) this.canvas.dataset.labels += isWhole ? "whole " : "clipped ";
  fillText.call(this, text, x, y);
};
"""


def test_a_narrow_chart_has_whole_time_labels(tab: Tab, server: EmbeddedCoordinator) -> None:
    """There are at least two, half a minute and four minutes after startup."""
    tab.page.add_init_script(RECORD_TIME_LABELS)
    tab.page.set_viewport_size({"width": 360, "height": 760})
    for samples in (3, 22):
        for _ in range(samples):
            server.clock.advance(10)
        tab.open()
        chart = tab.content.locator("canvas").first
        expect(chart).to_have_attribute("data-labels", re.compile("^(whole ){2,}$"))
