"""The steps of the rehearsal, from empty machines to a restored cluster.

With ``--seconds`` below `FULL_SECONDS_MIN`, the short form runs. It has every step, but its alert
rules are sped up, and it detects only fast growth, because the caches have no time to fill.
"""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from coordinator import __version__
from coordinator.wire.command import FORMAT
from coordinator_sdk import TLS, Password
from coordinator_sdk.sync import Client
from examples.order_system import common
from tests.deploy.installed import run
from tests.deploy.monitoring import SPEED
from tests.deploy.programs import program
from tests.drill.production.aging import busy_subscriber, fill_caches, fill_message_ids
from tests.drill.production.alerts import DOWN, ELECTIONS, EXPIRES, Alerts
from tests.drill.production.commands import RESTARTS_LEFT
from tests.drill.production.growth import Growth
from tests.drill.production.ledger import Ledger
from tests.drill.production.logs import Logs
from tests.drill.production.machines import Site, host_of
from tests.drill.production.wheels import build_wheel
from tests.drill.production.workload import Workload
from tests.releases.released import FORMATS
from tests.shape.source import ROOT
from tests.support.waiting import PATIENCE_SECONDS, block_until

OLD_FORMAT = max(FORMATS)
INSTALLER = "deploy/systemd/install.sh"
FULL_SECONDS_MIN = 600
SHORT_RETENTION = {
    "auto-compaction-retention": "30s",
    "snapshot-count": "1000",
    "backup-retention": "3",
}
FAILOVER_ALERTS = ("CoordinatorNoLeader", "CoordinatorMembersApart", ELECTIONS, *SPEED)
APPLICATION_LINES = r"^[a-z]"
"""Members' logs are named after their addresses."""


