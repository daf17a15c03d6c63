"""One quick pass through the dashboard, wherever there is a browser."""

from __future__ import annotations

import gzip
import json
import re

import pytest
from playwright.sync_api import expect

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess
from tests.dashboard.browser import WEB, Tab, needed
from tests.dashboard.contents import HOSTILE, Contents, wait_in_line

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

OVERVIEW_BYTES_MAX = 120_000


def test_the_cluster_page_shows_the_members(tab: Tab, cluster: ClusterProcess) -> None:
    """The page shows the members with their roles and the verdict."""
    tab.open("cluster")
    tab.shows("3 of 3 members are reachable. The cluster can tolerate 1 failure.", "Raft log")
    for member in cluster.members:
        expect(tab.page.locator(f'.lanes [data-member="{member.name}"]')).to_have_attribute(
            "data-reached", "true"
        )
    expect(tab.page.locator('[data-role="leader"]')).to_have_attribute(
        "data-member", cluster.leader().name
    )
    expect(tab.page.locator(".state")).to_have_text(re.compile("Live"))


@pytest.mark.medium
def test_the_overview_counts_a_shared_lock_once(tab: Tab, client: Client) -> None:
    """The Overview counts locks as their page does, and it counts jobs and schedules."""
    with (
        client.locks.lock("manual", shared=True, owner="one"),
        Client(tab.url) as second,
        second.locks.lock("manual", shared=True, owner="other"),
    ):
        tab.open()
        expect(tab.fact("locks")).to_have_text(str(len(client.locks.list())))
        expect(tab.fact("schedules")).to_have_text(str(len(client.schedules.list())))
        tab.shows(re.compile(r"Finished jobs\s*1"))


def test_changes_show_without_a_reload(tab: Tab, client: Client) -> None:
    """A key, a lock and its queue show without loading the page again."""
    tab.open("keys")
    tab.lacks("greeting")
    written = client.kv.put("greeting", b"hello")
    tab.shows("greeting")
    expect(tab.fact("revision")).not_to_have_text("0")
    tab.go("locks", "nightly")
    tab.shows("deployer", "second", "Reason: release")
    tab.go("locks")
    with client.locks.all("brief", "shortly", owner="somebody") as locks:
        tab.shows("brief", "somebody", f"{locks.token}")
        tab.go("locks", "brief")
        tab.shows("Acquired together with shortly")
        wait_in_line(client, "brief", "next", "other")
        tab.shows("next", "together with other")
        tab.go("locks")
    expect(tab.content.get_by_role("row").filter(has_text="brief")).to_contain_text("Free")
    tab.go("overview")
    tab.shows("Recent events", "scheduler", re.compile(r"revision \d+"))
    assert written.revision > 0


@pytest.mark.medium
def test_a_past_revision_is_shown_read_only(tab: Tab, client: Client, contents: Contents) -> None:
    """At a past revision the page shows what the SDK reads there, and nothing can be changed."""
    with client.locks.lock("later", owner="x"):
        tab.open("locks", "nightly")
        expect(tab.page.get_by_role("button", name="Release…").first).to_be_visible()
        tab.open("locks", "nightly", query=f"?rev={contents.revision}")
        tab.shows("You are viewing the past", "Waiting since", "second")
        tab.lacks("Release…")
        tab.go("locks")
        tab.shows("nightly")
        tab.lacks("later")
        tab.page.get_by_role("button", name="Back to live").click()
        tab.shows("later")


@pytest.mark.medium
def test_hostile_names_are_only_text(tab: Tab) -> None:
    """Names with markup are shown as they are, and run nothing."""
    tab.open()
    for panel in ("overview", "locks", "services", "elections"):
        tab.go(panel)
        tab.shows(HOSTILE)
        assert tab.page.locator("main img").count() == 0


@pytest.mark.medium
def test_an_open_page_writes_nothing(tab: Tab, client: Client) -> None:
    """An open page creates no revision."""
    tab.open()
    before = client.kv.range("nothing").revision
    sample = tab.page.locator('[data-role="leader"]')
    for panel in ("locks", "keys", "services", "topics", "overview", "cluster"):
        tab.go(panel)
        expect(tab.content.locator("h1")).to_be_visible()
    expect(sample).to_be_visible()
    assert client.kv.range("nothing").revision == before


