"""The first screen names a hung or slow disk, at whichever member the dashboard is opened."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.steps import SCREEN, first_screen, log_in
from tests.support.processes import START_SECONDS
from tests.support.slow_disk import LOG, SlowDisk

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

Disks = dict[CoordinatorProcess, SlowDisk]


@pytest.fixture
def disks(tmp_path: Path) -> Iterator[Disks]:
    """Run a cluster with authentication, and yield its disks, the leader's first."""
    cluster = ClusterProcess(tmp_path, 3, options=("--password-cost", "10"))
    disks = {member: SlowDisk(member) for member in cluster.members}
    try:
        cluster.start(START_SECONDS)
        members = [cluster.leader(), *cluster.followers()]
        with Client(members[-1].url) as client:
            for _ in range(30):  # Several slow syncs move the log off the event loop.
                client.kv.put("key", "value")
            client.auth.init("secret")
        with Client(members[-1].url, auth=Password("root", "secret")):
            pass  # The first login creates the key that signs tokens.
        yield {member: disks[member] for member in members}
    finally:
        cluster.kill()


def open_as_root(tab: Tab) -> None:
    tab.page.goto(tab.url)
    expect(tab.page.get_by_role("dialog", name="Log in")).to_be_visible(timeout=60_000)
    log_in(tab, "root", "secret")


def test_a_hung_disk_is_shown_with_its_observer(browser: Browser, disks: Disks) -> None:
    """The member with the hung disk does not claim that the quorum is lost."""
    leader, _, hung = disks
    disks[hung].hang(LOG)
    with tab_of(browser, leader.url, viewport=SCREEN) as tab:
        open_as_root(tab)
        first_screen(tab, "not_serving", str(hung.data_dir))
        expect(tab.fact("observer")).to_have_text(hung.name)
        expect(tab.page.locator(".state")).to_have_attribute("data-tone", "bad")
    with tab_of(browser, hung.url, viewport=SCREEN) as tab:
        open_as_root(tab)
        # The page may stay at that member, or move to another one.
        banner = tab.page.get_by_role("alert").filter(has_text=str(hung.data_dir))
        expect(banner).to_be_in_viewport(timeout=60_000)
        expect(tab.page.locator("a[href$='#lost-quorum']")).to_have_count(0)
        disks[hung].recover()
        expect(banner).to_have_count(0, timeout=40_000)


def test_slow_disks_everywhere_are_shown(browser: Browser, disks: Disks) -> None:
    """The dashboard can be opened while every commit takes seconds."""
    for disk in disks.values():
        disk.delay(2.5)
    with tab_of(browser, next(iter(disks)).url, viewport=SCREEN) as tab:
        open_as_root(tab)
        expect(tab.page.locator("[data-finding='slow_disk']")).to_have_count(3, timeout=60_000)
        observers = tab.page.locator("[data-finding='slow_disk'] [data-fact='observer']")
        assert set(observers.all_inner_texts()) == {member.name for member in disks}
