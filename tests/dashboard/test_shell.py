"""What all pages share: the login, the links, the focus, and what fails first."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest
from playwright.sync_api import Browser, Locator, WebSocketRoute, expect

from coordinator_sdk import TopicFull
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.dashboard.authorized import shop
from tests.dashboard.browser import Tab, headless_program, tab_of
from tests.dashboard.scenes import PASSWORD
from tests.dashboard.steps import first_screen, log_in

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

INSTANCE = """
import sys
from coordinator_sdk.sync import Client

with Client(sys.argv[1]) as client, client.services.register("api", instance="doomed", ttl=2):
    print("registered", flush=True)
    sys.stdin.read()
"""
LINES = """(element) => {
  const range = document.createRange();
  range.selectNodeContents(element.lastChild);
  return new Set([...range.getClientRects()].map(({ top }) => top)).size;
}"""
"""Counts the lines of an element's last text."""


def login_form(tab: Tab) -> Locator:
    return tab.page.get_by_role("dialog", name="Log in")


def test_the_login_and_the_manual_work_without_a_quorum(browser: Browser) -> None:
    """The page's own member is among the lost ones."""
    with shop(3) as cluster, tab_of(browser, cluster.urls[0]) as tab:
        first, second, survivor = cluster.members
        tab.page.goto(tab.url)
        log_in(tab, "root", PASSWORD)
        tab.is_complete()
        for member in (second, first):
            member.kill()
        expect(tab.fact("member")).to_have_text(survivor.name)
        for name in ("how to recover from a lost quorum", "Guide", "Manual", "HTTP API"):
            link = tab.page.get_by_role("link", name=name, exact=True)
            expect(link).to_have_attribute("href", re.compile(f"^{survivor.url}/"))
            expect(link).to_have_attribute("target", "_blank")
        with tab_of(browser, survivor.url) as late:
            late.page.goto(late.url)
            log_in(late, "root", "wrong")
            expect(login_form(late).get_by_role("alert")).to_be_visible()
            late.complaints.clear()  # The browser notes the status 401.
            log_in(late, "root", PASSWORD)
            for _ in ("at once", "after a reload"):
                expect(late.page.locator(".state")).to_contain_text("No quorum")
                expect(late.page.get_by_role("button", name="Log out")).to_be_visible()
                expect(login_form(late)).to_have_count(0)
                late.page.reload()


def test_all_tabs_follow_a_login_and_a_new_password(browser: Browser) -> None:
    """Only a browser that did not change the password has to log in again, and is told why."""
    with (
        shop(1) as cluster,
        tab_of(browser, cluster.urls[0]) as tab,
        tab_of(browser, cluster.urls[0]) as elsewhere,
    ):
        waiting = Tab(tab.page.context.new_page(), tab.url)
        for each in (waiting, tab, elsewhere):
            each.page.goto(f"{tab.url}/#/access/user/root")
            expect(login_form(each)).to_be_visible()
            expect(each.fact("login-ended")).to_have_count(0)
        for each in (tab, elsewhere):
            log_in(each, "root", PASSWORD)
            each.is_live()
        waiting.is_live()
        tab.content.get_by_role("button", name="Change password…").click()
        tab.page.get_by_label("New password").fill("another password")
        tab.page.get_by_role("dialog").get_by_role("button", name="Change password").click()
        expect(tab.fact("outcome")).to_contain_text("was changed")
        expect(elsewhere.fact("login-ended")).to_be_visible()
        for each in (tab, waiting):
            each.is_live()
            each.shows("root")


def test_what_is_failing_now_comes_first(browser: Browser) -> None:
    """A topic refuses by bytes at 90%, a service is in maintenance, and an instance is killed."""
    with running() as server, Client(server.url) as client, tab_of(browser, server.url) as tab:
        client.topics.create("orders", max_bytes=10_000)
        client.consumers.set("billing", "orders")
        client.topics.publish_many([("orders", bytes(3000))] * 3)
        for service in ("api", "mail"):
            client.services.register_permanent(service, instance="steady", address="10.0.0.1")
        client.services.set_status("mail", "steady", "maintenance")
        tab.open()
        first_screen(tab, "backlog_filling")
        with pytest.raises(TopicFull):
            client.topics.publish("orders", bytes(3000))
        command = [sys.executable, "-c", INSTANCE, server.url]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as doomed:
            assert doomed.stdout is not None
            doomed.stdout.readline()
            doomed.kill()
        kinds = ["publishers_refused", "service_unavailable", "instance_crashed"]
        for kind in kinds:
            first_screen(tab, kind)
        shown = tab.content.locator("[data-finding]")
        assert shown.evaluate_all("all => all.map((one) => one.dataset.finding)")[:3] == kinds
        health = tab.content.locator("li", has=tab.page.get_by_role("link", name="api", exact=True))
        expect(health).to_contain_text("instance crashed")
        expect(health.locator(".ok")).to_have_count(0)
        tab.go("topics", "orders")
        first_screen(tab, "publishers_refused", "are being refused", "'billing'")


