"""What the dashboard says where another system keeps the log."""

from __future__ import annotations

import signal
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk.testing import running
from tests.dashboard.browser import tab_of
from tests.engines.postgres.servers import open_folder, programs
from tools.postgres import LocalPostgres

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


@pytest.fixture
def postgres() -> Iterator[LocalPostgres]:
    with open_folder() as folder:
        server = LocalPostgres(folder, programs()[-1])
        server.make()
        server.start()
        try:
            yield server
        finally:
            server.stop(signal.SIGQUIT)


@pytest.mark.slow
def test_the_cluster_page_works_on_postgresql(browser: Browser, postgres: LocalPostgres) -> None:
    """It lists the replicas, offers only the actions that apply, and follows a failover."""
    options = ["--engine", "postgres", "--postgres-url", postgres.url]
    with (
        running(options=[*options, "--name", "first"]) as first,
        running(options=[*options, "--name", "second"]),
        tab_of(browser, first.url) as tab,
    ):
        tab.open("cluster")
        tab.shows("2 replicas on PostgreSQL")
        tab.lacks("quorum", "leader", "voter")
        expect(tab.content.get_by_role("button", name="…")).to_have_text(["Compact…"])
        tab.is_complete()
        first.kill()
        expect(tab.content.locator("tr[data-member='second']")).to_contain_text("active")
        with tab.page.expect_download() as download:
            tab.content.get_by_role("link", name="Download a snapshot").click()
        assert download.value.path().read_bytes().startswith(b"SQLite")
