"""Pages that combine live and polled data do not contradict themselves.

Polling is disabled in these tabs, so only a live change can bring the polled parts up to date.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, expect

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.contents import wait_in_line
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

WITHOUT_POLLING = """
for (const name of ["setTimeout", "setInterval"]) {
  const start = window[name];
  const isPoll = (ms) => [1000, 3000, 5000, 10000, 15000].includes(ms);
  window[name] = (work, ms, ...rest) => (isPoll(ms) ? 0 : start(work, ms, ...rest));
}
"""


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
    with tab_of(browser, server.url) as opened:
        opened.page.add_init_script(WITHOUT_POLLING)
        yield opened


def column(tab: Tab, table: str, title: str) -> Locator:
    """Find the cells of one column."""
    return tab.content.get_by_role("table", name=table).locator(f"[data-label='{title}']")


def marks(tab: Tab, kind: str) -> Locator:
    """Find the places that show a kind of finding, in full or as a badge."""
    return tab.content.locator(f"[data-finding='{kind}'], [data-badge='{kind}']")


def wait_for_finding(server: EmbeddedCoordinator, client: Client, kind: str) -> None:
    """Advance the server's clock until it reports a kind of finding."""

    def is_reported() -> bool:
        server.clock.advance(5)
        return any(finding.kind == kind for finding in client.cluster.findings())

    block_until(kind, is_reported)


def test_the_history_of_a_lock_follows_a_hand_over(tab: Tab, client: Client) -> None:
    """The former holder is not shown as still active."""
    outcomes = column(tab, "History of ledger", "Outcome")
    with client.locks.lock("ledger"):
        tab.open("locks", "ledger")
        expect(outcomes).to_have_text(["Still active"])
    with client.locks.lock("ledger"):
        expect(outcomes).to_have_text(["Still active", "Released"])


@pytest.mark.parametrize("page", [("locks",), ("locks", "ledger")])
def test_the_next_holder_of_a_stuck_lock_is_not_shown_as_stuck(
    tab: Tab, client: Client, server: EmbeddedCoordinator, page: tuple[str, ...]
) -> None:
    """The menu's count of issues agrees, too."""
    stuck = client.locks.lock("ledger", owner="first")
    stuck.acquire()
    waiting = wait_in_line(client, "ledger", "second")
    server.clock.advance(1000)
    wait_for_finding(server, client, "lock_stuck")
    tab.open(*page)
    expect(marks(tab, "lock_stuck")).to_have_count(1)
    stuck.release()
    waiting.join(20)
    with client.locks.lock("ledger", owner="third"):
        tab.shows("third")
        expect(marks(tab, "lock_stuck")).to_have_count(0)
        expect(tab.page.locator("[data-issues='locks']")).to_have_count(0)


@pytest.mark.parametrize("page", [("overview",), ("services",), ("services", "search")])
def test_a_service_that_recovers_is_not_shown_as_unavailable(
    tab: Tab, client: Client, server: EmbeddedCoordinator, page: tuple[str, ...]
) -> None:
    """The finding stays while no instance takes traffic, and goes with the first that does."""
    with client.services.register("search", status="critical") as instance:
        wait_for_finding(server, client, "service_unavailable")
        tab.open(*page)
        tab.shows(re.compile("1 critical|0 of 1"))
        expect(marks(tab, "service_unavailable")).to_have_count(1)
        instance.set_status("passing")
        expect(marks(tab, "service_unavailable")).to_have_count(0)


def test_the_status_history_follows_the_instances(tab: Tab, client: Client) -> None:
    """Its newest row has the status that the instance has."""
    newest = column(tab, "Status history", "Status").first
    with client.services.register("search") as instance:
        tab.open("services", "search")
        expect(newest).to_contain_text("passing")
        instance.set_status("critical")
        expect(newest).to_contain_text("critical")
    expect(newest).to_contain_text("deregistered")


@pytest.mark.parametrize(
    ("max_messages", "summary"),
    [(100, "4 stored messages (1 to 4)"), (3, "3 stored messages (2 to 4)")],
)
def test_the_count_of_a_topic_follows_its_live_tail(
    tab: Tab, client: Client, max_messages: int, summary: str
) -> None:
    """The count includes every message that the tail shows, up to the topic's limit."""
    client.topics.create("orders", max_messages=max_messages)
    client.topics.publish("orders", "order 1")
    tab.open("topics", "orders")
    expect(tab.fact("tail")).to_contain_text("order 1")
    for number in (2, 3, 4):
        client.topics.publish("orders", f"order {number}")
    expect(tab.fact("tail")).to_contain_text("order 4")
    expect(tab.fact("topic")).to_contain_text(summary)


def test_the_tables_of_a_consumer_group_follow_its_counts(tab: Tab, client: Client) -> None:
    """Consumers, messages in flight and dead letters are listed as soon as they are counted."""
    client.consumers.set("mailer", "mail")
    tab.open("consumers", "mailer")
    tab.shows("No consumers are connected", "No consumer is holding a message", "No topics match")
    with client.topics.consume("mail", group="mailer") as consumer:
        for sequence in (1, 2):
            client.topics.publish("mail", b"x")
            message = next(iter(consumer))
            expect(tab.fact("under-way")).to_have_text("1")
            expect(column(tab, "Messages in flight", "Message")).to_have_text([f"mail #{sequence}"])
            expect(column(tab, "Connected consumers", "Process")).to_have_count(1)
            tab.lacks("No topics match")
            message.reject("no")
            expect(tab.fact("dead")).to_have_text(str(sequence))
            expect(column(tab, "Dead letters", "Message")).to_have_count(sequence)
            tab.shows("No consumer is holding a message")


def test_a_group_without_dead_letters_is_not_marked_for_them(
    tab: Tab, client: Client, server: EmbeddedCoordinator
) -> None:
    """Replaying the last dead letter removes the finding from the page."""
    with client.topics.consume("mail", group="mailer") as consumer:
        client.topics.publish("mail", b"x")
        next(iter(consumer)).reject("no")
    wait_for_finding(server, client, "dead_letters")
    tab.open("consumers", "mailer")
    expect(marks(tab, "dead_letters")).to_have_count(1)
    tab.content.get_by_role("button", name="Replay mail #1").click()
    expect(marks(tab, "dead_letters")).to_have_count(0)


def test_the_change_history_follows_its_object(tab: Tab, client: Client) -> None:
    """An arrival that a latch shows is also in its history."""
    latch = client.groups.latch("warm", ["cache", "web", "search"])
    latch.arrive("web")
    tab.open("latches", "warm")
    revisions = column(tab, "Change history", "Revision")
    expect(revisions).to_have_count(1)
    latch.arrive("cache")
    expect(revisions).to_have_count(2)


def test_the_menu_does_not_call_a_page_with_objects_unused(tab: Tab, client: Client) -> None:
    """The entry leaves "Not in use" when the page lists its first object."""
    client.config.put("checkout", {"title": "Shop"})
    tab.open("latches")
    menu = tab.page.get_by_role("navigation", name="Pages")
    expect(menu.get_by_role("link", name="Configuration")).to_be_visible()  # It has polled once.
    unused = tab.page.get_by_role("list", name="Not in use")
    expect(unused).to_contain_text("Latches")
    client.groups.latch("warm", ["cache", "web"]).arrive("web")
    tab.shows("warm")
    expect(unused.get_by_role("link", name="Latches")).to_have_count(0)
