"""``python -m tests.bench.dashboard``: how soon the main pages are usable in a large cluster.

The figures go into tests/bench/RESULTS.md.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import time

from playwright.sync_api import Browser

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running_cluster
from tests.bench.measure import machine_facts
from tests.bench.report import ROOT, replaced
from tests.dashboard import crowds
from tests.dashboard.browser import headless, tab_of
from tests.dashboard.steps import log_in

PAGE = ROOT / "tests/bench/RESULTS.md"
BEGIN = "<!-- dashboard: written by `python -m tests.bench.dashboard` -->"
END = "<!-- end of dashboard -->"
OBJECTS = 10_000
ELECTIONS = 100
LOADS = 5
SECONDS_MAX = 2.0
PASSWORD = "the password of root"
ROW = "main tbody tr"
PAGES = {
    "Overview": (
        "overview",
        [f"main a[href^='#/{it}/']" for it in ("services", "locks", "topics")],
    ),
    "Services": ("services", [ROW]),
    "One service with all instances": ("services/large", ["[data-instance]"]),
    "Locks": ("locks", [ROW]),
    "Locks, filtered": ("locks?filter=99-large", [ROW]),
    "Elections": ("elections", [ROW]),
    "Topics": ("topics", [ROW]),
    "Topics, sorted": ("topics?sort-topic=-last+message", [ROW]),
    "One group with all dead letters": ("consumers/failing", ["td[data-label='Last error']"]),
}
"""The path of each page, and what it shows once it is usable."""


def measure(browser: Browser, url: str) -> dict[str, list[float]]:
    """Load each page anew several times, and return the seconds until its rows were visible."""
    seconds: dict[str, list[float]] = {title: [] for title in PAGES}
    with tab_of(browser, url) as tab:
        tab.page.goto(url)
        log_in(tab, "root", PASSWORD)
        tab.is_live()
        for _ in range(LOADS):
            for title, (path, selectors) in PAGES.items():
                tab.page.goto("about:blank")
                began = time.monotonic()
                tab.page.goto(f"{url}/#/{path}")
                for selector in selectors:
                    tab.page.wait_for_function(
                        "(it) => document.querySelector(it)?.offsetHeight", arg=selector
                    )
                seconds[title].append(time.monotonic() - began)
    return seconds


def section(seconds: dict[str, list[float]], objects: int) -> str:
    """Return the part of the page."""
    machine = machine_facts(ROOT)
    rows = [
        f"| {title} | {statistics.median(each):.2f} s | {max(each):.2f} s |"
        for title, each in seconds.items()
    ]
    method = (
        f"The cluster has {objects:,} each of instances, held locks, topics and dead letters, and "
        f"{ELECTIONS} elections. Each page was loaded {LOADS} times in headless Chromium, and "
        f"timed until its rows were visible. Measured on {time.strftime('%Y-%m-%d')}, with three "
        f"members and the browser sharing {machine['cores']} cores of {machine['cpu']}."
    )
    header = ["| Page | Median | Slowest |", "| --- | --- | --- |"]
    return "\n".join([BEGIN, "", *header, *rows, "", method, "", END])


def main() -> int:
    """Measure, and rewrite the part of the page."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help=f"fail above {SECONDS_MAX} s")
    parser.add_argument("--print-only", action="store_true", help="leave the page unchanged")
    arguments = parser.parse_args()
    with running_cluster() as cluster:
        with Client(*cluster.urls, connect_timeout=60) as client:
            client.auth.init(PASSWORD)
        for crowd in (crowds.INSTANCES, crowds.LOCKS, crowds.TOPICS):
            crowds.gather(cluster.urls, PASSWORD, crowd, "large", OBJECTS)
        crowds.gather(cluster.urls, PASSWORD, crowds.ELECTIONS, "large", ELECTIONS)
        crowds.gather(cluster.urls, PASSWORD, crowds.dead_letters, "failing", OBJECTS)
        with headless() as browser:
            seconds = measure(browser, cluster.urls[0])
    part = section(seconds, OBJECTS)
    print(part)
    if not arguments.print_only:
        PAGE.write_text(replaced(PAGE.read_text(), part))
    return int(arguments.check and max(map(statistics.median, seconds.values())) > SECONDS_MAX)


if __name__ == "__main__":
    sys.exit(main())
