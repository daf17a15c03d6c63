"""Every page: accessible, on every screen size, with any names."""

from __future__ import annotations

import contextlib
import re
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier, Event, Thread

import httpx
import pytest
from playwright.sync_api import Browser, WebSocket, expect

from coordinator_sdk import NewMessage
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.contents import HOSTILE, Contents
from tests.dashboard.places import PANELS, PLACES

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

THEMES = ("light", "dark")


def settled(tab: Tab) -> None:
    """Wait until nothing on the page is still being read."""
    expect(tab.content.locator("h1")).to_be_visible()
    expect(tab.page.locator("[aria-busy='true']")).to_have_count(0)


@pytest.mark.parametrize("theme", THEMES)
def test_pages_are_accessible(
    browser: Browser, cluster: ClusterProcess, contents: Contents, theme: str
) -> None:
    """axe-core finds no violation on any page, in this theme."""
    found = {}
    with tab_of(browser, cluster.urls[0], color_scheme=theme, bypass_csp=True) as tab:
        tab.open()
        for place in PLACES:
            tab.go(*place)
            settled(tab)
            found["/".join(place)] = tab.violations()
        tab.open("locks", query=f"?rev={contents.revision}")
        settled(tab)
        found["the past"] = tab.violations()
        tab.open("locks", "nightly")
        tab.page.get_by_role("button", name="Release…").first.click()
        found["a dialog"] = tab.violations()
        tab.page.keyboard.press("Escape")
        tab.page.keyboard.press("Control+k")
        expect(tab.page.get_by_role("combobox", name="Command")).to_be_visible()
        found["the palette"] = tab.violations()
        tab.page.keyboard.press("Escape")
        tab.page.keyboard.press("?")
        expect(tab.page.get_by_role("dialog", name="Keyboard")).to_be_visible()
        found["the sheet of keys"] = tab.violations()
        tab.open("keys", "key", "config/billing")
        tab.content.get_by_role("button", name="Compare").first.click()
        expect(tab.fact("diff")).to_be_visible()
        found["a comparison"] = tab.violations()
        tab.content.get_by_role("button", name="Edit…").click()
        found["an edit"] = tab.violations()
        tab.page.keyboard.press("Escape")
        tab.page.set_viewport_size({"width": 360, "height": 780})
        tab.page.get_by_role("button", name="Menu").click()
        expect(tab.page.get_by_role("link", name="Locks")).to_be_visible()
        found["the menu of a phone"] = tab.violations()
    assert {place: faults for place, faults in found.items() if faults} == {}


CUT_OFF = """() => [...document.querySelectorAll("main *")].flatMap((element) => {
  const { overflowX, overflowY } = getComputedStyle(element);
  const text = element.textContent.trim().slice(0, 40);
  if (!text || element.closest(".visually-hidden, svg, .plot")) return [];
  const isCut = element.scrollWidth > element.clientWidth + 1 && /hidden|clip/.test(overflowX);
  if (isCut && !element.matches(".cut, .lines, .lines > *")) return [`cut: ${text}`];
  const isSpilt = element.scrollWidth > element.clientWidth + 1 && overflowX === "visible";
  if (isSpilt && element.parentElement.matches(".line, td")) return [`overlaps: ${text}`];
  const isLong = element.scrollHeight > element.clientHeight + 1 && /auto|scroll/.test(overflowY);
  const says = element.parentElement.querySelector(".below") || element.matches("pre, [tabindex]");
  return isLong && !says ? [`scrolls and does not say so: ${text}`] : [];
})"""
"""Finds text without room that can't be read whole, and lists that scroll without a word."""


@pytest.mark.parametrize("width", [390, 768, 1100, 1600])
def test_pages_fit_the_screen(
    browser: Browser, cluster: ClusterProcess, contents: Contents, client: Client, width: int
) -> None:
    """Nothing overflows sideways, not even a long name without spaces."""
    name = "n" * 120
    options = {"viewport": {"width": width, "height": 800}}
    with (
        client.locks.lock(name, owner=name),
        client.services.register(name, zone=name, tags=["t" * 60]),
        tab_of(browser, cluster.urls[0], **options) as tab,
    ):
        client.kv.put(name, name.encode())
        client.topics.publish("x" * 100, b"1")
        wide = {}
        tab.open()
        for place in (*PLACES, ("services", name), ("keys", "key", name), ("topics", "x" * 100)):
            tab.go(*place)
            settled(tab)
            shown = tab.page.evaluate("document.documentElement.scrollWidth")
            cut = tab.page.evaluate(CUT_OFF)
            if shown > width or cut:
                wide["/".join(place)] = shown, cut
        assert wide == {}


