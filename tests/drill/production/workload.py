"""Runs the example order system from the installed wheel, each part as its own user."""

from __future__ import annotations

import os
import secrets
import shutil
import subprocess

import psutil

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import free_port
from examples.order_system import common
from tests.deploy.workstation import kill_tree
from tests.docs.blocks import is_taken
from tests.drill.production.machines import Site
from tests.shape.source import ROOT
from tests.support import nodejs
from tests.support.waiting import block_until

PERMISSIONS = {
    "orders": (
        *("session:open", "service:register store", f"read {common.SETTLED_PREFIX}"),
        *(f"topic:publish {common.CREATED}", f"topic:subscribe {common.CREATED}"),
    ),
    "worker": (
        *("session:open", f"topic:subscribe {common.CREATED}"),
        *(f"topic:publish {common.SETTLED}", f"write {common.SETTLED_PREFIX}"),
    ),
    "scheduler": (
        *(
            "session:open",
            f"election:campaign {common.ELECTION}",
            f"topic:publish {common.REPORTS}",
        ),
        *(f"readwrite {common.REPORT_KEY}", f"read {common.SETTLED_PREFIX}"),
    ),
    "invoices": (
        *("session:open", "service:register invoices", "lock:acquire invoices/*"),
        f"readwrite {common.INVOICED_PREFIX}",
    ),
    "agent": (
        *("session:open", "service:read *", "service:register shipping"),
        f"readwrite {common.SHIPPED_PREFIX}",
    ),
    "checkout": (
        *("session:open", "lock:acquire carts/*"),
        *("service:read store", "service:read invoices", "service:read shipping"),
    ),
    "reader": (f"read {common.REPORT_KEY}", f"topic:subscribe {common.REPORTS}"),
}
"""For each user, an action with the name of its object, or an access with a key prefix."""
MESSAGES_KEPT = 300
UNDICI = """
exports.WebSocket = WebSocket;
exports.Agent = globalThis[Symbol.for("undici.globalDispatcher.1")].constructor;
"""
"""Exposes the undici inside Node, so that no package is fetched."""


class Workload:
    """The applications. One logs in by password, one by API key, and the others by certificate."""

    def __init__(self, site: Site, root: Client) -> None:
        self._site = site
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self.folder = site.folder / "applications"
        self.password = secrets.token_hex()
        self.agent_port = free_port()
        shutil.copytree(ROOT / "examples/order_system", self.folder / "order_system")
        nodejs.install_client(self.folder)
        (self.folder / "node_modules/undici").mkdir()
        (self.folder / "node_modules/undici/index.js").write_text(UNDICI)
        site.shell(f"coordctl certs client {' '.join(PERMISSIONS)}")
        for user in PERMISSIONS:
            self._add_user(root, user)
        for topic in (common.CREATED, common.SETTLED, common.REPORTS):
            root.topics.create(topic, max_messages=MESSAGES_KEPT)
        self._api_key = root.auth.create_key("invoices").secret

    def _add_user(self, root: Client, user: str) -> None:
        password = self.password if user in ("orders", "reader") else ""
        root.auth.add_user(user, password, no_password=not password)
        root.auth.add_role(user)
        root.auth.grant_role(user, user)
        for action, *name in map(str.split, PERMISSIONS[user]):
            if ":" not in action:
                root.auth.allow_keys(user, action, prefix=name[0])
            else:
                root.auth.allow(user, action, *(["default", *name] if name else []))

    def start(self) -> None:
        """Start all parts."""
        agent, invoices = self.agent_port, free_port()
        self._start(
            "agent",
            f"coordinator agent --listen 127.0.0.1:{agent} --advertise 127.0.0.1 --node shop",
        )
        login = {"COORDINATOR_USER": "orders", "COORDINATOR_PASSWORD": self.password}
        self._start("orders", "python -m order_system.web", **login)
        self._start("worker-1", "python -m order_system.worker")
        self._start("worker-2", "python -m order_system.worker")
        self._start("scheduler", "python -m order_system.scheduler")
        self._start(
            "invoices",
            f"coordctl run invoices --address 127.0.0.1 --port {invoices} -- python -m gunicorn "
            f"order_system.invoices:app --bind 127.0.0.1:{invoices} --workers 2 --preload",
            COORDINATOR_API_KEY=self._api_key,
        )
        block_until("the agent", lambda: is_taken(agent))
        address = f"127.0.0.1:{agent}"
        self._start("shipping", "python -m order_system.shipping", CONSUL_HTTP_ADDR=address)
        # By default, V8 lets garbage accumulate for hours, which would look like growth.
        self._start("checkout", "node --optimize-for-size order_system/checkout.mjs")

    def _start(self, name: str, command: str, **variables: str) -> None:
        site, user = self._site, name.partition("-")[0]
        if user in PERMISSIONS:
            names = ("COORDINATOR_CACERT", "COORDINATOR_CERT", "COORDINATOR_KEY")
            variables.update(zip(names, site.certificate(user), strict=True))
        variables |= {
            "PATH": f"{site.checkout}/.venv/bin:{os.path.dirname(nodejs.node())}",
            "HOME": str(self.folder),
            "COORDINATOR_ENDPOINTS": ",".join(site.urls),
            "COORDINATOR_APPLICATION": name,
        }
        with (site.logs / f"{name}.log").open("ab") as log:
            self._running[name] = subprocess.Popen(
                command.split(),
                cwd=self.folder,
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def processes(self) -> dict[str, psutil.Process]:
        """Return all processes, including gunicorn's; every part must be running."""
        found = {}
        for name, part in self._running.items():
            assert part.poll() is None, f"{name} has exited with status {part.returncode}"
            found[name] = parent = psutil.Process(part.pid)
            found |= {f"{name}/{child.pid}": child for child in parent.children(recursive=True)}
        return found

    def close(self) -> None:
        """Kill all parts, the customer first."""
        while self._running:
            _, part = self._running.popitem()
            if part.poll() is None:
                kill_tree(part.pid)
            part.wait()
