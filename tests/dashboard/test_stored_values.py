"""Every view of a value shows what is stored, and the editor changes only what the user typed."""

import json
import re

import pytest
from playwright.sync_api import expect

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

NUMBERS = "[1234567890123456789,0.12345678901234567890123,1E+400,1e-400,2.50e3,1.0,-0]"
DOCUMENT = f'{{"trial":{NUMBERS},"2":"}},\\":[","1":{{}},"1":[]}}'
"""JavaScript would change each number, reorder the fields and drop the repeated one."""


def expect_json(view, text):
    """Wait until a view shows exactly a text, apart from white space."""
    expect(view).to_have_text(re.compile(r"\s*".join(["^", *map(re.escape, text), "$"])))


def test_a_key_keeps_its_numbers_in_every_view(tab, client):
    """That includes a past revision, and a comparison of values that round to the same number."""
    changed = DOCUMENT.replace("6789,", "6788,")
    past = client.kv.put("exact", DOCUMENT).revision
    client.kv.put("exact", changed)
    tab.open("keys", "key", "exact")
    expect(tab.content.get_by_label("json")).to_be_checked()
    expect_json(tab.fact("value"), changed)
    tab.content.get_by_role("button", name="Compare").click()
    expect(tab.fact("diff").locator(".old")).to_contain_text("1234567890123456789")
    expect(tab.fact("diff").locator(".new")).to_contain_text("1234567890123456788")
    tab.open("keys", "key", "exact", query=f"?rev={past}")
    expect_json(tab.fact("value"), DOCUMENT)


@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_json_is_indented(tab, client, mark):
    value = {"a": [1, {"b": None}, [], {}], "Grüße": 'two  spaces, "quotes" and \\'}
    client.kv.put("indented", mark + json.dumps(value))
    tab.open("keys", "key", "indented")
    assert tab.fact("value").text_content() == json.dumps(value, indent=2, ensure_ascii=False)


def test_a_document_and_its_trial_keep_their_numbers(tab, client):
    client.kv.put("config/exact/ids", DOCUMENT)
    client.kv.put("config/exact/ids#change", f'{{"reason":"trial","trial":{DOCUMENT},"share":5}}')
    tab.open("config", "ids", query="?namespace=exact")
    for version in ("Current", "Trial"):
        expect_json(tab.content.get_by_label(f"{version} version of ids"), DOCUMENT)


def test_messages_leaders_and_jobs_keep_their_numbers(tab, client):
    client.topics.publish("exact", NUMBERS)
    client.topics.publish("exact", "two  spaces")
    client.jobs.once("exact", lambda: 2**63 - 1)
    tab.open("topics", "exact")
    tab.shows(NUMBERS, "spaces")
    assert "two  spaces" in tab.content.inner_text()
    tab.go("jobs", "exact")
    tab.shows(str(2**63 - 1))
    with client.elections.lead("exact", value=NUMBERS.encode()):
        tab.go("elections", "exact")
        tab.shows(NUMBERS)


def test_a_cut_is_marked_and_splits_no_character(tab, client):
    client.kv.put("long", "€" * 100_000)
    tab.open("keys", "key", "long")
    tab.shows("€…")
    with client.elections.lead("long", value=b"7" * 500):
        tab.go("elections", "long")
        tab.shows("7…")


@pytest.mark.parametrize(
    ("stored", "saved", "warnings"),
    [("\ufeffa\r\nb", "\ufeffa\r\nb\r\nc", 0), ("a\r\nb\n", "a\nb\n\nc", 1)],
)
def test_the_editor_keeps_line_endings_or_warns(tab, client, stored, saved, warnings):
    client.kv.put("lines", stored)
    tab.open("keys", "key", "lines")
    tab.content.get_by_role("button", name="Edit…").click()
    dialog = tab.page.get_by_role("dialog")
    field = dialog.get_by_label("Value")
    field.fill(field.input_value() + "\nc")
    expect(tab.fact("line-endings")).to_have_count(warnings)
    dialog.get_by_role("button", name="Save").click()
    expect(dialog).to_have_count(0)
    assert client.kv.get("lines").value == saved.encode()
