"""The manual: what `make docs` builds, and members serve."""

from __future__ import annotations

import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import urllib.parse
from collections import ChainMap
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path

import pytest
from playwright.sync_api import expect

from coordinator_sdk import sync
from coordinator_sdk.testing import running
from tests.dashboard.browser import headless, tab_of
from tests.support.waiting import block_until
from tools.manual.navigation import listed_pages, navigation
from tools.manual.pages import ROOT, SITE, write_pages
from tools.manual.sdk_pages import public_names, write_sdk

DETAILED = ("services", "locks", "topics")
"""The pages of the main features; that of locks also covers elections."""
COPIED = ("__init__.py", "manual/__init__.py", "manual/background.py", "manual/pages.py")
"""What `make run` starts beside a member."""


def places(entries: object) -> Iterator[str]:
    """Give every page of a navigation."""
    if isinstance(entries, str):
        yield entries
    elif isinstance(entries, list):
        for entry in entries:
            yield from places(entry)
    elif isinstance(entries, dict):
        yield from places(list(entries.values()))


@pytest.mark.medium
def test_every_page_is_in_the_navigation_once(tmp_path: Path) -> None:
    """Each page appears in the navigation once, and an index lists every guide."""
    pages = write_pages(tmp_path)
    assert "# Locks" in (tmp_path / "docs/building/locks.md").read_text(encoding="utf-8")
    entries = navigation(pages, {})
    assert sorted(places(entries)) == sorted(map(str, pages))
    guides = {page for page in pages if page.parts[0] == "docs" and page.parent.name != "adr"}
    assert guides.difference(*listed_pages().values()) == set()


def test_the_navigation_keeps_the_groups_of_the_contents() -> None:
    """A group includes its continuation lines, and the generated pages that have its title."""
    sections = ChainMap(*navigation([], {"Server": [Path("generated.md")]}))
    _, *lists = sections["Reference"]
    groups = ChainMap(*lists, *sections["Build"])
    core = ("services", "locks", "elections", "topics")
    guide = ["docs/getting-started.md", "docs/concepts.md", *(f"docs/guide/{n}.md" for n in core)]
    assert list(places(sections["Guide"])) == guide
    assert {f"docs/building/{name}.md" for name in DETAILED} <= set(groups["Features"])
    assert "docs/reference/sdk.md" in groups["Python SDK"]
    assert {"docs/reference/settings.md", "generated.md"} <= set(groups["Server"])
    assert "sdk/typescript/README.md" in groups["Interfaces"]


@pytest.mark.medium
def test_the_site_assumes_no_checkout_and_no_address(tmp_path: Path) -> None:
    """The home page does not ask for `make`, and links to the SDK reference stay on the member."""
    write_pages(tmp_path)
    home = (tmp_path / "index.md").read_text(encoding="utf-8")
    assert not re.search(r"make (run|test)|\.venv", home)
    assert "](docs/reference/sdk.md)" in home
    for name in DETAILED:
        page = (tmp_path / f"docs/building/{name}.md").read_text(encoding="utf-8")
        assert f"](../reference/sdk.md#{name})" in page


@pytest.mark.slow
def test_every_public_name_is_on_a_page(tmp_path: Path) -> None:
    """Each public name of the SDK is on a page, as is each class of the synchronous client."""
    groups = write_sdk(tmp_path)
    text = "\n".join(
        (tmp_path / page).read_text(encoding="utf-8") for group in groups.values() for page in group
    )
    entries = re.findall(r"^::: (\S+)$", text, re.MULTILINE)
    assert {path for path, _ in public_names().values()} <= set(entries)
    assert {"coordinator_sdk.locks.Lock", "coordinator_sdk.sync.Locks"} <= set(entries)
    assert {f"coordinator_sdk.sync.{name}" for name in sync.__all__} <= set(entries)


