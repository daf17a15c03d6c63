"""Lists are tables that can be sorted, and whose rows lead to detail pages."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk import NewMessage
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess
from tests.dashboard.browser import Tab, tab_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


def test_a_table_is_sorted_by_keyboard(browser: Browser, cluster: ClusterProcess) -> None:
    """A header sorts both ways and announces the direction; a reload keeps the order."""
    with Client(*cluster.urls, namespace="sorted") as client:
        for topic, messages in {"t10": 2, "t2": 10, "t9": 1}.items():
            client.topics.publish_many([NewMessage(topic, b"x")] * messages)
    with tab_of(browser, cluster.urls[0]) as tab:
        tab.open("topics", query="?namespace=sorted")
        table = tab.content.get_by_role("table", name="Topics")
        names = table.get_by_role("link")
        header = table.get_by_role("columnheader", name="Messages")
        header.get_by_role("button").press("Enter")
        expect(header).to_have_attribute("aria-sort", "descending")
        expect(names).to_have_text(["t2", "t10", "t9"])
        tab.page.keyboard.press("Space")
        expect(header).to_have_attribute("aria-sort", "ascending")
        expect(names).to_have_text(["t9", "t10", "t2"])
        table.get_by_role("button", name="Name").click()
        tab.page.reload()
        expect(names).to_have_text(["t2", "t9", "t10"])
        expect(table.locator("[aria-sort]")).to_have_text("Name")


def test_sorting_covers_rows_that_are_not_rendered(
    browser: Browser, cluster: ClusterProcess
) -> None:
    """A long list is rendered in steps, but sorted as a whole."""
    with Client(*cluster.urls, namespace="steps") as client:
        client.topics.publish_many([NewMessage(f"t{number:03}", b"x") for number in range(120)])
        client.topics.publish("t119", b"x")
    with tab_of(browser, cluster.urls[0]) as tab:
        tab.open("topics", query="?namespace=steps")
        tab.shows("Showing the first 50 of 120 rows")
        tab.lacks("t119")
        tab.content.get_by_role("button", name="Messages").click()
        names = tab.content.get_by_role("table", name="Topics").get_by_role("link")
        expect(names.first).to_have_text("t119")
        tab.content.get_by_role("button", name="Show more").click()
        expect(names).to_have_count(120)


def test_an_age_sorts_oldest_first_and_a_row_opens_its_page(
    browser: Browser, cluster: ClusterProcess
) -> None:
    """Descending by age puts the longest-held lock first; a click on any cell opens that lock.
    Opening it by keyboard moves the focus to its heading."""
    with (
        Client(*cluster.urls, namespace="ages") as client,
        tab_of(browser, cluster.urls[0]) as tab,
        client.locks.lock("older"),
    ):
        tab.open("locks", query="?namespace=ages")
        with client.locks.lock("newer"):
            names = tab.content.get_by_role("table").get_by_role("link")
            expect(names).to_have_text(["newer", "older"])
            tab.content.get_by_role("button", name="Held for").click()
            expect(names).to_have_text(["older", "newer"])
            expect(tab.content.locator("[aria-sort='descending']")).to_have_text("Held for")
        tab.content.locator("td[data-label='Fencing token']").first.click()
        expect(tab.page).to_have_url(re.compile("#/locks/older$"))
        tab.content.get_by_role("link", name="← Locks").click()
        names.filter(has_text="older").press("Enter")
        expect(tab.content.get_by_role("heading", name="older", exact=True)).to_be_focused()


UNMATCHED_TEXTS = """async (row) => {
    const input = document.querySelector("[data-filter]");
    const link = `main tbody a[href^="${row.querySelector("a").hash.split("?")[0]}"]`;
    const find = () => document.querySelector(link);
    const type = async (text) => {
        input.value = text;
        input.dispatchEvent(new Event("input", { bubbles: true }));
        await Promise.resolve(); // The page is updated, but no timer can change an age.
    };
    const texts = [...row.querySelectorAll("td:not([data-label=''])")]
        .flatMap((cell) => cell.innerText.split(/[^ -~]/))
        .filter((text) => text.trim());
    const unmatched = [];
    for (const text of [...texts, "not shown"]) {
        await type(text.toUpperCase());
        if (!find()) unmatched.push(text);
    }
    return unmatched;
}"""
FILTERED = "services locks elections topics consumers schedules sessions namespaces services/racked"


def test_a_filter_matches_every_text_of_a_row(tab: Tab, client: Client) -> None:
    """Whatever a cell shows finds its row, in any case."""
    client.consumers.set("filtered", pattern="filtered.>")
    with client.services.register(
        "racked", address="10.1.2.3", port=8080, tags=["http"], metadata={"rack": "r3"}
    ):
        tab.open()
        for path in FILTERED.split():
            tab.go(*path.split("/"))
            if "/" in path:
                tab.shows("10.1.2.3:8080", "rack=r3")
            row = tab.content.locator("tbody tr").first
            assert row.evaluate(UNMATCHED_TEXTS) == ["not shown"], path
