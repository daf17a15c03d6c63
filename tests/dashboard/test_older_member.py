"""During an upgrade, a load balancer can connect the dashboard to a member of the last release."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.dashboard.browser import WEB, tab_of
from tests.releases.released import FORMATS, unpack

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(180)]


def test_a_drain_works_and_a_checked_edit_names_the_upgrade(
    browser: Browser, tmp_path: Path
) -> None:
    """The released server serves the current dashboard's files."""
    release = unpack(max(FORMATS), tmp_path / "release")
    (release.path / "dashboards").symlink_to(WEB.parent)
    server = CoordinatorProcess(tmp_path / "data")
    release.take(server)
    with server, Client(server.url) as client, tab_of(browser, server.url) as tab:
        client.services.register_permanent("api", instance="one", address="10.0.0.1")
        client.topics.create("orders", max_messages=5)
        dialog = tab.page.locator("dialog form")
        tab.open("services", "api")
        tab.content.get_by_role("button", name="Drain… one").click()
        dialog.get_by_role("button", name="Drain", exact=True).click()
        expect(tab.fact("outcome")).to_contain_text("one is draining")
        tab.go("topics", "orders")
        tab.content.get_by_role("button", name="Retention…").click()
        expect(tab.fact("excess")).to_contain_text("Finish the upgrade")
        dialog.get_by_label("Maximum number").fill("1")
        dialog.get_by_role("button", name="Change retention").click()
        expect(dialog.get_by_role("alert").filter(has_text="Finish the upgrade")).to_have_count(2)
        assert client.topics.get("orders").retention.max_messages == 5
