"""The page at `/docs`, where people try operations out."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, running
from tests.dashboard.browser import Tab, tab_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

LOADING_MS = 60_000
"""The page is more to load than any of the dashboard's."""
PASSWORD = "correct horse battery staple"


@pytest.fixture(scope="module")
def guarded() -> Iterator[CoordinatorProcess]:
    """A member with authentication on."""
    with running() as member:
        with Client(member.url) as client:
            client.auth.init(PASSWORD)
        yield member


@pytest.fixture
def tab(browser: Browser, guarded: CoordinatorProcess) -> Iterator[Tab]:
    """A tab that shows the page."""
    with tab_of(browser, guarded.url) as made:
        made.page.set_default_timeout(LOADING_MS)
        made.page.goto(f"{guarded.url}/docs")
        yield made


def choose(tab: Tab, words: str, operation: str) -> None:
    """Find an operation by words of its summary."""
    tab.page.locator("#link-kv-txn").wait_for()
    tab.page.get_by_placeholder("Filter").fill(words)
    expect(tab.page.locator("#link-kv-txn")).to_be_hidden()
    tab.page.locator(f"#link-{operation}").click()


def send(tab: Tab) -> None:
    """Send the request that is shown."""
    tab.page.get_by_role("button", name="TRY", exact=True).click()


def log_in(tab: Tab) -> None:
    """Log in on the page."""
    tab.page.get_by_label("User").fill("root")
    tab.page.get_by_label("Password").fill(PASSWORD)
    tab.page.get_by_role("button", name="Log in").click()
    expect(tab.page.get_by_role("status")).to_contain_text("sent as root")


def test_an_operation_is_found_and_tried(tab: Tab, guarded: CoordinatorProcess) -> None:
    """A user finds an operation, logs in, sends its example, and reads the answer."""
    choose(tab, "write a key", "kv-put")
    send(tab)
    tab.shows("unauthenticated")
    tab.complaints.clear()  # the browser notes the status 401
    log_in(tab)
    send(tab)
    tab.shows("200", "revision")
    with Client(guarded.url, auth=Password("root", PASSWORD)) as client:
        written = client.kv.get("config/color")
    assert written is not None
    assert written.value == b"blue"


def test_a_stream_shows_its_first_items(tab: Tab) -> None:
    """An endless stream is shown with the items of its first seconds."""
    log_in(tab)
    choose(tab, "stream the instances", "services-watch")
    send(tab)
    tab.shows("event: snapshot")


def test_the_page_works_without_the_internet(tab: Tab, guarded: CoordinatorProcess) -> None:
    """Everything that the page loads comes from the member."""
    expect(tab.page.locator("#link-locks-acquire")).to_be_visible()
    loaded = tab.page.evaluate("performance.getEntriesByType('resource').map((one) => one.name)")
    assert loaded
    assert [url for url in loaded if not url.startswith(guarded.url)] == []
