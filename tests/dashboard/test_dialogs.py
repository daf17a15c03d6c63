"""A dialog says what it will delete, stores what was entered, and reports the resulting state."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Browser, Locator, expect

from coordinator_sdk import NewMessage
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, running_cluster
from tests.dashboard.browser import Tab, tab_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]
nightly = pytest.mark.nightly


@pytest.fixture(scope="module")
def member() -> Iterator[ClusterProcess]:
    with running_cluster(size=1) as made:
        yield made


@pytest.fixture
def client(member: ClusterProcess) -> Iterator[Client]:
    with Client(*member.urls, connect_timeout=60) as made:
        yield made


@pytest.fixture
def tab(browser: Browser, member: ClusterProcess) -> Iterator[Tab]:
    with tab_of(browser, member.urls[0]) as made:
        yield made


def press(area: Locator, name: str) -> None:
    area.get_by_role("button", name=name, exact=True).click()


def dialog_of(tab: Tab, button: str) -> Locator:
    press(tab.content, button)
    return tab.page.locator("dialog form")


def publish(client: Client, topic: str, count: int) -> None:
    client.topics.publish_many([NewMessage(topic, b"x")] * count)


def test_a_retention_says_what_it_deletes_and_is_never_unlimited(tab: Tab, client: Client) -> None:
    publish(client, "limited", 50)
    tab.open("topics", "limited")
    dialog = dialog_of(tab, "Retention…")
    for label, text, problem in (
        ("Maximum age", "0.0000001", "at least 1 second"),
        ("Maximum age", "1e30", "too large"),
        ("Maximum size", "0.0000001", "at least 1 byte"),
        ("Maximum number", "0.4", "whole number"),
        ("Maximum number", "-1", "negative"),
    ):
        dialog.get_by_label(label).fill(text)
        expect(tab.fact("invalid")).to_contain_text(problem)
        expect(dialog.get_by_role("button", name="Change retention")).to_be_disabled()
        dialog.get_by_label(label).fill("20")
    expect(tab.fact("excess")).to_contain_text("30 stored messages")
    press(dialog, "Change retention")
    expect(tab.fact("outcome")).not_to_be_empty()
    assert client.topics.get("limited").messages == 20


def test_a_group_says_what_it_keeps_and_what_it_has_missed(tab: Tab, client: Client) -> None:
    client.consumers.set("lagging", pattern="lagged")
    publish(client, "lagged", 12)
    client.topics.create("lagged", max_messages=1)
    tab.open("consumers", "lagging")
    dialog = dialog_of(tab, "Delete…")
    expect(tab.fact("excess")).to_contain_text("11 stored messages")
    press(dialog, "Cancel")
    dialog = dialog_of(tab, "Settings…")
    dialog.get_by_label("Retain messages").uncheck()
    expect(tab.fact("excess")).to_contain_text("11 stored messages")
    press(dialog, "Save settings")
    expect(tab.fact("missed")).to_be_visible()
    publish(client, "lagged", 1)
    expect(tab.fact("missed")).to_have_text("12")
    expect(tab.content.locator("td[data-label='Next message']")).to_have_text("13")


def test_a_group_says_that_its_replayed_letters_go_with_it(tab: Tab, client: Client) -> None:
    """Their topic no longer has them, so they are neither dead letters nor stored messages."""
    client.consumers.set("replayed", pattern="replayed")
    publish(client, "replayed", 3)
    with httpx.Client(base_url=f"{tab.url}/v1") as http:
        session = http.post("/sessions", json={"ttl_ms": 600_000}).json()["session"]
        take = {"session": session, "limit": 3, "begin": 3}
        token = http.post("/consumers/replayed/take", json=take).json()["token"]
        back = [{"number": number, "is_dead": True} for number in range(3)]
        settle = {"session": session, "token": token, "back": back}
        http.post("/consumers/replayed/settle", json=settle).raise_for_status()
        http.post("/consumers/replayed/dead/replay-all", json={}).raise_for_status()
    client.topics.create("replayed", max_messages=1)
    tab.open("consumers", "replayed")
    expect(dialog_of(tab, "Delete…")).to_contain_text("3 messages awaiting retry")


@pytest.mark.parametrize("cause", ["host", pytest.param("own process", marks=nightly)])
def test_a_return_to_service_names_what_remains(
    tab: Tab, client: Client, member: ClusterProcess, cause: str
) -> None:
    service = cause.replace(" ", "-")
    with client.services.register(service, instance="one", address="10.0.0.1") as registration:
        if cause == "host":
            drain = {"status": "draining", "host_drain": True}
            url = f"{member.urls[0]}/v1/services/{service}/instances/one/status"
            httpx.put(url, json=drain).raise_for_status()
        else:
            registration.set_status("draining")
        client.services.set_status(service, "one", "maintenance")
        tab.open("services", service)
        dialog = dialog_of(tab, "Return to service… one")
        expect(dialog).to_contain_text(re.compile(rf"still not see.*because\s+its {cause}", re.S))
        press(dialog, "Return to service")
        expect(tab.fact("outcome")).to_contain_text(f"takes no traffic, because its {cause}")
        expect(tab.content.locator("[data-instance='one']")).to_have_attribute(
            "data-status", "draining"
        )
        expect(dialog).to_have_count(0)
        press(dialog_of(tab, "Return to service… one"), "Return to service")
        expect(tab.fact("outcome")).to_contain_text("one is in service")


def test_a_grant_asks_only_for_what_applies(tab: Tab, client: Client) -> None:
    client.auth.add_role("asked")
    tab.open("access", "role", "asked")
    dialog = dialog_of(tab, "Grant permission…")
    for action, fields in (
        ("lock:*", 2),
        ("session:open", 1),
        ("quota:read", 1),
        ("cluster:read", 0),
    ):
        dialog.get_by_label("Action").select_option(action)
        expect(dialog.get_by_role("textbox")).to_have_count(fields)
        for field in dialog.get_by_role("textbox").all():
            field.fill("default")
    press(dialog, "Grant")
    expect(tab.fact("outcome")).not_to_be_empty()
    (granted,) = client.auth.role("asked").domains
    assert (granted.action, granted.namespace, granted.name) == ("cluster:read", "*", "*")


@pytest.mark.parametrize("page", ["keys", pytest.param("config", marks=nightly)])
def test_typed_text_survives_a_conflict(tab: Tab, client: Client, page: str) -> None:
    key = "contested" if page == "keys" else "config/default/contested"
    client.kv.put(key, b'{"by":"first"}')
    tab.open(*(("keys", "key") if page == "keys" else ("config",)), "contested")
    dialog = dialog_of(tab, "Edit…")
    dialog.get_by_role("textbox", name="Value").fill('{"by":"me"}')
    client.kv.put(key, b'{"by":"another"}')
    press(dialog, "Save")
    expect(tab.fact("theirs")).to_contain_text("another")
    expect(dialog.get_by_role("button", name="Save", exact=True)).to_be_disabled()
    dialog.get_by_label("Save my text anyway").check()
    press(dialog, "Save")
    expect(tab.fact("outcome")).not_to_be_empty()
    assert getattr(client.kv.get(key), "value", None) == b'{"by":"me"}'


@nightly
def test_a_header_name_may_have_a_colon(tab: Tab, client: Client) -> None:
    tab.open("topics", "events")
    tab.content.get_by_label("Headers (").fill("ce:type=order")
    press(tab.content, "Publish to events")
    expect(tab.fact("outcome")).not_to_be_empty()
    assert client.topics.read("events").messages[0].headers == {"ce:type": "order"}


@nightly
def test_a_long_error_leaves_a_dead_letter_short(tab: Tab, client: Client) -> None:
    with client.topics.consume("failing", group="failing") as consumer:
        client.topics.publish("failing", b"x")
        next(iter(consumer)).reject("a long error " * 70)
    tab.open("consumers", "failing")
    box = tab.content.locator("td[data-label='Last error']").bounding_box()
    assert box is not None
    assert box["height"] < 100


@nightly
def test_a_future_revision_is_explained(tab: Tab) -> None:
    tab.open("keys", query=f"?rev={2**52}")
    tab.shows("does not exist yet")
    tab.lacks("mvcc")


def test_a_past_holder_has_its_own_duration(tab: Tab, client: Client) -> None:
    with client.locks.lock("earlier"):
        pass
    tab.page.clock.set_fixed_time(time.time() + 7200)
    tab.open("locks", "earlier")
    tab.fact("history").get_by_title("View the dashboard as of").click()
    tab.shows(re.compile(r"Held for \d+ s, until"))


@pytest.mark.parametrize("width", [1320, pytest.param(390, marks=nightly)])
def test_a_selected_key_comes_into_view(tab: Tab, client: Client, width: int) -> None:
    for number in range(150):
        client.kv.put(f"long-{number:03}", b"value")
    tab.page.set_viewport_size({"width": width, "height": 800})
    tab.open("keys", filters="?prefix=long-")
    press(tab.content, "Load more keys")
    for name in ("149", "075"):
        tab.content.get_by_role("link", name=name).click()
        expect(tab.content.get_by_role("heading", name=name)).to_be_in_viewport()
        expect(tab.fact("value")).to_be_in_viewport()