class Rehearsal:
    """Sets up the previous release under the workload; `run` then takes it through the steps."""

    def __init__(
        self, site: Site, stack: ExitStack, violations: list[str], seconds: float, seed: int
    ) -> None:
        prometheus = program(ROOT, "prometheus/usr/bin/prometheus")
        self.site, self.stack, self.seconds = site, stack, seconds
        self.violations = violations
        self.began, self.random = time.monotonic(), random.Random(seed)
        self.is_short = seconds < FULL_SECONDS_MIN
        self.logs, self.ledger = Logs(site.logs), Ledger(site.logs / "checkout.log")
        self.growth = Growth(step_kib=4096 if self.is_short else 1024)
        self.faults = {"kills": 0, "freezes": 0}
        self.new_wheel = site.wheel
        site.wheel = build_wheel(site.folder / "old-wheel", FORMATS[OLD_FORMAT])
        site.edit_settings(SHORT_RETENTION | {"backup-interval": "5s" if self.is_short else "30s"})
        self.set_up()
        self.alerts = stack.enter_context(closing(Alerts(site, prometheus, is_short=self.is_short)))
        self.root = stack.enter_context(site.client())
        self.workload = stack.enter_context(closing(Workload(site, self.root)))
        if not self.is_short:
            fill_message_ids(self.root)
        self.start_applications()
        self.lock = self.root.locks.lock("held-until-the-restore")
        self.lock.acquire()

    def set_up(self) -> None:
        """Install the previous release with its own installer. Later steps use `sudo`."""
        installer = self.site.workstation / INSTALLER
        installer.write_text(run("git", "show", f"{FORMATS[OLD_FORMAT]}:{INSTALLER}", cwd=ROOT))
        self.site.recipe("production", "setup")
        shutil.copy(ROOT / INSTALLER, installer)
        self.site.user = "admin"

    def run(self) -> dict[str, Any]:
        """Run the steps, and return figures. A violation is raised if it prevents the next step."""
        steps = (
            self.roll_back,
            self.upgrade,
            self.renew,
            self.disturb,
            self.replace,
            self.soak,
            self.restore,
        )
        for step in steps:
            print(f"{time.monotonic() - self.began:5.0f} s: {step.__name__}", file=sys.stderr)
            step()
            self.check()
            self.violations += self.logs.problems()
        self.violations += self.alerts.problems()
        return {
            "orders": len(self.ledger.placed()),
            "faults": self.faults,
            "alerts": self.alerts.fired(),
            "minima_by_quarter": {name: str(row) for name, row in self.growth.minima().items()},
        }

    def start_applications(self) -> None:
        """Start the workload. An instance may be registered before its port is open."""
        with self.alerts.allowing("CoordinatorServiceUnserved"):
            self.workload.start()
            self.ledger.await_orders()

    def check(self) -> None:
        """Check that every process runs, and that orders flow and are all accounted for."""
        self.workload.processes()
        for host in self.site.hosts:
            self.site.member(host)
        self.ledger.await_orders()
        self.ledger.audit(self.root)

    def seconds_until(self, share: float) -> float:
        """Return the time until a share of the rehearsal has passed."""
        return max(0, self.began + share * self.seconds - time.monotonic())

    def leader(self) -> str:
        """Return the leader's host."""
        names = {member.member: member.name for member in self.root.cluster.members()}
        return block_until("a leader", lambda: names.get(self.root.cluster.status().leader))

    @contextmanager
    def outage(self, *hosts: str) -> Iterator[None]:
        """Allow the alerts that follow when members stop."""
        with self.alerts.allowing(DOWN, hosts=hosts), self.alerts.allowing(*FAILOVER_ALERTS):
            yield
            self.alerts.await_scraped()

    def versions(self) -> Counter[str]:
        """Count the members that run each version."""
        versions = {}
        for url in self.site.urls:
            with Client(url, tls=TLS(*self.site.certificate("root")), spread="none") as client:
                status = client.cluster.status()
                versions[status.name] = status.version
        return Counter(versions.values())

    def roll_back(self) -> None:
        """Let an upgrade fail at the last member, and return to the previous release."""
        (old,) = self.versions()
        self.site.wheel = self.new_wheel
        limit = self.site.folder / RESTARTS_LEFT
        with self.outage(*self.site.hosts):
            limit.write_text("2")
            output = self.site.recipe("upgrade", "upgrade", fails=True)
            limit.unlink()
            assert self.versions() == {__version__: 2, old: 1}, output
            self.check()
            self.site.recipe("upgrade", "rollback")
        assert self.versions() == {old: 3}

    def upgrade(self) -> None:
        """Upgrade to the working tree's wheel."""
        assert self.root.cluster.status().format == OLD_FORMAT
        with self.outage(*self.site.hosts):
            self.site.recipe("upgrade", "upgrade")
        block_until("the new format", lambda: self.root.cluster.status().format == FORMAT)
        assert self.versions() == {__version__: 3}
        self.refuse_late_rollback()

    def refuse_late_rollback(self) -> None:
        """Try to return to the previous release. Later steps restart members, which must work."""
        for host in self.site.hosts:
            identity = self.site.folder / host / "var/lib/coordinator/data/log/identity"
            block_until("the stored format", partial(_has_format, identity))
        assert "NOT rolled back" in self.site.recipe("upgrade", "rollback", fails=True)

    def renew(self) -> None:
        """Give the members expiring certificates, and answer the alert by renewing them."""
        with self.alerts.allowing(EXPIRES):
            # The applications read `certs` in place. If one connected with an expiring
            # certificate, the alert would rightly last until it reconnects, so work on a copy.
            self.site.shell(
                "mkdir expiring; cp -RL certs deploy expiring; (cd expiring; "
                "coordctl certs renew --days 7; deploy/systemd/configure.sh)"
            )
            for host in self.site.hosts:
                self.alerts.await_firing(EXPIRES, host)
            self.site.recipe("tls", "renew")
            self.alerts.await_cleared(EXPIRES)

    def disturb(self) -> None:
        """Freeze and kill members, starting with the leader."""
        self.freeze(self.leader())
        self.kill(self.leader())
        while self.seconds_until(0.25):
            time.sleep(self.random.uniform(5, 20))
            self.random.choice((self.freeze, self.kill))(self.random.choice(self.site.hosts))
            self.check()

    def kill(self, host: str) -> None:
        """Kill a member, and start it again once orders flow without it."""
        self.faults["kills"] += 1
        with self.outage(host):
            self.site.kill(host)
            self.ledger.await_orders()
            self.site.shell(f"on_member {host} systemctl start coordinator")

    def freeze(self, host: str) -> None:
        """Freeze a member until the workload, and an idle client with a password, have left it."""
        self.faults["freezes"] += 1
        login = Password("reader", self.workload.password)
        with (
            ThreadPoolExecutor(1) as pool,
            self.site.client("reader", first=host, auth=login, spread="none") as idle,
        ):
            idle.kv.get(common.REPORT_KEY)
            for _ in range(3):  # Meanwhile the client has nothing to do.
                self.ledger.await_orders()
            host = host_of(idle.endpoint)
            with self.outage(host):
                self.site.member(host).suspend()
                try:
                    call = pool.submit(idle.kv.get, common.REPORT_KEY)
                    assert wait([call], PATIENCE_SECONDS).done, "an idle client did not fail over"
                    call.result()
                    self.ledger.await_orders()
                finally:
                    self.site.member(host).resume()

    def replace(self) -> None:
        """Lose a machine, and answer the alert by adding one at a new address."""
        lost, new = self.site.machines[2:]
        with self.outage(lost, new):
            self.site.kill(lost)
            self.alerts.await_firing(DOWN, lost)
            self.site.recipe("cluster", "remove")
            self.site.recipe("cluster", "add")
            self.alerts.update_targets()
            self.site.await_voters()

    def soak(self) -> None:
        """Measure all processes while none restarts, after a time for their caches to fill."""
        site = self.site
        folders = {host: site.folder / host / "var" for host in site.hosts}
        folders["applications"] = self.workload.folder
        if not self.is_short:
            fill_caches(self.root)
        warm_up, samples = (1, 8) if self.is_short else (20, 40)
        with busy_subscriber(site) as send_credits:
            for left in range(warm_up + samples, 0, -1):
                time.sleep(self.seconds_until(0.97) / left)
                send_credits()
                self.ledger.archive(self.root)
                if left <= samples:
                    members = {host: site.member(host) for host in site.hosts}
                    self.growth.sample(members | self.workload.processes(), folders)
        # In the short form, clients are still opening standbys to the new member.
        self.violations += self.growth.problems(descriptors=10 if self.is_short else 1)

    def fetch_backup(self, revision: int) -> bool:
        """Copy a scheduled backup that includes a revision to the workstation, if there is one."""
        for file in self.site.folder.glob("*/var/lib/coordinator/backups/*.db"):
            if int(file.stem.rpartition("-")[2]) >= revision:
                with suppress(FileNotFoundError):
                    shutil.copy(file, self.site.workstation / "backup.db")
                    return True
        return False

    def restore(self) -> None:
        """Restore a scheduled backup under load, and then restart the applications."""
        saved = self.ledger.placed()
        revision = self.root.kv.put("before-the-backup", "").revision
        block_until("a scheduled backup", lambda: self.fetch_backup(revision))
        self.check()
        self.root.kv.put("after-the-backup", "", guard=self.lock)  # Fails if it was ever lost.
        self.lock.release()
        self.root.close()
        self.violations += self.logs.problems()
        with self.outage(*self.site.hosts):
            self.site.recipe("backups", "restore")
            self.workload.close()
            self.violations += self.logs.problems(explained=APPLICATION_LINES)
            self.site.await_voters()
            self.root = self.stack.enter_context(self.site.client())
            assert self.root.kv.get("before-the-backup"), "the restored cluster lacks the backup"
            assert not self.root.kv.get("after-the-backup"), "the cluster was not restored"
            self.ledger.excused = self.ledger.placed() - saved
            self.start_applications()


def _has_format(identity: Path) -> bool:
    return bool(json.loads(identity.read_text())["format"] == FORMAT)


def rehearse(folder: Path, seconds: float, seed: int = 1) -> dict[str, Any]:
    """Run the rehearsal in a folder outside the checkout, and return its report."""
    violations: list[str] = []
    report: dict[str, Any] = {}
    with closing(Site(folder)) as site, ExitStack() as stack:
        try:
            report = Rehearsal(site, stack, violations, seconds, seed).run()
        except Exception:
            violations.append(traceback.format_exc())
        if violations:
            report["logs"] = site.log_ends()
    return {**report, "violations": violations, "passed": not violations}


async def production(_directory: Path, seconds: float = 1800, seed: int = 1) -> dict[str, Any]:
    """Run the drill. The usual directory is unused, because it is inside the checkout."""
    with tempfile.TemporaryDirectory(prefix="production-") as folder:
        return await asyncio.to_thread(rehearse, Path(folder), seconds, seed)