def test_a_topic_page_shows_stored_then_live_messages(tab: Tab, client: Client) -> None:
    """The page of a topic shows its newest messages, then new arrivals, each once."""
    for number in range(3):
        client.topics.publish("tailed", f"early-{number}".encode())
    tab.open("topics", "tailed")
    tail = tab.fact("tail").get_by_role("listitem")
    expect(tail).to_have_count(3)
    client.topics.publish("tailed", b"late")
    expect(tail).to_have_count(4)
    expect(tail.first).to_contain_text("late")
    expect(tail.last).to_contain_text("early-0")


def test_a_consumer_group_shows_its_backlog(tab: Tab, client: Client) -> None:
    """A consumer group's page shows how many messages no consumer has taken yet."""
    client.topics.publish("behind.0", b"x")
    with client.topics.consume("behind.*", group="slow") as consumer:
        next(iter(consumer)).reject("no")
    for number in range(2):
        client.topics.publish(f"behind.{number}", b"x")
    tab.open("consumers", "slow")
    expect(tab.fact("ahead")).to_have_text("2")
    expect(tab.fact("dead")).to_have_text("1")


def test_a_consumer_group_is_operated_from_its_page(tab: Tab, client: Client) -> None:
    """The page replays all dead letters at once, changes the group, and deletes it by its name."""
    for number in range(2):
        client.topics.publish("operated", str(number))
    with client.topics.consume("operated", group="operated", hold=True) as consumer:
        for _ in range(2):
            next(iter(consumer)).reject("no")
    tab.open()
    expect(tab.fact("consumers")).to_have_text(str(len(client.consumers.list())))
    tab.open("consumers", "operated")
    tab.content.get_by_role("button", name="Replay all").click()
    expect(tab.fact("waiting")).to_have_text("2")
    tab.content.get_by_role("button", name="Settings…").click()
    dialog = tab.page.get_by_role("dialog", name="Settings for operated")
    dialog.get_by_label("Maximum attempts per message").fill("2")
    dialog.get_by_role("checkbox").uncheck()
    dialog.get_by_role("button", name="Save settings").click()
    expect(dialog).to_have_count(0)
    group = client.consumers.get("operated")
    assert (group.tries, group.hold, group.ack_within_ms) == (2, False, 30_000)
    tab.content.get_by_role("button", name="Delete…").click()
    dialog = tab.page.get_by_role("dialog", name="Delete operated?")
    dialog.get_by_role("textbox").fill("operated")
    dialog.get_by_role("button", name="Delete consumer group").click()
    expect(dialog).to_have_count(0)
    assert "operated" not in [one.name for one in client.consumers.list()]


def test_a_topic_shows_what_a_quota_has_deleted(tab: Tab) -> None:
    with Client(tab.url, namespace="tight") as client:
        client.quotas.set(max_bytes=200_000)
        for _ in range(30):
            client.topics.publish("logs", bytes(10_000))
        tab.open("topics", "logs", query="?namespace=tight")
        expect(tab.fact("history")).to_contain_text(re.compile(r"deleted \d+ messages"))
        client.topics.delete("logs")
        client.quotas.remove()


def test_a_topic_shows_its_retention_rule(tab: Tab, client: Client) -> None:
    """Editing another limit than the age leaves the idle deletion in force."""
    client.topics.set_rule("ruled.>", max_messages=5, max_idle=7200)
    client.topics.publish("ruled.1", b"x")
    tab.open("topics", "ruled.1")
    expect(tab.fact("rule")).to_contain_text("ruled.>")
    tab.content.get_by_role("button", name="Retention…").click()
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_label("Maximum number of messages").fill("7")
    dialog.get_by_role("button", name="Change retention").click()
    expect(tab.fact("topic")).to_contain_text("7 messages")
    expect(tab.fact("rule")).to_contain_text("2 h")
    client.topics.delete_rule("ruled.>")
    expect(tab.fact("rule")).to_have_count(0)
    client.topics.delete("ruled.1")


