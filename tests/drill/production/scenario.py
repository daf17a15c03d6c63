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
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from coordinator import __version__
from coordinator.net.tls import issuing
from coordinator.net.tls.folder import CertificateFolder
from coordinator.wire.command import FORMAT
from coordinator_sdk import TLS, Password
from coordinator_sdk.sync import Client
from examples.order_system import common
from tests.deploy.monitoring import SPEED
from tests.deploy.nspawn import ADMINISTRATOR
from tests.deploy.programs import program
from tests.deploy.wheels import build_wheel
from tests.deploy.workstation import write_program
from tests.drill.production.aging import fill_message_ids
from tests.drill.production.alerts import DOWN, ELECTIONS, EXPIRES, Alerts
from tests.drill.production.database import postgres_engine
from tests.drill.production.ledger import Ledger
from tests.drill.production.logs import Logs
from tests.drill.production.machines import ADDRESSES, VOLUME, Site, host_of, open_site
from tests.drill.production.soak import Soak
from tests.drill.production.workload import Workload
from tests.releases.released import FORMATS
from tests.shape.source import ROOT
from tests.support.waiting import PATIENCE_SECONDS, block_until

OLD_FORMAT = FORMAT - 1
"""The rehearsal includes a refused rollback, so its upgrade must raise the format."""
SKIP_WAIT = "COORDINATOR_SKIP_RECOVERY_WAIT"
OLD_RELEASE = FORMATS[OLD_FORMAT]
FULL_SECONDS_MIN = 600
SHORT_RETENTION = {
    "auto-compaction-retention": "30s",
    "snapshot-count": "1000",
    "backup-retention": "3",
}
FAILOVER_ALERTS = ("CoordinatorNoLeader", "CoordinatorMembersApart", ELECTIONS, *SPEED)
START_LIMIT = 5
"""By default, systemd gives up after so many starts in ten seconds."""
APPLICATION_LINES = r"^[a-z]"
"""Members' logs are named after their addresses."""