@pytest.mark.medium
def test_permits_are_released_by_force(tab: Tab, client: Client) -> None:
    """The page of semaphores shows holders and waiters, and revokes permits."""
    with client.locks.semaphore("licence", limit=3, owner="keeper"):
        stuck = client.locks.semaphore("licence", limit=3, permits=2, owner="sleeper").acquire()
        tab.open("semaphores", "licence")
        tab.shows("3 of 3", "keeper", "sleeper", "2 permits")
        sleeper = tab.content.locator(".holders > *", has_text="sleeper")
        sleeper.get_by_role("button", name="Release…").click()
        dialog = tab.page.get_by_role("dialog")
        expect(dialog).to_contain_text(re.compile(r"/\d+ \(sleeper\) will lose\s+2 permits"))
        dialog.get_by_label("Reason").fill("asleep")
        dialog.get_by_label("Type licence to confirm").fill("licence")
        dialog.get_by_role("button", name="Release permits").click()
        tab.shows("1 of 3", "keeper")
        assert stuck.lost.wait(10)
        assert "asleep" in stuck.reason_lost


@pytest.mark.medium
def test_a_participant_is_removed(tab: Tab, client: Client) -> None:
    """The page of groups shows participants by rank and the reserve, and removes one."""
    stuck = client.groups.join("crew", owner="sleeper", size=1)
    stuck.__enter__()
    tab.open("groups", "crew")
    tab.shows("1 of 1", "sleeper", "Rank 0")
    tab.content.get_by_role("button", name="Remove…").click()
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_contain_text(re.compile(r"/\d+ \(sleeper\) will lose rank\s+0"))
    dialog.get_by_label("Reason").fill("asleep")
    dialog.get_by_label("Type crew to confirm").fill("crew")
    dialog.get_by_role("button", name="Remove participant").click()
    tab.shows("This group has no participants")
    assert stuck.lost.wait(10)
    assert "asleep" in stuck.reason_lost


@pytest.mark.medium
def test_a_latch_is_reset(tab: Tab, client: Client) -> None:
    """The page of latches shows who has arrived and who is missing, and resets a latch."""
    client.groups.latch("caches", ["near", "far"]).arrive("near")
    tab.open("latches", "caches")
    tab.shows("Closed: 1 of 2 arrived", "near")
    expect(tab.content.get_by_role("row", name="far")).to_contain_text("missing")
    tab.content.get_by_role("button", name="Reset…").click()
    dialog = tab.page.get_by_role("dialog")
    dialog.get_by_label("Type caches to confirm").fill("caches")
    dialog.get_by_role("button", name="Reset latch").click()
    tab.shows("The latch “caches” does not exist")
    assert client.latches.get("caches").count == 0


@pytest.mark.medium
def test_a_document_is_shown_with_its_trial(tab: Tab, client: Client) -> None:
    """The configuration page shows the current document, the one on trial, and who changed it."""
    client.config.put("limits", {"max_items": 50})
    tab.open("config", "limits")
    tab.shows('"max_items": 50')
    expect(tab.content.get_by_text("Trial version", exact=True)).to_have_count(0)
    client.config.put("limits", {"max_items": 80}, share=10, instances=["web-3"], reason="a sale")
    tab.shows("Applies to 10% of instances, web-3", '"max_items": 80', ": a sale")
    tab.shows("by 127.0.0.1")
    client.config.promote("limits")
    expect(tab.content.get_by_text("Trial version", exact=True)).to_have_count(0)
    tab.shows('"max_items": 80', "promoted from 10 % and web-3")


@pytest.mark.medium
def test_a_lock_is_handed_over(tab: Tab, client: Client) -> None:
    """The page asks the holder to leave, and shows that it is asked."""
    with client.locks.lock("baton", owner="first") as lock:
        successor = wait_in_line(client, "baton", "second")
        tab.open("locks", "baton")
        tab.page.get_by_role("button", name="Hand over…").click()
        dialog = tab.page.get_by_role("dialog")
        expect(dialog).to_contain_text(
            re.compile(r"\(first\) will be asked to hand over to\s.*\(second\)")
        )
        dialog.get_by_label("Reason").fill("lunch")
        dialog.get_by_role("button", name="Request hand-over").click()
        tab.shows("Hand-over requested: lunch")
        assert lock.asked_to_leave.wait(10)
        lock.release()
        successor.join(10)


def test_a_lock_is_released_by_force(tab: Tab, client: Client) -> None:
    """The dialog says what will happen, requires a reason and the name, and releases the lock."""
    lock = client.locks.lock("stuck", owner="sleeper")
    lock.acquire()
    tab.open("locks", "stuck")
    tab.page.get_by_role("button", name="Release…").click()
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_contain_text(re.compile(r"/\d+ \(sleeper\) will lose the lock"))
    button = dialog.get_by_role("button", name="Release lock")
    expect(button).to_be_disabled()
    dialog.get_by_label("Reason").fill("it sleeps")
    expect(button).to_be_disabled()
    dialog.get_by_label("Type stuck to confirm").fill("stuck")
    button.click()
    tab.shows("This lock is not held")
    assert client.locks.get("stuck").holder is None