def test_a_planned_message_can_be_cancelled(tab: Tab, client: Client) -> None:
    """A topic's page lists its planned messages, the next first, and asks before it cancels one."""
    client.topics.publish("reminders", b"sent")
    tab.open("topics", "reminders")
    expect(tab.fact("tail").get_by_role("listitem")).to_have_count(1)
    planned = tab.fact("planned").locator("tbody tr")
    expect(planned).to_have_count(0)
    client.topics.publish("reminders", b"second", id="a", delay=7200)
    client.topics.publish("reminders", b"first" + b"!" * 2000, id="b", delay=3600)
    expect(planned).to_have_count(2)
    expect(planned.first).to_contain_text(re.compile(r"in (1 h|59 m).*first!+….*2\.0 KiB.*b"))
    planned.first.get_by_role("button", name="Cancel…").click()
    dialog = tab.page.get_by_role("dialog", name="Cancel message b?")
    expect(dialog.get_by_role("button", name="Cancel message")).to_be_disabled()
    dialog.get_by_role("textbox").fill("b")
    dialog.get_by_role("button", name="Cancel message").click()
    expect(dialog).to_have_count(0)
    expect(planned).to_have_count(1)
    assert [message.id for message in client.topics.planned("reminders")] == ["a"]
    client.topics.cancel("reminders", "a")
    expect(tab.fact("planned")).to_have_count(0)
    tab.content.get_by_label("Message", exact=True).fill("third")
    tab.content.get_by_label("Delay until").fill("2090-01-31T12:00:00")
    tab.content.get_by_role("button", name="Publish to reminders").click()
    expect(planned).to_contain_text("third")
    client.topics.cancel("reminders", client.topics.planned("reminders")[0].id)


def test_planned_messages_are_paginated(tab: Tab, client: Client) -> None:
    """Planned messages that exceed one page are listed by id, page after page."""
    drafts = [NewMessage("planned", b"x", id=f"m{number:03}", delay=3600) for number in range(501)]
    for start in range(0, len(drafts), 250):
        client.topics.publish_many(drafts[start : start + 250])
    tab.open("topics", "planned")
    planned = tab.fact("planned").locator("tbody tr")
    expect(planned.first).to_contain_text("m000")
    expect(tab.fact("partial")).to_contain_text("Sorting applies only to the 500 loaded rows")
    tab.content.get_by_role("button", name="Next").click()
    expect(planned).to_have_count(1)
    expect(planned).to_contain_text("m500")
    expect(tab.content.get_by_role("button", name="Next")).to_be_disabled()
    tab.content.get_by_role("button", name="Previous").click()
    expect(planned.first).to_contain_text("m000")


def test_a_change_shows_before_the_next_poll(tab: Tab, client: Client) -> None:
    """Data that is polled every second is re-read at once when one of its records changes."""
    client.topics.publish("counted", b"1")
    connections: list[WebSocket] = []
    tab.page.on("websocket", lambda opened: connections.append(opened))
    clock = tab.page.clock
    clock.install()
    tab.open("topics")
    row = tab.content.get_by_role("row", name="counted")
    expect(row).to_contain_text("1 – 1")
    clock.pause_at(tab.page.evaluate("Date.now() + 3000"))
    client.topics.publish("counted", b"2")
    while "1 – 2" not in row.inner_text():
        clock.run_for(250)
        # What the page asked for then is answered in real time.
        tab.page.evaluate("fetch('/livez').then((answer) => answer.text())")
    with connections[-1].expect_event("framereceived", lambda frame: '"events"' in str(frame)):
        client.topics.create("sudden")
    clock.run_for(500)
    tab.shows("sudden")