class Rehearsal:
    """Sets up a cluster under the workload, and has one method for each step."""

    def __init__(
        self, site: Site, stack: ExitStack, violations: list[str], seconds: float, seed: int
    ) -> None:
        self.prometheus = program(ROOT, "prometheus/usr/bin/prometheus")
        self.site, self.stack, self.seconds = site, stack, seconds
        self.violations = violations
        self.began, self.random = time.monotonic(), random.Random(seed)
        self.is_short = seconds < FULL_SECONDS_MIN
        self.logs, self.ledger = Logs(site.logs), Ledger(site.logs / "checkout.log")
        self.faults = {"kills": 0, "freezes": 0}
        self.figures: dict[str, Any] = {}
        self.wheels = {"": site.wheel}
        self.member_pids: dict[str, int] = {}

    def check_out(self, commit: str = "") -> None:
        """Give the workstation a release, by default the working tree, with short retention."""
        if commit not in self.wheels:
            self.wheels[commit] = build_wheel(self.site.folder / commit, commit)
        self.site.wheel = self.wheels[commit]
        self.site.check_out(commit)
        interval = "5s" if self.is_short else "30s"
        self.site.edit_settings(SHORT_RETENTION | {"backup-interval": interval})

    def set_up(self, commit: str, engine: str) -> None:
        """Install a release with its own scripts, and start the workload."""
        site, stack = self.site, self.stack
        self.check_out(commit)
        if engine == "postgres":
            stack.enter_context(postgres_engine(site))
        site.recipe("production", "setup")
        site.user = ADMINISTRATOR
        alerts = Alerts(site, self.prometheus, is_short=self.is_short)
        self.alerts = stack.enter_context(closing(alerts))
        self.root = stack.enter_context(site.client())
        self.workload = stack.enter_context(closing(Workload(site, self.root)))
        if not self.is_short:
            fill_message_ids(self.root)
        self.start_applications()
        self.lock = self.root.locks.lock("held-until-the-restore")
        self.lock.acquire()

    def all_steps(self) -> list[Callable[[], None]]:
        """Return the steps for a cluster of the previous release."""
        return [
            self.roll_back,
            self.upgrade,
            self.refuse_late_rollback,
            self.renew,
            self.reload,
            self.fail_to_start,
            self.reboot,
            self.disturb,
            self.replace,
            self.soak,
            self.restore,
        ]

    def run(self, steps: list[Callable[[], None]]) -> None:
        """Run steps. A violation is raised if it prevents the next step."""
        for step in steps:
            print(f"{time.monotonic() - self.began:5.0f} s: {step.__name__}", file=sys.stderr)
            step()
            self.check()
            self.violations += self.logs.problems()
        self.violations += self.alerts.problems()
        self.figures |= {"faults": self.faults, "alerts": self.alerts.fired()}

    def start_applications(self) -> None:
        """Start the workload. An instance may be registered before its port is open."""
        with self.alerts.allowing("CoordinatorServiceUnserved"):
            self.workload.start()
            self.ledger.await_orders()

    def check(self) -> None:
        """Check that every process runs, and that orders flow and are all accounted for."""
        self.workload.processes()
        for host in self.site.hosts:
            pid = self.site.member(host).pid
            assert self.member_pids.setdefault(host, pid) == pid, f"systemd has restarted {host}"
        self.ledger.await_orders()
        self.ledger.audit(self.root)

    def seconds_until(self, share: float) -> float:
        """Return the time until the rehearsal has lasted for a share of the soak's length."""
        return max(0, self.began + share * self.seconds - time.monotonic())

    def leader(self) -> str:
        """Return the leader's host."""
        names = {member.member: member.name for member in self.root.cluster.members()}
        return block_until("a leader", lambda: names.get(self.root.cluster.status().leader))

    @contextmanager
    def outage(self, *hosts: str) -> Iterator[None]:
        """Allow members to restart, and allow the alerts that follow."""
        with self.alerts.allowing(DOWN, hosts=hosts), self.alerts.allowing(*FAILOVER_ALERTS):
            yield
            self.alerts.await_scraped()
        for host in hosts:
            self.member_pids.pop(host, None)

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
        self.check_out()
        with self.outage(*self.site.hosts), self.refusing_restarts(after=2):
            output = self.site.recipe("upgrade", "upgrade", fails=True)
        assert self.versions() == {__version__: 2, old: 1}, output
        self.check()
        with self.outage(*self.site.hosts):
            self.site.recipe("upgrade", "rollback")
        assert self.versions() == {old: 3}

    @contextmanager
    def refusing_restarts(self, after: int) -> Iterator[None]:
        """Make SSH fail for every command that restarts a member, except for the first few."""
        ssh, count = self.site.programs / "ssh", self.site.folder / "restarts"
        real = ssh.rename(ssh.with_suffix(".real"))
        write_program(
            ssh,
            f"""if [[ $* == *'systemctl restart'* ]]; then
                echo >> {count}
                [ "$(wc -l < {count})" -le {after} ]
            fi
            exec {real} "$@" """,
        )
        yield
        real.replace(ssh)

    def upgrade(self) -> None:
        """Upgrade to the working tree's wheel."""
        assert self.root.cluster.status().format == OLD_FORMAT
        with self.outage(*self.site.hosts):
            self.site.recipe("upgrade", "upgrade")
        block_until("the new format", lambda: self.root.cluster.status().format == FORMAT)
        assert self.versions() == {__version__: 3}

    def refuse_late_rollback(self) -> None:
        """Try to return to the previous release. Later steps restart members, which must work."""
        for host in self.site.hosts:
            identity = self.site.state_folder(host) / "data/log/identity"
            block_until("the stored format", partial(_has_format, identity))
        assert "NOT rolled back" in self.site.recipe("upgrade", "rollback", fails=True)

    def renew(self) -> None:
        """Give the members expiring certificates, and answer the alert by renewing them."""
        with self.alerts.allowing(EXPIRES):
            # The applications read `certs` in place. If one connected with an expiring
            # certificate, the alert would rightly last until it reconnects, so work on a copy.
            self.site.shell("mkdir expiring; cp -RL certs deploy expiring")
            with patch.object(issuing, "BACKDATED", timedelta(days=358)):
                CertificateFolder(self.site.checkout / "expiring/certs").renew(days=7)
            self.site.shell("(cd expiring; deploy/systemd/configure.sh)")
            for host in self.site.hosts:
                self.alerts.await_firing(EXPIRES, host)
            self.site.recipe("security", "renew")
            self.alerts.await_cleared(EXPIRES)

    def reload(self) -> None:
        """Do what a certificate hook might do. No member may restart."""
        self.site.shell("on_members systemctl reload coordinator")
        self.site.shell("on_members systemctl kill --signal=HUP coordinator")

    def fail_to_start(self) -> None:
        """Let a member's start fail often and quickly; systemd must keep trying."""
        host = self.site.hosts[0]
        machine = self.site.machines[host]

        def restarts() -> int:
            return int(machine.run("systemctl show --property=NRestarts --value coordinator"))

        with self.outage(host):
            before = restarts()
            machine.run("mv /opt/coordinator /opt/unavailable")
            self.site.member(host).kill()
            block_until("many restarts", lambda: restarts() > before + START_LIMIT + 1)
            machine.run("mv /opt/unavailable /opt/coordinator")
            self.await_ready(host)

    def await_ready(self, host: str) -> None:
        """Wait until systemd, without being asked to, has started a member."""
        state = partial(self.site.machines[host].run, "systemctl is-active coordinator || true")
        block_until(f"the start of {host}", lambda: state() == "active\n")

    def reboot(self) -> None:
        """Reboot the leader's machine, and then reboot it without its volume."""
        host = self.leader()
        machine = self.site.machines[host]
        with self.outage(host):
            machine.reboot()
            self.await_ready(host)
            machine.run(f"mv {VOLUME} /srv/detached; touch {VOLUME}")
            machine.reboot()
            machine.run("systemctl is-system-running --wait || true")
            assert not machine.member(), "the member runs without its volume"
            assert not list(self.site.state_folder(host).iterdir()), "the member has new data"
            self.ledger.await_orders()
            machine.run(f"rm {VOLUME}; mv /srv/detached {VOLUME}; systemctl start coordinator")

    def disturb(self) -> None:
        """Freeze and kill members, starting with the leader."""
        self.freeze(self.leader())
        self.kill(self.leader())
        while self.seconds_until(0.25):
            time.sleep(self.random.uniform(5, 20))
            self.random.choice((self.freeze, self.kill))(self.random.choice(self.site.hosts))
            self.check()

    def kill(self, host: str) -> None:
        """Kill a member; systemd must start it again."""
        self.faults["kills"] += 1
        with self.outage(host):
            member = self.site.member(host)
            member.kill()
            block_until("the member's exit", lambda: not member.is_running())
            self.ledger.await_orders()
            self.await_ready(host)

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
                member = self.site.member(host)
                member.suspend()
                try:
                    call = pool.submit(idle.kv.get, common.REPORT_KEY)
                    assert wait([call], PATIENCE_SECONDS).done, "an idle client did not fail over"
                    call.result()
                    self.ledger.await_orders()
                finally:
                    member.resume()

    def replace(self) -> None:
        """Lose a machine, and answer the alert by adding one at a new address."""
        lost, new = ADDRESSES[2:]
        self.site.add_machines(new)
        with self.outage(lost, new):
            self.site.machines[lost].cut_power()
            self.alerts.await_firing(DOWN, lost)
            self.site.recipe("cluster", "remove")
            self.site.recipe("cluster", "add")
            self.alerts.update_targets()
            self.site.await_voters()

    def soak(self) -> None:
        """Measure all processes while none restarts, after a time for their caches to fill."""
        soak = Soak(self.site, self.root, self.workload, self.ledger)
        self.violations += soak.run_short() if self.is_short else soak.run(self.seconds)
        self.figures |= soak.figures
        self.figures |= {"members": self.site.hosts, "orders": len(self.ledger.placed())}

    def fetch_backup(self, revision: int) -> bool:
        """Copy a scheduled backup that includes a revision to the workstation, if there is one."""
        folders = [self.site.state_folder(host) for host in self.site.hosts]
        for file in [file for folder in folders for file in folder.glob("backups/*.db")]:
            if int(file.stem.rpartition("-")[2]) >= revision:
                with suppress(FileNotFoundError):
                    shutil.copy(file, self.site.checkout / "backup.db")
                    return True
        return False

    def restore(self) -> None:
        """Restore a scheduled backup to the mounted volumes under load."""
        saved = self.ledger.placed()
        revision = self.root.kv.put("before-the-backup", "").revision
        block_until("a scheduled backup", lambda: self.fetch_backup(revision))
        self.check()
        self.root.kv.put("after-the-backup", "", guard=self.lock)  # Fails if it was ever lost.
        self.lock.release()
        self.root.close()
        self.violations += self.logs.problems()
        with self.outage(*self.site.hosts):
            # The applications are closed before any new holder starts, so no wait is needed.
            self.site.shell(f"on_members systemctl set-environment {SKIP_WAIT}=true")
            self.site.recipe("backups", "restore")
            self.site.shell(f"on_members systemctl unset-environment {SKIP_WAIT}")
            self.workload.close()
            self.violations += self.logs.problems(explained=APPLICATION_LINES)
            self.site.await_voters()
            self.root = self.stack.enter_context(self.site.client())
            assert self.root.kv.get("before-the-backup"), "the restored cluster lacks the backup"
            assert not self.root.kv.get("after-the-backup"), "the cluster was not restored"
            self.ledger.excused = self.ledger.placed() - saved
            self.start_applications()

    def downgrade(self) -> None:
        """Stop the applications, and return to the previous release and the backup from then."""
        self.workload.close()
        self.root.close()
        self.check_out(OLD_RELEASE)  # The machine that was added has never had that release.
        self.site.shell(f"make dist; deploy/systemd/install.sh {ADDRESSES[3]}")
        self.check_out()
        self.site.recipe("upgrade", "downgrade")
        self.site.await_voters()
        with self.site.client() as root:
            assert root.cluster.status().format == OLD_FORMAT
            assert root.kv.range(prefix=common.SETTLED_PREFIX).kvs, "the backup's data is missing"


