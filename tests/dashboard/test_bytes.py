"""Keys and values of any bytes, and ranges of any length, reach the page unchanged."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from coordinator.operations.keyspace import JSON_KEYS_MAX
from coordinator_sdk import ops
from coordinator_sdk.sync import Client
from tests.dashboard.browser import Tab

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


def test_a_binary_key_is_shown_edited_and_restored(tab: Tab, client: Client) -> None:
    """Bytes that are not UTF-8 stay as they are, and text that looks like base64 stays text."""
    key = b"raw/\xff\x00"
    client.kv.put(key, b"\xfe\x01")
    client.kv.put("raw/AA==", "AA==")
    tab.open("keys", "key", "raw/AA==")
    expect(tab.fact("value")).to_have_text("AA==")
    tab.content.get_by_role("link", name="0xff00").click()
    expect(tab.fact("value")).to_contain_text("fe 01")
    dialog = tab.page.get_by_role("dialog")

    tab.content.get_by_role("button", name="Edit…").click()
    dialog.get_by_label("Value").fill("80ff00")
    dialog.get_by_role("button", name="Save").click()
    expect(tab.fact("value")).to_contain_text("80 ff 00")
    assert client.kv.range(key).kvs[0].value == b"\x80\xff\x00"

    tab.content.get_by_role("button", name="Compare").click()
    expect(tab.fact("diff")).to_contain_text("fe 01")
    tab.content.get_by_role("button", name="Restore…").click()
    dialog.get_by_role("button", name="Save").click()
    expect(dialog).to_have_count(0)
    assert client.kv.range(key).kvs[0].value == b"\xfe\x01"

    client.kv.delete(key)
    tab.shows("This key does not exist")


def test_binary_and_text_messages_are_shown(tab: Tab, client: Client) -> None:
    """A payload is shown as text if it is text, and otherwise in hexadecimal."""
    client.topics.publish("raw", b"\xff\xfe\x00")
    client.topics.publish("raw", "Grüße")
    tab.open("topics", "raw")
    tab.shows("0xfffe00", "Grüße")


def test_documents_beyond_the_first_answer_are_shown(tab: Tab, client: Client) -> None:
    """The configuration page reads on when its range has more keys than one answer holds."""
    for start in range(0, JSON_KEYS_MAX, 100):
        names = [f"config/many/not a document {number}" for number in range(start, start + 100)]
        client.kv.txn(success=[ops.put(name, "") for name in names])
    client.kv.put("config/many/the-last", b"{}")
    tab.open("config", query="?namespace=many")
    tab.shows("the-last", "1 document")
    client.kv.delete(prefix="config/many/")
