"""What the Cluster page shows of the cluster's automatic backups."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk.testing import CoordinatorProcess
from tests.dashboard.browser import tab_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


def test_the_newest_backup_is_shown(browser: Browser, tmp_path: Path) -> None:
    """The page shows the age of the newest backup, and why the last attempt failed."""
    folder = tmp_path / "backups"
    options = ["--backup-dir", str(folder), "--backup-interval", "1s"]
    with CoordinatorProcess(tmp_path / "data", options=options) as member:
        with tab_of(browser, member.url) as tab:
            tab.open("cluster")
            summary = tab.fact("scheduled-backup")
            expect(summary).to_contain_text("Latest scheduled backup", timeout=30_000)
            folder.rename(tmp_path / "elsewhere")
            folder.touch()
            expect(summary).to_contain_text(f"The last attempt failed: {folder}", timeout=30_000)
