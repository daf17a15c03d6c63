"""Measures what a member that has very much pays for being looked at: by tabs and by Prometheus."""

from __future__ import annotations

import time
import urllib.request
from pathlib import Path
from statistics import median

import uvloop

from tests.bench.growth.calls import Sizes
from tests.bench.growth.subjects import instances, sessions, topics
from tests.bench.server import Server
from tests.dashboard.browser import WEB, headless, tab_of

CONTENTS = ((sessions, 50_000), (topics, 10_000), (instances, 100_000))
FACTOR_MAX = 10.0
"""What a page or Prometheus may cost, as a multiple of the median page."""
SETTLED_PERCENT = 1.0
"""Of a core: a member that uses no more than this above its idle load has settled."""
SCRAPE = "Prometheus"
SCRAPE_SECONDS = 15
"""How often Prometheus reads the metrics."""
SCRAPES = 40
SETTLE_SECONDS_MAX = 30.0
SECONDS = 8.0
"""For how long each page is looked at, once it has what it shows."""


async def _fill(port: int, part: int) -> None:
    for subject, size in CONTENTS:
        making: Sizes = subject(port, (size // part,))
        async for _ in making:
            pass


def _percent(server: Server, seconds: float) -> float:
    used, began = server.cpu_seconds(), time.monotonic()
    time.sleep(seconds)
    return 100 * (server.cpu_seconds() - used) / (time.monotonic() - began)


def scrape_percent(server: Server) -> float:
    """Give what reading the metrics regularly costs, in percent of a core."""

    def scrape() -> None:
        with urllib.request.urlopen(f"{server.url}/metrics") as answer:
            assert answer.read()

    scrape()  # It counts what there is.
    used = server.cpu_seconds()
    for _ in range(SCRAPES):
        scrape()
    return 100 * (server.cpu_seconds() - used) / SCRAPES / SCRAPE_SECONDS


def measure_pages(scratch: Path, part: int) -> tuple[dict[str, float], float]:
    """Give what each page and Prometheus cost beside an idle member, in percent of a core.

    The CPU time of the member comes second.
    """
    panels = sorted(folder.name for folder in (WEB / "src" / "panels").iterdir())
    costs: dict[str, float] = {}
    server = Server(scratch / "pages")
    try:
        server.start()
        uvloop.run(_fill(server.port, part))
        _settle(server, 1.0)
        costs[SCRAPE] = scrape_percent(server)
        print(f"Prometheus: {costs[SCRAPE]:.2f} % of a core", flush=True)
        idle = _percent(server, SECONDS)
        with headless() as browser, tab_of(browser, server.url) as tab:
            for panel in panels:
                tab.open(panel)
                _settle(server, idle + SETTLED_PERCENT)
                costs[panel] = max(0.0, _percent(server, SECONDS) - idle)
                print(f"page {panel}: {costs[panel]:.2f} % of a core", flush=True)
        seconds = server.cpu_seconds()
    finally:
        server.kill()
    return costs, seconds


def _settle(server: Server, percent: float) -> None:
    """Wait until the page has what it shows at first."""
    end = time.monotonic() + SETTLE_SECONDS_MAX
    while time.monotonic() < end and _percent(server, 1.0) > percent:
        pass


def page_table(costs: dict[str, float]) -> list[str]:
    """Give the costs as a table, the highest first."""
    sizes = ", ".join(f"{size:,} {subject.__name__}" for subject, size in CONTENTS)
    what = f"Open dashboard page, or {SCRAPE} scrape every {SCRAPE_SECONDS} s"
    lines = [f"| {what} ({sizes}) | Share of one core |", "| --- | --- |"]
    ordered = sorted(costs.items(), key=lambda item: -item[1])
    return lines + [f"| {panel} | {percent:.2f} % |" for panel, percent in ordered]


def page_complaints(costs: dict[str, float]) -> list[str]:
    """Name what costs too much."""
    limit = FACTOR_MAX * median(costs.values()) if costs else 0.0
    return [
        f"looking with {panel} costs {percent:.1f} % of a core, the limit is {limit:.1f} %"
        for panel, percent in costs.items()
        if percent > limit
    ]