@pytest.mark.medium
def test_the_manual_is_built_by_one_process_at_a_time(tmp_path: Path) -> None:
    """`make run` has the manual built by one process at a time, whose output is kept."""
    folder, log = tmp_path / "tools/manual", tmp_path / ".venv/.manual.log"
    folder.mkdir(parents=True)
    log.parent.mkdir()
    for name in COPIED:
        shutil.copy(ROOT / "tools" / name, tmp_path / "tools" / name)
    (folder / "__main__.py").write_text("print('built')")
    command = [sys.executable, "-m", "tools.manual.background"]
    with log.open("w") as first:
        fcntl.flock(first, fcntl.LOCK_EX)
        subprocess.run(command, cwd=tmp_path, check=True)
        assert log.read_text() == ""
    subprocess.run(command, cwd=tmp_path, check=True)
    assert log.read_text() == "built\n"


@pytest.mark.medium
def test_the_manual_and_the_tests_install_packages_in_turn(tmp_path: Path) -> None:
    """`make test` in a second terminal and the manual's packages take turns in the one `.venv`."""
    folder, log = tmp_path / "tools/manual", tmp_path / ".venv/.manual.log"
    folder.mkdir(parents=True)
    log.parent.mkdir()
    for name in ("with_folder_lock.py", *COPIED):
        shutil.copy(ROOT / "tools" / name, tmp_path / "tools" / name)
    other = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(other, fcntl.LOCK_EX)
    command = [
        sys.executable,
        "-S",
        "-m",
        "tools.manual.background",
    ]  # -S: its generator isn't there
    with subprocess.Popen(command, cwd=tmp_path, start_new_session=True) as beside:
        try:
            block_until(
                "it waits", lambda: log.exists() and "waiting for another" in log.read_text()
            )
        finally:
            os.killpg(beside.pid, signal.SIGKILL)
            os.close(other)


class _Page(HTMLParser):
    """Collects the links and the anchors of a page."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.links: set[str] = set()
        self.anchors: set[str] = {""}
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        values = dict(attrs)
        self.anchors |= {values.get("id") or "", values.get("name") or ""}
        self.links |= {values.get("href") or "", values.get("src") or ""}


@pytest.fixture(scope="module")
def site() -> Path:
    """The manual, built anew."""
    built = subprocess.run(
        [sys.executable, "-m", "tools.manual"], capture_output=True, text=True, check=False
    )
    assert built.returncode == 0, built.stdout + built.stderr
    assert "Warning" not in built.stdout + built.stderr
    return SITE


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_every_link_resolves(site: Path) -> None:
    """Every link of the built pages has its file and its anchor, and none loads foreign files."""
    pages = {
        path: _Page(path.read_text(encoding="utf-8"))
        for path in site.rglob("*.html")
        if path.name != "404.html"
    }
    assert len(pages) > 100
    broken = []
    for path, page in pages.items():
        for link in page.links:
            address, _, anchor = urllib.parse.unquote(link).partition("#")
            if re.match(r"[a-z]+:", address):
                continue
            target = (path.parent / address).resolve() if address else path
            target = target / "index.html" if target.is_dir() else target
            known = pages[target].anchors if target in pages else {anchor}
            if not target.exists() or anchor not in known:
                broken.append(f"{path.relative_to(site)}: {link}")
    assert broken == []


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(600)
def test_a_member_serves_the_manual_with_search(site: Path) -> None:
    """On a member, without the internet, a search for "lock" leads to what a lock is."""
    index = json.loads((site / "search.json").read_text(encoding="utf-8"))
    assert index
    with running() as member, headless() as browser, tab_of(browser, member.url) as tab:
        tab.page.set_default_timeout(60_000)
        tab.page.goto(f"{member.url}/manual")
        expect(tab.page).to_have_title("Manual - Coordinator")
        tab.page.get_by_role("button", name="Search").first.click()
        tab.page.locator("input:focus").fill("lock")  # The field gets the focus after a moment.
        expect(tab.page.get_by_text(re.compile(r"\d+ results"))).to_be_visible(timeout=60_000)
        tab.page.keyboard.press("Enter")
        expect(tab.page.locator("h1").first).to_contain_text("Locks", timeout=60_000)
