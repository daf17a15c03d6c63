"""The part of the rehearsal in which nothing restarts, and every process is measured."""

from __future__ import annotations

import time
from typing import Any

from coordinator_sdk.sync import Client
from tests.drill.production.aging import busy_subscriber, fill_caches
from tests.drill.production.churn import Churn
from tests.drill.production.growth import ALLOCATED, Growth
from tests.drill.production.ledger import Ledger
from tests.drill.production.machines import Site
from tests.drill.production.workload import Workload

WARM_UP_STEPS, SAMPLES = 20, 40
HOUR_SECONDS = 3600
MEGABYTES_PER_HOUR_MAX = 5.0
WAIT_MS, SHORT_WAIT_MS = 7000, 300
"""A request must outlive a few young collections, or those would free the cycles that it leaves."""


class Soak:
    """Ages the members under the workload, and reports what keeps growing."""

    def __init__(self, site: Site, root: Client, workload: Workload, ledger: Ledger) -> None:
        self._site, self._root, self._workload, self._ledger = site, root, workload, ledger
        self._churn = Churn(site, workload.agent_port)
        self.figures: dict[str, Any] = {}

    def run_short(self) -> list[str]:
        """Return what grows fast; the caches have no time to fill."""
        growth = Growth(step_kib=4096)
        self._run(growth, warm_up=[0], samples=[0] * 8, wait_ms=SHORT_WAIT_MS)
        # Clients are still opening standbys to the new member.
        return growth.problems(descriptors=10)

    def run(self, seconds: float) -> list[str]:
        """Return what grows in the second half of a soak of the given length.

        In the first half, the workload's changes replace those that filled the recent history.
        They have other sizes, so the allocator needs more memory until that is done.
        """
        began = time.monotonic()
        fill_caches(self._root)
        now = time.monotonic()
        middle = max(now, began + seconds / 2)
        growth = Growth(step_kib=1024)
        warm_up = _moments(now, middle, WARM_UP_STEPS)
        self._run(growth, warm_up, _moments(middle, middle + seconds / 2, SAMPLES), WAIT_MS)
        rates = growth.megabytes_per_hour()
        self.figures["megabytes_per_hour"] = rates
        # In a shorter run, one step of the allocator would exceed the limit.
        too_fast = {
            name: rate
            for name, rate in rates.items()
            if rate > MEGABYTES_PER_HOUR_MAX and seconds >= HOUR_SECONDS
        }
        return growth.problems() + [
            f"{name} grows by {rate} MB an hour" for name, rate in too_fast.items()
        ]

    def _run(
        self, growth: Growth, warm_up: list[float], samples: list[float], wait_ms: int
    ) -> None:
        site = self._site
        folders = {host: site.state_folder(host) for host in site.hosts}
        folders["applications"] = self._workload.folder
        with busy_subscriber(site) as send_credits:
            for number, moment in enumerate([*warm_up, *samples]):
                self._churn.run_batch(wait_ms)
                while time.monotonic() < moment:
                    self._churn.run_batch(wait_ms)
                send_credits()
                self._ledger.archive(self._root)
                if number >= len(warm_up):
                    members = {host: site.member(host) for host in site.hosts}
                    growth.sample(members | self._workload.processes(), folders)
                    for host in site.hosts:
                        growth.samples[host + ALLOCATED].append(site.allocated_bytes(host) >> 10)
        self.figures["rounds"] = self._churn.rounds
        self.figures["minima_by_quarter"] = {
            name: str(minima) for name, minima in growth.minima().items()
        }


def _moments(start: float, end: float, count: int) -> list[float]:
    """Return evenly spaced times, of which the last is ``end``."""
    return [start + (end - start) * number / count for number in range(1, count + 1)]
