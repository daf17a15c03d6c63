"""A real Prometheus with the shipped rules, and the causes that justify its alerts."""

from __future__ import annotations

import contextlib
import json
import math
import subprocess
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from coordinator_sdk.testing import free_port
from tests.deploy.monitoring import SPEED, WINDOW_SECONDS, Prometheus, hasty
from tests.drill.production.machines import Site
from tests.shape.source import ROOT

DOWN = "CoordinatorMemberDown"
EXPIRES = "CoordinatorCertificateExpires"
ELECTIONS = "CoordinatorLeaderChanges"
LOOKS_BACK_SECONDS = {ELECTIONS: 900, **dict.fromkeys(SPEED, 300)}
CLEARS_SECONDS = 20
PATIENCE_SECONDS = 150


@dataclass
class Cause:
    """A period in which an alert may fire: for some hosts, or for any if there are none."""

    alert: str
    hosts: Collection[str]
    start: float
    end: float = math.inf


def without_cause(history: list[dict[str, Any]], causes: list[Cause]) -> list[str]:
    """Describe the series of firing alerts that have a sample outside all of their causes."""
    problems = []
    for series in history:
        alert = series["metric"]["alertname"]
        host = series["metric"].get("instance", "").partition(":")[0]
        own = [c for c in causes if c.alert == alert and (not c.hosts or host in c.hosts)]
        stray = [at for at, _ in series["values"] if not any(c.start <= at <= c.end for c in own)]
        if stray:
            moment = time.strftime("%H:%M:%S", time.gmtime(stray[0]))
            problems.append(f"an alert fired without cause at {moment}: {series['metric']}")
    return problems


class Alerts:
    """Scrapes the members. With ``is_short``, rules wait for seconds instead of minutes."""

    def __init__(self, site: Site, program: Path, *, is_short: bool) -> None:
        self._site, self._is_short = site, is_short
        self._folder = folder = site.folder / "prometheus"
        # Within seconds, a busy machine is cause enough for these.
        self._causes = [Cause(alert, (), 0) for alert in SPEED if is_short]
        folder.mkdir()
        rules = (ROOT / "dashboards/grafana/alerts.yaml").read_text()
        if is_short:  # A busy machine may miss a few scrapes.
            rules = hasty(rules).replace("for: 2s", "for: 8s")
        (folder / "alerts.yaml").write_text(rules)
        interval = "2s" if is_short else "5s"
        targets = {"files": [f"{folder}/targets.json"], "refresh_interval": interval}
        settings = {
            "global": {"scrape_interval": interval, "evaluation_interval": interval},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": [{"job_name": "coordinator", "file_sd_configs": [targets]}],
        }
        (folder / "prometheus.yml").write_text(json.dumps(settings))
        self.update_targets()
        address = f"127.0.0.1:{free_port()}"
        self._prometheus = Prometheus(f"http://{address}")
        flags = ("--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=warn")
        with (site.logs / "prometheus.log").open("w") as log:
            self._process = subprocess.Popen(
                [program, *flags, f"--web.listen-address={address}"], cwd=folder, stderr=log
            )

    def update_targets(self) -> None:
        """Scrape the current members."""
        targets = [f"{host}:2381" for host in self._site.hosts]
        (self._folder / "new").write_text(json.dumps([{"targets": targets}]))
        (self._folder / "new").replace(self._folder / "targets.json")

    @contextlib.contextmanager
    def allowing(self, *alerts: str, hosts: Collection[str] = ()) -> Iterator[None]:
        """Allow alerts during a block, and for as long as their rules remember it."""
        causes = [Cause(alert, hosts, time.time()) for alert in alerts]
        self._causes += causes
        yield
        for cause in causes:
            memory = LOOKS_BACK_SECONDS.get(cause.alert, 0)
            memory = min(memory, WINDOW_SECONDS) if self._is_short else memory
            cause.end = time.time() + memory + CLEARS_SECONDS

    def _await(self, query: str, failure: str) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            with contextlib.suppress(OSError):  # Prometheus is still starting.
                if self._prometheus.has_data(query):
                    return
            assert time.monotonic() < deadline, failure
            time.sleep(0.25)

    def await_firing(self, alert: str, host: str) -> None:
        """Wait until an alert fires for a member."""
        labels = f'alertname="{alert}",alertstate="firing",instance=~"{host}:.*"'
        self._await(f"ALERTS{{{labels}}}", f"{alert} failed to fire for {host}")

    def await_cleared(self, alert: str) -> None:
        """Wait until an alert fires for no member."""
        self._await(f'absent(ALERTS{{alertname="{alert}"}})', f"{alert} failed to clear")

    def await_scraped(self) -> None:
        """Wait until exactly the current members are scraped."""
        count = len(self._site.hosts)
        self._await(f"sum(up) == {count} and count(up) == {count}", "a member is not scraped")

    def _history(self) -> list[dict[str, Any]]:
        return self._prometheus.ask("query", query='ALERTS{alertstate="firing"}[1d]')["result"]

    def fired(self) -> list[str]:
        """Name the alerts that have ever fired."""
        return sorted({series["metric"]["alertname"] for series in self._history()})

    def problems(self) -> list[str]:
        """Describe the alerts that have fired without cause."""
        return without_cause(self._history(), self._causes)

    def close(self) -> None:
        """Stop Prometheus."""
        self._process.kill()
        self._process.wait()
