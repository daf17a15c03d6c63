"""Pages say what is true, and show all of what they offer to show."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import embedded
from tests.dashboard.browser import Tab, tab_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

PHONE = {"viewport": {"width": 390, "height": 844}, "has_touch": True}
SMALLEST_CONTROL = """() => Math.min(...[...document.querySelectorAll("button, select, input")]
  .map((control) => control.getBoundingClientRect().height).filter(Boolean))"""


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    with embedded() as server, Client(server.url) as made:
        yield made


@pytest.fixture
def tab(browser: Browser, client: Client) -> Iterator[Tab]:
    with tab_of(browser, client.endpoint) as made:
        yield made


def test_a_dialog_outlasts_what_it_is_about(tab: Tab, client: Client) -> None:
    with client.locks.lock("brief"):
        tab.open("locks", "brief")
        tab.content.get_by_role("button", name="Release…").click()
        tab.page.get_by_label("Reason").fill("typed")
    expect(tab.fact("token")).to_have_count(0)
    expect(tab.page.get_by_label("Reason")).to_have_value("typed")


def test_a_deleted_topic_leaves_nothing_on_its_page(tab: Tab, client: Client) -> None:
    client.topics.publish("short.lived", b"former")
    tab.open("topics", "short.lived")
    tab.shows("former")
    client.topics.delete("short.lived")
    tab.lacks("former", "Retention…")
    client.topics.publish("short.lived", b"latter")
    tab.shows("latter", "Retention…")
    tab.lacks("former")


def test_a_topic_shows_its_retention_and_as_many_messages_as_asked(tab: Tab, client: Client):
    client.topics.create("long", max_age=71.5 * 3600)
    client.topics.publish_many([("long", b"x")] * 130)
    tab.open("topics", "long")
    tab.shows("2 d 23 h 30 min")
    for limit, shown in (("500", 130), ("50", 50)):
        tab.content.get_by_label("Number of messages").select_option(limit)
        expect(tab.fact("tail").get_by_role("listitem")).to_have_count(shown)


def test_a_header_without_a_value_is_refused(tab: Tab, client: Client) -> None:
    tab.open("topics", "strict")
    tab.content.get_by_label("Headers").fill("region")
    tab.content.get_by_role("button", name="Publish").click()
    expect(tab.content.locator("form").get_by_role("alert")).to_be_visible()
    assert not client.topics.list("strict")


@pytest.mark.parametrize("panel", ["topics", "consumers"])
def test_a_whole_message_can_be_copied(tab: Tab, client: Client, panel: str) -> None:
    payload = "x" * 5000 + "the end"
    with client.topics.consume(panel, group=panel) as consumer:
        client.topics.publish(panel, payload, headers={"region": "eu"})
        next(iter(consumer)).reject("no")
    tab.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    tab.open(panel, panel)
    tab.content.get_by_role("button", name="View").click()
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_contain_text("region: eu")
    dialog.get_by_role("button", name="Copy payload").click()
    expect(dialog.get_by_role("button", name="Copied payload")).to_be_visible()
    assert tab.page.evaluate("navigator.clipboard.readText()") == payload


@pytest.mark.parametrize(
    ("old", "new"),
    [(b"\xff" * 9000 + b"a", b"\xff" * 9000 + b"b"), (b'{"a": 1}', b'{"a":  1}')],
    ids=["binary", "json"],
)
def test_a_comparison_shows_every_difference(tab: Tab, client: Client, old: bytes, new: bytes):
    revision = client.kv.put("compared", old).revision
    client.kv.put("compared", new)
    tab.open("keys", "key", "compared")
    tab.content.get_by_role("button", name=f"Compare with revision {revision}", exact=True).click()
    expect(tab.fact("diff").locator(".old, .new")).to_have_count(2)
    expect(tab.fact("diff-note")).to_be_visible()


def test_the_tree_shows_a_key_deep_in_a_folder(tab: Tab, client: Client) -> None:
    for number in range(250):
        client.kv.put(f"many/{number:03}", b"")
    tab.open("keys", "key", "many/240")
    expect(tab.content.locator("a[aria-current]")).to_have_text("240")


def test_an_exception_keeps_a_service_on_the_overview(tab: Tab, client: Client) -> None:
    """A clean stop does not."""
    with client.services.register("stopped", address="10.0.0.1"):
        pass
    with pytest.raises(KeyError), client.services.register("crashed", address="10.0.0.1"):
        raise KeyError
    tab.open()
    expect(tab.content.locator("[data-vanished]")).to_have_attribute("data-vanished", "crashed")


def test_a_failed_term_is_not_called_released(tab: Tab, client: Client) -> None:
    failures = [ValueError()]

    def lead(term: object) -> None:
        if failures:
            raise failures.pop()

    client.elections.run("unsteady", lead)
    endings = [term.ending for term in client.cluster.grants("elections", "unsteady").grants]
    assert endings == ["released", "failed"]
    tab.open("elections", "unsteady")
    expect(tab.fact("history").locator(".bad")).to_have_count(1)


def test_draining_the_last_healthy_instance_is_pointed_out(tab: Tab, client: Client) -> None:
    for name in ("a", "b"):
        client.services.register_permanent("pay", instance=name, address="10.0.0.1")
    tab.open("services", "pay")
    tab.content.get_by_role("button", name="Drain… a").click()
    expect(tab.page.get_by_role("dialog")).to_be_visible()
    expect(tab.fact("last-healthy")).to_have_count(0)
    client.services.set_status("pay", "b", "maintenance")
    expect(tab.fact("last-healthy")).to_be_visible()


def test_an_ended_session_keeps_its_name_and_the_focus(tab: Tab, client: Client) -> None:
    heading = tab.content.get_by_role("heading", level=1)
    with client.sessions.open() as session:
        tab.open("sessions", f"{session.id:016x}")
        expect(heading).to_contain_text("@")
        expect(heading).to_be_focused()
    tab.lacks("Close session…")
    expect(heading).to_contain_text("@")


def test_the_search_works_on_a_phone(browser: Browser, client: Client) -> None:
    """It closes at its button or a tap outside, and offers no revision that does not exist."""
    with tab_of(browser, client.endpoint, **PHONE) as tab:
        tab.open("topics")
        dialog = tab.page.get_by_role("dialog")
        for close in (
            dialog.get_by_role("button", name="Close").tap,
            lambda: tab.page.touchscreen.tap(195, 830),
        ):
            tab.page.get_by_role("button", name="Search").tap()
            for revision in (999_999_999, 1 << 52):
                dialog.get_by_role("combobox").fill(str(revision))
                expect(dialog.get_by_role("option")).to_have_count(0)
            assert tab.page.evaluate(SMALLEST_CONTROL) >= 44
            close()
            expect(dialog).to_have_count(0)