HIDE = """(isHidden) => {
  Object.defineProperty(document, "hidden", { get: () => isHidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


def test_a_background_tab_sends_no_reads(tab: Tab, client: Client) -> None:
    """A hidden tab does not reload its page, even periodically, until it is visible again."""
    sent: list[str] = []
    tab.page.on("websocket", lambda opened: opened.on("framesent", lambda f: sent.append(str(f))))
    tab.page.clock.install()
    with tab.page.expect_websocket() as connection:
        tab.open("topics")
    settled(tab)
    tab.page.evaluate(HIDE, True)
    client.topics.publish("unseen", b"1")
    tab.page.clock.run_for(2_000)
    asked_before = len([frame for frame in sent if "topics.list" in frame])
    assert asked_before
    for _ in range(5):
        # Each step sends a ping. Without its answer the page would reconnect, and read anew.
        with connection.value.expect_event("framereceived"):
            tab.page.clock.run_for(2_000)
    tab.lacks("unseen")
    assert len([frame for frame in sent if "topics.list" in frame]) == asked_before
    tab.page.evaluate(HIDE, False)
    tab.shows("unseen")


def test_the_subscribers_of_another_member_are_one_click_away(
    tab: Tab, cluster: ClusterProcess
) -> None:
    tab.open("topics", query="?namespace=shop")
    links = tab.fact("only-this-member").get_by_role("link")
    expect(links).to_have_text([member.name for member in cluster.members[1:]])
    links.last.click()
    expect(tab.page).to_have_url(f"{cluster.urls[2]}/?namespace=shop#/topics")
    expect(tab.fact("member")).to_have_text(cluster.members[2].name)


def test_a_long_list_is_loaded_completely(browser: Browser, cluster: ClusterProcess) -> None:
    """A list that spans several pages of answers can be loaded, and its last item is found."""
    topics = [f"t{number:04}" for number in range(1100)]
    with Client(*cluster.urls, namespace="long") as client, ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda topic: client.topics.publish(topic, b"x"), topics))
    with tab_of(browser, cluster.urls[0]) as tab:
        tab.open("topics", query="?namespace=long")
        tab.content.get_by_role("button", name="Load all").click()
        tab.shows("1,100 topics")
        tab.page.get_by_role("searchbox").fill(topics[-1])
        tab.shows(topics[-1])


def test_hostile_names_are_only_text_everywhere(tab: Tab, client: Client) -> None:
    """Names with markup make no element and run nothing, on any page."""
    client.kv.put(HOSTILE, HOSTILE.encode())
    tab.open()
    for place in (
        *PLACES,
        ("services", HOSTILE),
        ("keys", "key", HOSTILE),
        ("topics", HOSTILE),
        ("schedules", HOSTILE),
        ("access", "user", HOSTILE),
    ):
        tab.go(*place)
        settled(tab)
        assert tab.page.locator("main img, main script, main b").count() == 0
    tab.open("services", HOSTILE)
    tab.shows(HOSTILE)
    tab.complaints.clear()


def test_keyboard_shortcuts_reach_every_page(tab: Tab) -> None:
    """`g` and a letter open each page; the palette opens it by name; `?` explains both."""
    tab.open()
    letters = {}
    tab.page.keyboard.press("?")
    sheet = tab.page.get_by_role("dialog", name="Keyboard")
    for row in sheet.locator("dl div").all():
        keys = [key.inner_text() for key in row.locator("kbd").all()]
        if keys[0] == "g":
            letters[row.locator("dd").inner_text()] = keys[1]
    assert len(letters) == len(PANELS)
    tab.page.keyboard.press("Escape")
    for title, letter in letters.items():
        tab.page.keyboard.press("g")
        tab.page.keyboard.press(letter)
        current = tab.page.locator("nav [aria-current='page']")
        expect(current).to_have_text(title)
    tab.page.keyboard.press("Control+k")
    tab.page.keyboard.type("lock")
    tab.page.keyboard.press("Enter")
    expect(tab.content.locator("h1")).to_have_text("Locks")


def test_every_page_has_an_empty_state(browser: Browser, cluster: ClusterProcess) -> None:
    """In an empty namespace every page says what is missing, and how to create one."""
    with tab_of(browser, cluster.urls[0]) as tab:
        tab.open(query="?namespace=nobody-is-here")
        for panel, words in {
            "services": "No services are registered",
            "locks": "No locks are held",
            "semaphores": "No semaphores are in use",
            "elections": "No elections have a leader",
            "jobs": "No jobs have run",
            "groups": "No groups have participants",
            "latches": "There are no latches",
            "limits": "No rate limits are in use",
            "topics": "There are no topics",
            "config": "There are no configuration documents",
            "consumers": "There are no consumer groups",
        }.items():
            tab.go(panel)
            tab.shows(words, re.compile(r"coordctl |client\."))


def test_an_empty_list_names_its_namespace(browser: Browser, cluster: ClusterProcess) -> None:
    """Otherwise, the whole cluster would appear to be empty."""
    namespace = "nobody-is-here"
    with tab_of(browser, cluster.urls[0]) as tab:
        tab.open(query=f"?namespace={namespace}")
        tab.shows("No locks", "No elections", "No topics")
        expect(tab.content.locator(".cards p", has_text=namespace)).to_have_count(1)
        for panel in ("services", "locks", "elections", "topics", "schedules", "config", "waits"):
            tab.go(panel)
            expect(tab.content.locator(".empty p").first).to_contain_text(namespace)


def test_truncated_text_can_be_read_in_full(tab: Tab, client: Client) -> None:
    """An instance's reason is shown in full above the list; truncated text is shown on a click."""
    reason = "the database does not answer: " + "connection timed out, " * 8
    with client.services.register("ailing", instance="ailing-1") as instance:
        instance.set_status("critical", reason.strip())
        tab.open("services", "ailing")
        expect(tab.fact("reasons")).to_contain_text(reason.strip())
        tab.content.locator(".lines .dim", has_text="the database").first.click()
        expect(tab.page.locator("p.shown")).to_contain_text(reason.strip())