@pytest.mark.medium
def test_one_holder_of_a_shared_lock_is_released(tab: Tab, client: Client) -> None:
    """The page of locks shows all holders of a shared lock, and releases one of them by force."""
    with client.locks.lock("catalog", shared=True, owner="reader"):
        stuck = client.locks.lock("catalog", shared=True, owner="sleeper", timeout=20).acquire()
        tab.open("locks", "catalog")
        tab.shows("Shared holders", "reader", "sleeper")
        sleeper = tab.content.locator(".holders > *", has_text="sleeper")
        sleeper.get_by_role("button", name="Release…").click()
        dialog = tab.page.get_by_role("dialog")
        expect(dialog).to_contain_text("1 other holder will keep the lock")
        dialog.get_by_label("Reason").fill("asleep")
        dialog.get_by_label("Type catalog to confirm").fill("catalog")
        dialog.get_by_role("button", name="Release lock").click()
        assert stuck.lost.wait(10)
        assert "asleep" in stuck.reason_lost
        assert [holder.owner for holder in client.locks.get("catalog").holders] == ["reader"]


@pytest.mark.medium
def test_names_are_found_by_typing(tab: Tab, client: Client) -> None:
    """Ctrl K, part of a name and Enter open the match, even a lock that is free."""
    with client.locks.lock("night-watch", owner="guard"):
        pass
    tab.open()
    for text, title in {
        "rders-2": "orders",
        "night-w": "night-watch",
        "schedul": "Schedules",
        "ORDERS.CREATED": "orders.created",
        "fig/billing": "Keys",
    }.items():
        tab.page.keyboard.press("Control+k")
        tab.page.keyboard.type(text)
        tab.page.keyboard.press("Enter")
        expect(tab.content.locator("h1")).to_have_text(title)
    tab.page.keyboard.press("Control+k")
    tab.page.keyboard.type("nobody-is-called-that")
    expect(tab.page.get_by_role("dialog")).to_contain_text("No results for")


@pytest.mark.medium
def test_a_typed_address_leads_to_its_page(tab: Tab, client: Client) -> None:
    """Paths without a `#` open their page, names with slashes included; filters are kept."""
    with client.locks.lock("deploy/prod", owner="ci-7"):
        for path, texts in {
            "/locks": ("Locks", "deploy/prod"),
            "/locks/deploy/prod": ("ci-7", "Holder history"),
            "/services/orders?status=passing": ("orders-0",),
            "/keys/config/billing": ('"limit"',),
            "/nowhere": ("The page nowhere does not exist",),
        }.items():
            tab.page.goto(f"{tab.url}{path}")
            tab.is_live()
            tab.shows(*texts)


@pytest.mark.medium
def test_a_lock_shows_its_former_holders(tab: Tab, client: Client) -> None:
    """The history names who took it and for how long, and who was forced off and why."""
    with client.locks.lock("told", owner="ada"):
        pass
    client.locks.lock("told", owner="eve").acquire()
    client.locks.force_release("told", reason="it hangs")
    with client.locks.lock("told", owner="bob"):
        tab.open("locks", "told")
        tab.shows("bob", "Still active", "Released", re.compile(r"Revoked by .*: it hangs"))
    tab.shows("This lock is not held")


@pytest.mark.medium
def test_the_overview_is_small() -> None:
    """HTML, scripts and styles that the Overview loads are at most 120 kB, compressed."""
    manifest = WEB / "dist" / ".vite" / "manifest.json"
    if not manifest.is_file():
        needed("the dashboard is not built: make dashboard")
    chunks = json.loads(manifest.read_text(encoding="utf-8"))
    wanted, seen = ["index.html", "src/panels/overview/Page.svelte"], set()
    files = {"index.html"}
    while wanted:
        name = wanted.pop()
        if name in seen:
            continue
        seen.add(name)
        chunk = chunks[name]
        wanted += chunk.get("imports", [])
        files |= {chunk["file"], *chunk.get("css", [])}
    sizes = {file: len(gzip.compress((WEB / "dist" / file).read_bytes(), 6)) for file in files}
    assert 10_000 < sum(sizes.values()) <= OVERVIEW_BYTES_MAX, sizes
