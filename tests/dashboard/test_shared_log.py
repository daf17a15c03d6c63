"""What the dashboard says where another system keeps the log."""

from __future__ import annotations

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk.testing import running
from tests.dashboard.browser import tab_of

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]


@pytest.mark.medium
def test_the_overview_names_the_system_that_keeps_the_log(browser: Browser) -> None:
    """There is neither a leader nor a quorum, and nothing shows one."""
    with running() as etcd:
        options = ["--engine", "etcd", "--etcd-endpoints", etcd.url]
        with running(options=options) as replica, tab_of(browser, replica.url) as tab:
            tab.open()
            tab.shows("The log is stored in etcd")
            tab.lacks("quorum")
            tab.go("cluster")
            tab.shows("Shared log in etcd", "active")
            tab.lacks("quorum", "leader")
            figures = tab.page.locator("header dl")
            expect(figures).to_contain_text("active")
            expect(figures).not_to_contain_text("leader")