def test_wait_chains_are_shown_as_graph_and_text(tab: Tab, client: Client) -> None:
    """The page shows holders, their waiters, and a cycle that only a deadline will end."""
    ready, done = Barrier(2), Event()

    def take(first: str, second: str, owner: str) -> None:
        with contextlib.suppress(CoordinatorError), Client(tab.url) as own:
            with own.locks.lock(first, owner=owner):
                ready.wait()
                with contextlib.suppress(CoordinatorError):
                    own.locks.lock(second, owner=owner, timeout=600).acquire()
                done.wait()

    pairs = (("stock", "cash", "web-1"), ("cash", "stock", "web-2"))
    threads = [Thread(target=take, args=pair, daemon=True) for pair in pairs]
    for thread in threads:
        thread.start()
    tab.open("waits")
    expect(tab.fact("circle")).to_contain_text(
        re.compile(r"Deadlock: .+ \(web-.\), .+ \(web-.\) are waiting")
    )
    expect(tab.content.locator(".node.circle")).to_have_count(2)
    for waiter, blocker in (("web-2", "web-1"), ("second", "deployer")):
        row = tab.content.get_by_role("row").filter(has=tab.page.locator(".note", has_text=waiter))
        expect(row.locator("[data-label='Blocked by']")).to_have_text(
            re.compile(rf"^[^,]+ \({blocker}\)\s*$")
        )
    done.set()
    client.locks.force_release("stock", reason="a circle")
    expect(tab.fact("circle")).to_have_count(0)
    for thread in threads:
        thread.join(10)


def test_a_message_is_found_by_sequence_time_and_header(tab: Tab, client: Client) -> None:
    """Messages are listed from a sequence, also given in a link, from a time, and by header."""
    for number in range(30):
        client.topics.publish("long", f"m{number}".encode(), headers={"shard": str(number % 7)})
    tab.open("topics", "long", filters="?from=10")
    expect(tab.fact("rate")).to_have_text("0/s")
    first = tab.fact("earlier").get_by_role("listitem").first
    expect(first).to_contain_text("m9")
    tab.page.get_by_label("or time").fill("2001-01-01T00:00:00")
    expect(first).to_contain_text("m0")
    assert "from=1" in tab.page.url
    header = tab.page.get_by_label("with header")
    header.fill("shard=5")
    header.press("Enter")
    expect(tab.fact("earlier").get_by_role("listitem")).to_have_count(4)
    expect(first).to_contain_text("m5")


def test_namespaces_show_usage_against_quotas(tab: Tab, client: Client) -> None:
    """The page names limits, kinds and roles, marks what is full, and follows a removal."""
    client.namespaces.add("shop", max_objects=10)
    for number in range(9):
        client.kv.put(f"shop/cache/{number}", "1")
    client.quotas.set(prefix="shop/cache/", max_objects=9)
    tab.open("namespaces")
    cache = tab.content.get_by_role("row", name="shop/cache/")
    expect(cache).to_contain_text("Full: writes are rejected")
    tab.content.get_by_role("link", name="shop", exact=True).click()
    tab.shows("shop-app", "9 of 10 objects", "Nearly full")
    expect(tab.content.get_by_role("row", name="keys")).to_contain_text("9")
    tab.go("namespaces")
    tab.shows("shop")
    client.namespaces.remove("shop")
    tab.lacks("shop")


def test_a_group_lists_idle_consumers_of_all_members(
    tab: Tab, client: Client, cluster: ClusterProcess
) -> None:
    """They hold no message, and leave the list when they disconnect."""
    rows = tab.content.get_by_role("table", name="Connected consumers").locator("tbody tr")
    follow = "v1/consumers/idle/follow?process=till"
    with client.topics.consume("idle", group="idle"):
        with httpx.stream("GET", f"{cluster.urls[2]}/{follow}", trust_env=False, timeout=30):
            tab.open("consumers", "idle")
            expect(rows).to_have_count(2)
            expect(rows.filter(has_text="till")).to_have_count(1)
            tab.lacks("More consumers", "unnamed")
        tab.page.reload()
        expect(rows).to_have_count(1)