def _has_format(identity: Path) -> bool:
    return bool(json.loads(identity.read_text())["format"] == FORMAT)


def rehearse(
    folder: Path, seconds: float, seed: int = 1, engine: str = "raft", commit: str = ""
) -> dict[str, Any]:
    """Run the rehearsal in a folder outside the checkout, and return its report.

    With another ``engine`` than Raft, or a ``commit`` to install, only the soak runs.
    """
    violations: list[str] = []
    is_whole = engine == "raft" and not commit
    commit = OLD_RELEASE if is_whole else commit
    with open_site(folder, commit=commit) as site, ExitStack() as stack:
        rehearsal = Rehearsal(site, stack, violations, seconds, seed)
        report = rehearsal.figures
        try:
            rehearsal.set_up(commit, engine)
            rehearsal.run(rehearsal.all_steps() if is_whole else [rehearsal.soak])
            if is_whole:
                rehearsal.downgrade()
        except Exception:
            violations.append(traceback.format_exc())
        if violations:
            report["logs"] = site.log_ends()
    options = {"engine": engine, "planned_seconds": seconds}
    return {**options, **report, "violations": violations, "passed": not violations}


async def production(
    _directory: Path, seconds: float = 3600, seed: int = 1, engine: str = "raft", commit: str = ""
) -> dict[str, Any]:
    """Run the drill. The usual directory is unused, because it is inside the checkout."""
    with tempfile.TemporaryDirectory(prefix="production-") as folder:
        return await asyncio.to_thread(rehearse, Path(folder), seconds, seed, engine, commit)
