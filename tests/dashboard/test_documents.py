"""The dashboard reads and writes configuration documents as the SDK does."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, expect

from coordinator_sdk import Password
from coordinator_sdk.config._archive import ARCHIVED_MAX
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import embedded, running
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.steps import log_in

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

KEY = "config/default/shop"


@pytest.fixture
def client() -> Iterator[Client]:
    with embedded() as server, Client(server.url) as made:
        yield made


@pytest.fixture
def tab(browser: Browser, client: Client) -> Iterator[Tab]:
    with tab_of(browser, client.endpoint) as made:
        yield made


def save(tab: Tab, value: str) -> Locator:
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_label("Value").fill(value)
    dialog.get_by_role("button", name="Save").click()
    return dialog


@pytest.mark.parametrize("page", [("config", "shop"), ("keys", "key", KEY)])
def test_an_editor_validates_and_archives(tab: Tab, client: Client, page: tuple[str, ...]) -> None:
    """The archive also gets the versions that were written directly, and stays bounded."""
    for number in range(ARCHIVED_MAX):
        client.config.put("shop", {"size": number}, reason=f"step {number}")
    client.kv.put(KEY, b'{"direct": true}')
    before = client.config.history("shop", limit=ARCHIVED_MAX - 1)
    tab.open(*page)
    tab.content.get_by_role("button", name="Edit…").click()
    for invalid in ('{"size": 60,}', "[]", "", '{"size": 1e999}', '{"size": "\\ud800"}'):
        expect(save(tab, invalid).get_by_role("alert")).to_be_visible()
        assert client.config.get("shop").revision == before[0].revision
    expect(save(tab, f'{{"size": {2**63 - 1}}}')).to_have_count(0)
    client.kv.compact(client.kv.put("other", b"").revision)
    newest, *older = client.config.history("shop", limit=100)
    assert newest.value == {"size": 2**63 - 1}
    assert [(v.revision, v.value, v.reason) for v in older] == [
        (v.revision, v.value, v.reason) for v in before
    ]
    tab.open("config", "shop")
    expect(tab.fact("versions").get_by_role("listitem")).to_have_count(ARCHIVED_MAX)


def test_only_the_editor_of_documents_ends_a_trial(tab: Tab, client: Client) -> None:
    client.config.put("shop", {"size": 1})
    client.config.put("shop", {"size": 2}, share=10)
    tab.open("keys", "key", KEY)
    tab.content.get_by_role("button", name="Edit…").click()
    expect(save(tab, '{"size": 3}').get_by_role("alert")).to_be_visible()
    tab.open("config", "shop")
    tab.content.get_by_role("button", name="Edit…").click()
    expect(save(tab, '{"size": 3}')).to_have_count(0)
    version = client.config.get("shop")
    assert (version.value, version.trial) == ({"size": 3}, None)


def edit_key(tab: Tab, key: str, value: str) -> Locator:
    tab.open("keys", "key", key)
    tab.content.get_by_role("button", name="Edit…").click()
    return save(tab, value)


def stored(client: Client, prefix: str) -> dict[bytes, bytes]:
    return {each.key: each.value for each in client.kv.range(prefix=prefix).kvs}


def test_the_key_editor_writes_only_the_key_of_another_program(tab: Tab, client: Client) -> None:
    for key, before, after in (
        ("config/myapp/db", '{"password": "old"}', '{"password": "new"}'),
        ("config/myapp/secret", "{cipher}old", "{cipher}new"),
        ("config/default/greeting", "{{ name }}", "{{ name }}!"),
        ("config/default/port", "80", "81"),
    ):
        client.kv.put(key, before)
        expect(edit_key(tab, key, after)).to_have_count(0)
        assert stored(client, key) == {key.encode(): after.encode()}


def test_the_key_editor_validates_documents_in_any_namespace(tab: Tab, client: Client) -> None:
    """That includes one without an archive, and one that is already invalid."""
    with Client(tab.url, namespace="team") as team:
        team.config.put("shop", {"size": 1})
        client.kv.put("config/team/shop", b"broken")
        client.kv.put("config/team/direct", b'{"size": 1}')
        client.kv.put(KEY, b'{"size": 1,}')
        before = stored(client, "config/")
        for key in ("config/team/direct", KEY, "config/team/shop"):
            expect(edit_key(tab, key, '{"size": 2,}').get_by_role("alert")).to_be_visible()
        assert stored(client, "config/") == before
        expect(save(tab, '{"size": 2}')).to_have_count(0)
        assert len(stored(client, "config/team/shop#version/")) == 2


def test_the_key_editor_needs_only_its_key(tab: Tab, client: Client) -> None:
    client.config.put("shop", {"size": 1})
    client.auth.add_role("shop")
    client.auth.allow_keys("shop", "readwrite", key=KEY)
    client.auth.add_user("clerk", "of the clerk")
    client.auth.grant_role("clerk", "shop")
    client.auth.init("of root")
    tab.page.goto(tab.url)
    log_in(tab, "clerk", "of the clerk")
    tab.is_live()
    expect(edit_key(tab, KEY, '{"size": 2,}').get_by_role("alert")).to_be_visible()
    expect(save(tab, '{"size": 2}')).to_have_count(0)
    with Client(tab.url, auth=Password("root", "of root")) as root:
        assert root.config.get("shop").value == {"size": 2}


@pytest.mark.nightly
def test_an_edit_during_an_outage_ends(browser: Browser) -> None:
    """The editor reads before it writes, and that read must not wait forever."""
    with running() as server, tab_of(browser, server.url) as tab:
        with Client(server.url) as client:
            client.config.put("shop", {"size": 1})
        tab.open("config", "shop")
        tab.content.get_by_role("button", name="Edit…").click()
        tab.is_complete()
        server.kill()
        dialog = save(tab, '{"size": 2}')
        expect(dialog.get_by_role("alert")).to_be_visible(timeout=60_000)
        dialog.get_by_role("button", name="Cancel").click()
        expect(dialog).to_have_count(0)


def test_an_invalid_document_is_marked(tab: Tab, client: Client) -> None:
    client.kv.put(KEY, b'{"size": 60,}')
    tab.open("config", "shop")
    expect(tab.fact("invalid-document")).to_be_visible()
    client.config.put("shop", {"size": 60})
    expect(tab.fact("invalid-document")).to_have_count(0)


def test_the_range_of_one_document_is_enough(tab: Tab, client: Client) -> None:
    """A user who may read only other keys has no menu entry."""
    for name in ("shop", "payroll"):
        client.config.put(name, {"of": name})
    client.auth.add_role("shop")
    client.auth.allow_keys("shop", "read", key=KEY, range_end=f"{KEY}$")
    client.auth.allow_keys("shop", "read", prefix="other/")
    client.auth.add_user("clerk", "of the clerk")
    client.auth.grant_role("clerk", "shop")
    client.auth.init("of root")
    tab.page.goto(f"{tab.url}/#/config")
    log_in(tab, "clerk", "of the clerk")
    tab.content.get_by_role("link", name="shop").click()
    tab.shows('"of": "shop"')
    entry = tab.page.locator("nav").get_by_role("link", name="Configuration")
    expect(entry).to_be_visible()
    with Client(tab.url, auth=Password("root", "of root")) as root:
        root.auth.disallow_keys("shop", key=KEY, range_end=f"{KEY}$")
    expect(entry).to_have_count(0)
    tab.lacks('"of": "shop"')
