"""What has died stays visible, and every page describes health in the same way."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from playwright.sync_api import Browser, Locator, expect

from coordinator.api.monitoring.monitor import VANISHED_MAX
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.contents import wait_in_line
from tests.support.ctl import Ctl
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

GENERATED_OWNER = "854c97b1a7d80a13"


@pytest.fixture
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


@pytest.fixture
def client(server: EmbeddedCoordinator) -> Iterator[Client]:
    with Client(server.url) as connected:
        yield connected


@pytest.fixture
def tab(browser: Browser, server: EmbeddedCoordinator) -> Iterator[Tab]:
    with tab_of(browser, server.url, bypass_csp=True) as opened:
        yield opened


def crash(server: EmbeddedCoordinator) -> None:
    """Let the session expire of a process that serves ``web`` and leads ``reports``."""
    process = {"application": "shop", "host": "host-7", "pid": 42, "ttl_ms": 60_000}
    with httpx.Client(base_url=f"{server.url}/v1", trust_env=False) as http:
        session = http.post("/sessions", json=process).json()["session"]
        instance = {"session": session, "instance": "web-1", "address": "10.0.0.5", "port": 80}
        http.post("/services/web/instances", json=instance).raise_for_status()
        candidate = {"session": session, "owner": GENERATED_OWNER}
        http.post("/elections/reports/campaign", json=candidate).raise_for_status()
    server.clock.advance(62)


def wait_for_findings(server: EmbeddedCoordinator, client: Client, count: int) -> None:
    def is_reached() -> bool:
        server.clock.advance(10)
        return len(client.cluster.findings()) == count

    block_until(f"{count} findings", is_reached)


def color_of(element: Locator, property: str = "color") -> str:
    return element.evaluate("(element, name) => getComputedStyle(element)[name]", property)


def test_a_crashed_process_stays_on_every_page(
    tab: Tab, client: Client, server: EmbeddedCoordinator
) -> None:
    """Its service and election come first, with or without a finding, until they return."""
    client.services.register_permanent("api", instance="a", address="10.0.0.6")
    with client.elections.lead("audit"):
        tab.open()
        expect(tab.fact("issues")).to_have_text("No issues.")
        crash(server)
        wait_for_findings(server, client, 2)
        metrics = httpx.get(f"{server.url}/metrics", trust_env=False).text
        assert len(re.findall(r"^coordinator_objects_vanished\S+ 1", metrics, re.MULTILINE)) == 2
        issue = tab.content.locator("[data-finding='service_vanished']")
        expect(issue).to_contain_text("shop@host-7/42 at 127.0.0.1 (also affects 'reports')")
        expect(tab.page).to_have_title(re.compile("^2 issues"))
        assert tab.violations() == []
        tab.lacks(GENERATED_OWNER)
        tab.content.locator("[data-finding='election_vanished']").get_by_role("link").click()
        expect(tab.fact("history")).to_contain_text("Session expired")

        server.clock.advance(900)
        wait_for_findings(server, client, 0)
        tab.open()
        expect(tab.fact("issues").get_by_role("link")).to_contain_text(["1 service", "1 election"])
        for card, panel, text in (
            ("Services", "services", r"web.*No instances for .*10\.0\.0\.5:80"),
            ("Leaders", "elections", r"reports.*No leader for .*shop on host-7"),
        ):
            tab.go("overview")
            first = tab.content.get_by_role("region", name=card).get_by_role("listitem").first
            expect(first).to_contain_text(re.compile(text, re.DOTALL))
            tab.go(panel)
            first = tab.content.locator("tbody tr").first
            expect(first).to_contain_text(re.compile(text, re.DOTALL))
            tab.page.get_by_role("searchbox").fill(text.split(".*")[1])
            expect(tab.content.locator("tbody tr")).to_have_text([re.compile(text, re.DOTALL)])
    tab.go("overview")
    with client.services.register("web"), client.elections.lead("reports"):
        expect(tab.fact("issues")).to_have_text("No issues.")
        expect(tab.page).to_have_title(re.compile("^Overview"))


def test_an_old_loss_does_not_hide_a_critical_instance(
    tab: Tab, client: Client, server: EmbeddedCoordinator
) -> None:
    crash(server)
    server.clock.advance(1000)
    wait_for_findings(server, client, 0)
    with client.services.register("pay"), client.services.register("pay", status="critical"):
        tab.open()
        expect(tab.fact("issues").get_by_role("link")).to_have_text(
            ["1 service has no instances.", "1 election has no leader.", "1 instance is critical."]
        )
        *losses, critical = tab.fact("issues").get_by_role("link").all()
        for loss in losses:
            expect(loss).to_have_css("color", color_of(critical))


def test_more_losses_than_a_member_lists_are_not_shown_as_a_total(
    tab: Tab, client: Client, server: EmbeddedCoordinator
) -> None:
    with httpx.Client(base_url=f"{server.url}/v1", trust_env=False) as http:
        session = http.post("/sessions", json={"ttl_ms": 60_000}).json()["session"]
        for number in range(VANISHED_MAX + 1):
            instance = {"session": session, "instance": "only"}
            http.post(f"/services/web-{number}/instances", json=instance).raise_for_status()
    server.clock.advance(62)
    server.clock.advance(1000)
    wait_for_findings(server, client, 0)
    tab.open()
    expect(tab.fact("issues")).to_have_text(f"At least {VANISHED_MAX} services have no instances.")
    tab.content.get_by_role("link", name=f"At least {VANISHED_MAX} services", exact=True).click()
    expect(tab.content).to_contain_text(f"At least {VANISHED_MAX} services with 0 instances")
    tab.open("services", query="?namespace=calm")
    expect(tab.content).to_contain_text("0 services with 0 instances")
    expect(tab.content).not_to_contain_text("At least")


def test_nothing_invites_replacing_what_has_crashed(tab: Tab, server: EmbeddedCoordinator) -> None:
    crash(server)
    for page in (["overview"], ["services"], ["services", "web"], ["elections"]):
        tab.open(*page)
        expect(tab.content.locator("[data-vanished]").first).to_be_visible()
        tab.lacks("No issues", "service register", "coordctl elect ")


def test_the_title_of_a_background_tab_shows_issues(tab: Tab, server: EmbeddedCoordinator) -> None:
    tab.page.clock.install()
    tab.open()
    tab.shows("No issues")
    tab.page.evaluate("void Object.defineProperty(document, 'hidden', { value: true })")
    crash(server)

    def is_shown() -> bool:
        tab.page.clock.run_for(2_000)
        return tab.page.title().startswith("2 issues")

    block_until("the title shows the issues", is_shown)


def test_a_service_has_the_same_health_everywhere(tab: Tab, client: Client) -> None:
    """That holds for words and colors, on a phone too. The headline has the reason and a link."""
    tab.page.set_viewport_size({"width": 390, "height": 844})
    with (
        client.services.register("pay", instance="a", status="warning"),
        client.services.register("pay", instance="b") as failing,
    ):
        failing.set_status("critical", "no database")
        tab.open()
        expect(tab.fact("reason")).to_have_text("b: no database.")
        red = color_of(tab.fact("issues"))
        tab.fact("issues").get_by_role("link").click()
        expect(tab.content.locator("h1")).to_have_text("pay")
        for page in (["services", "pay"], ["services"], ["overview"]):
            tab.open(*page)
            parts = tab.fact("health").locator("> span")
            expect(parts).to_have_text(["1 of 2 healthy", "✕ 1 critical", "▲ 1 warning"])
            expect(parts.nth(1)).to_have_css("color", red)


def test_contention_has_no_color_of_its_own(tab: Tab, client: Client) -> None:
    with client.locks.lock("held"), client.locks.lock("contended"):
        waiter = wait_in_line(client, "contended", None)
        tab.open()
        held, contended = (
            tab.content.locator(f"[data-lock-state='{state}']") for state in ("held", "contended")
        )
        expect(contended).to_have_css("color", color_of(tab.content))
        expect(contended).to_have_css("background-color", color_of(held, "backgroundColor"))
    waiter.join(20)


def test_topics_are_sorted_by_their_last_message(
    tab: Tab, client: Client, server: EmbeddedCoordinator
) -> None:
    """The topic that has been silent longest comes first, on a phone too."""
    client.topics.create("empty")
    for topic in ("busy", "stopped", "busy"):
        client.topics.publish(topic, b"x")
        server.clock.advance(60)
    tab.page.set_viewport_size({"width": 360, "height": 760})
    tab.open("topics")
    tab.content.get_by_role("button", name="Last message").click()
    names = tab.content.get_by_role("table", name="Topics").get_by_role("link")
    expect(names).to_have_text(["stopped", "busy", "empty"])


@pytest.mark.parametrize("has_clipboard_api", [True, False])
def test_a_suggested_command_can_be_copied(tab: Tab, has_clipboard_api: bool) -> None:
    """It names no real object. A page that is served over plain HTTP has no Clipboard API."""
    if not has_clipboard_api:
        tab.page.add_init_script("delete Navigator.prototype.clipboard")
    tab.open("elections")
    tab.content.get_by_role("button", name="Copy command").click()
    tab.shows("Copied")
    field = tab.content.get_by_label("Filter elections")
    field.press("ControlOrMeta+v")
    expect(field).to_have_value(re.compile(r"^coordctl elect example-\w+ host-1$"))


def test_an_election_whose_leaders_keep_failing_stays_listed(
    tab: Tab, client: Client, server: EmbeddedCoordinator
) -> None:
    ctl = Ctl(server.url)
    with ThreadPoolExecutor(1) as pool, Client(server.url) as candidate:
        pool.submit(candidate.elections.run, "billing", lambda: 1 / 0)
        block_until("the finding", client.cluster.findings)
    metrics = httpx.get(f"{server.url}/metrics", trust_env=False).text
    assert re.search(r"^coordinator_elections_failing 1", metrics, re.MULTILINE)
    assert "billing" in ctl.ok("election", "ls")
    assert "billing" not in ctl.ok("election", "ls", "other")
    assert json.loads(ctl.ok("election", "ls", "-w", "json")) == []
    tab.open()
    issue = tab.content.locator("[data-finding='election_failing']")
    expect(issue).to_contain_text(str(os.getpid()))
    expect(tab.content.get_by_role("region", name="Leaders")).to_contain_text("billing")
    assert tab.violations() == []
    tab.go("elections")
    expect(tab.content.locator("tbody tr")).to_contain_text(["billing"])
    wait_for_findings(server, client, 0)
    expect(tab.content.locator("tbody tr")).to_have_count(0)