def test_a_broken_panel_shows_a_message_and_spares_the_others(tab: Tab) -> None:
    """The answer to one panel's request is made unusable."""

    def connect(page: WebSocketRoute) -> None:
        member = page.connect_to_server()
        member.on_message(
            lambda text: page.send(str(text).replace('"statuses":{', '"statuses":null,"was":{'))
        )

    tab.page.route_web_socket(re.compile("/v1/ws"), connect)
    for place in (("services",), ("overview",)):
        tab.open(*place)
        expect(tab.fact("broken")).to_be_visible()
    tab.shows("nightly", "scheduler", "orders.created")
    tab.go("locks")
    tab.shows("deployer")
    assert tab.complaints, "the error also goes to the console"
    tab.complaints.clear()


def test_a_message_and_a_holding_in_another_namespace_have_links(tab: Tab) -> None:
    tab.open("topics", "orders.created")
    tab.fact("tail").get_by_role("link", name="#3").click()
    tab.page.reload()
    expect(tab.fact("earlier").locator("li").first).to_have_attribute("data-sequence", "3")
    with Client(tab.url, namespace="other") as client, client.locks.lock("far", owner="traveler"):
        tab.open("locks", "far", query="?namespace=other")
        tab.content.get_by_role("link", name="Session", exact=True).click()
        tab.fact("namespace").select_option("default")
        tab.content.get_by_role("link", name="locks/other/far").click()
        tab.shows("traveler")


def test_a_button_that_disappears_passes_the_focus_on(tab: Tab) -> None:
    tab.open("keys", "key", "config/billing")
    for opening, closing in (("Compare", "Close comparison"), ("View the", "Back to live")):
        tab.content.get_by_role("button", name=opening).last.click()
        button = tab.content.get_by_role("button", name=closing)
        button.press("Enter")
        expect(button).to_have_count(0)
        expect(tab.content.locator(":focus")).to_have_count(1)


@pytest.mark.parametrize("width", [320, 390])
def test_a_phone_has_a_theme_button_and_a_menu_that_keeps_the_focus(tab: Tab, width: int) -> None:
    tab.page.set_viewport_size({"width": width, "height": 700})
    tab.open("locks")
    expect(tab.page.get_by_role("button", name="Theme")).to_be_in_viewport(ratio=1)
    menu = tab.page.get_by_role("button", name="Menu", exact=True)
    menu.press("Enter")
    expect(tab.page.locator("nav :focus")).to_have_count(1)
    for _ in range(40):
        tab.page.keyboard.press("Tab")
        assert tab.page.locator(".beside :focus").count() == 0
    tab.page.locator("nav a").first.press("Escape")
    expect(menu).to_be_focused()


def test_large_text_breaks_no_token_or_word(browser: Browser, tab: Tab) -> None:
    """The browser has a minimum font size."""
    flags = ["--blink-settings=minimumFontSize=20,minimumLogicalFontSize=20"]
    program = headless_program()
    with (
        browser.browser_type.launch(executable_path=program, args=flags) as enlarged,
        tab_of(enlarged, tab.url, viewport={"width": 1920, "height": 1000}) as large,
    ):
        for place in (("locks",), ("elections",), ("locks", "nightly")):
            large.open(*place)
            tokens = large.content.get_by_text(re.compile(r"^\s*\d{12,}\s*$"))
            expect(tokens.first).to_be_visible()
            assert {each.evaluate(LINES) for each in tokens.all()} == {1}, place
        assert large.fact("session-ttl").evaluate(LINES) <= len(["Session", "alive"])
