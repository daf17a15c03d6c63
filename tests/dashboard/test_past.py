"""At a past revision every page shows what the SDK reads there."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from coordinator_sdk.sync import Client
from tests.dashboard.browser import Tab
from tests.dashboard.contents import Contents

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

LIVE_ONLY = ("sessions", "namespaces", "watchers", "metrics", "access", "cluster")


def test_pages_show_the_past_as_the_sdk_reads_it(
    tab: Tab, client: Client, contents: Contents
) -> None:
    """Services, locks, elections, topics and keys are those of the revision, not those of now."""
    then = contents.revision
    client.kv.put("config/billing", b'{"limit": 999}')
    client.kv.put("config/new", b"1")
    client.topics.publish("orders.created", b'{"id": "later"}')
    client.topics.publish("brand.new", b"1")
    with (
        client.services.register("newcomer", address="10.9.9.9"),
        client.elections.lead("late", value=b"x"),
        client.locks.lock("late", owner="x"),
    ):
        tab.open("overview", query=f"?rev={then}")
        tab.shows(f"at revision {then}")
        slider = tab.page.get_by_role("slider", name="Revision")
        expect(slider).to_have_attribute("aria-valuetext", f"revision {then}")
        expect(slider).to_have_value(str(then - client.cluster.status().origin))
        counted = client.kv.range(prefix=b"", revision=then, count_only=True).count
        expect(tab.fact("keys")).to_have_text(str(counted))
        expect(tab.fact("locks")).to_have_text(str(len(client.locks.list(revision=then))))
        topics = client.topics.list(revision=then)
        expect(tab.fact("topics")).to_have_text(str(len(topics)))

        tab.go("services")
        tab.shows("orders")
        tab.lacks("newcomer")
        tab.go("services", "orders")
        for one in client.services.discover("orders", statuses=["*"], revision=then):
            tab.shows(one.instance, f"{one.address}:{one.port}")
        tab.go("locks", "nightly")
        tab.shows("Waiting since", "second")
        tab.go("locks")
        tab.shows("nightly")
        tab.lacks("late")
        tab.go("elections")
        leader = client.elections.get("scheduler", revision=then).leader
        assert leader is not None
        tab.shows("scheduler", f"{leader.token}", "host-1")
        tab.lacks("late")
        tab.go("topics")
        tab.shows("orders.created", f"1 – {topics[0].last_sequence}")
        tab.lacks("brand.new")
        tab.go("topics", "orders.created")
        tab.shows('{"id": 4}')
        tab.lacks("later")
        tab.go("keys", "key", "config/billing")
        expect(tab.fact("value")).to_contain_text("300")
        tab.go("keys", "key", "config/new")
        tab.shows("This key did not exist at revision")


def test_pages_without_history_say_so(tab: Tab, contents: Contents) -> None:
    """Pages of data without history say that they show the present, and change nothing
    meanwhile."""
    tab.open(query=f"?rev={contents.revision}")
    for panel in LIVE_ONLY:
        tab.go(panel)
        tab.shows("This page has no history")
        expect(tab.content.locator("h1")).to_be_visible()
        expect(tab.content.locator("button.danger")).to_have_count(0)


def test_the_slider_works_by_keyboard(tab: Tab, client: Client, contents: Contents) -> None:
    """Arrow keys and brackets step through revisions; the URL keeps the position."""
    head = client.kv.put("slider", b"1").revision
    tab.open("keys")
    expect(tab.fact("revision")).to_have_text(f"{head}")
    slider = tab.page.get_by_role("slider", name="Revision")
    expect(slider).to_have_count(0)
    tab.page.get_by_role("button", name="History", exact=True).click()
    slider.focus()
    tab.page.keyboard.press("ArrowLeft")
    tab.shows("You are viewing the past")
    assert f"rev={head - 1}" in tab.page.url
    tab.page.keyboard.press("[")
    expect(tab.content.locator(".banner strong")).to_have_text(f"{head - 2}")
    tab.page.get_by_role("button", name="Back to live").click()
    tab.lacks("You are viewing the past")
    assert "rev=" not in tab.page.url


def test_brackets_step_through_the_changes_of_a_key(tab: Tab, client: Client) -> None:
    """While a key is shown the slider marks its changes, and brackets stop at each of them."""
    changes = [client.kv.put("stepped", text).revision for text in (b"1", b"2", b"3")]
    client.kv.put("stepped/behind", b"1")
    tab.open("keys", "key", "stepped")
    tab.page.get_by_role("button", name="History", exact=True).click()
    expect(tab.content.locator(".scale i")).to_have_count(len(changes))
    for revision, value in zip(reversed(changes), "321", strict=True):
        tab.page.keyboard.press("[")
        expect(tab.content.locator(".banner strong")).to_have_text(f"{revision}")
        expect(tab.fact("value")).to_have_text(value)
    tab.page.keyboard.press("[")
    tab.page.keyboard.press("]")
    expect(tab.content.locator(".banner strong")).to_have_text(f"{changes[1]}")


def test_a_chosen_time_selects_a_revision(tab: Tab, client: Client, contents: Contents) -> None:
    """A chosen time selects the newest revision at that time; a time before all of them is
    reported."""
    client.kv.put("timed", b"1")
    client.kv.put("timed", b"2")  # Only the first revision of a second has a recorded time.
    tab.open("keys", query=f"?rev={contents.revision}")
    tab.shows("You are viewing the past")
    field = tab.page.get_by_label("Revision at a time")
    field.fill("2001-01-01T00:00:00")
    tab.shows("The history does not go back that far")
    second = "new Date(Date.now() + 600000 - new Date().getTimezoneOffset() * 60000)"
    field.fill(tab.page.evaluate(f"{second}.toISOString().slice(0, 19)"))
    tab.lacks("does not go back", "You are viewing the past")


def test_a_former_value_is_compared_and_restored(tab: Tab, client: Client) -> None:
    """The history of a key shows deletions too; an old value is compared and written again."""
    first = client.kv.put("restored", b'{"a": 1, "b": 2}').revision
    client.kv.delete("restored")
    last = client.kv.put("restored", b'{"a": 1, "b": 3}').revision
    tab.open("keys", "key", "restored")
    tab.shows("deleted", "written")
    old = tab.page.locator(f'[data-revision="{first}"]')
    old.get_by_role("button", name="Compare").click()
    diff = tab.fact("diff")
    expect(diff).to_contain_text('"b": 2')
    expect(diff).to_contain_text('"b": 3')
    expect(tab.content).to_contain_text(f"− revision {first}")
    old.get_by_role("button", name="Restore").click()
    tab.page.get_by_role("dialog").get_by_role("button", name="Save").click()
    expect(tab.fact("mod-revision")).not_to_have_text(f"{last}")
    assert client.kv.range("restored").kvs[0].value == b'{"a": 1, "b": 2}'


def test_an_edit_does_not_overwrite_a_concurrent_change(tab: Tab, client: Client) -> None:
    """A value that somebody else has changed meanwhile is not overwritten."""
    client.kv.put("contested", b"first")
    tab.open("keys", "key", "contested")
    tab.page.get_by_role("button", name="Edit…").click()
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_label("Value").fill("mine")
    client.kv.put("contested", b"theirs")
    dialog.get_by_role("button", name="Save").click()
    expect(dialog).to_contain_text("Another client has changed this key")
    assert client.kv.range("contested").kvs[0].value == b"theirs"
