"""A real Prometheus beside a cluster whose members can have faults."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml
from anyio.from_thread import BlockingPortal, start_blocking_portal

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess, free_port
from tests.support.proxy import Network
from tests.support.waiting import block_until

START_SECONDS = 60.0
QUOTA_BYTES = 8 << 20
CONNECTIONS_MAX = 100
OPTIONS = (
    "--log-level=info",
    "--election-timeout=4s",  # A busy machine must not look like a broken cluster.
    f"--quota-backend-bytes={QUOTA_BYTES}",
    f"--max-connections={CONNECTIONS_MAX}",
    "--max-streams=1",  # Of others than this machine, which may have a thousand more.
)
WINDOW_SECONDS = 15
"""The longest time that a rule looks back; there is a scrape each second."""
SPEED = frozenset({"CoordinatorSlowDisk", "CoordinatorSlowRequests"})
"""Alerts that a busy machine deserves, whatever the cluster does."""


class Prometheus:
    """A Prometheus that reads a cluster every second."""

    def __init__(self, url: str) -> None:
        self.url = url

    def ask(self, path: str, **parameters: str) -> Any:
        """Ask its API."""
        query = urllib.parse.urlencode(parameters)
        with urllib.request.urlopen(f"{self.url}/api/v1/{path}?{query}") as answer:
            return json.load(answer)["data"]

    def has_data(self, query: str) -> bool:
        """Tell whether a query of a panel draws anything."""
        written = query.replace("$job", "coordinator").replace("$__rate_interval", "10s")
        return bool(self.ask("query", query=written)["result"])

    def firing(self) -> set[str]:
        """Name the alerts that fire; their texts must be complete."""
        alerts = self.ask("alerts")["alerts"]
        texts = [text for alert in alerts for text in alert["annotations"].values()]
        assert not [text for text in texts if "<no value>" in text or "<error" in text]
        return {alert["labels"]["alertname"] for alert in alerts if alert["state"] == "firing"}


def hasty(rules: str) -> str:
    """Make rules that would take minutes fire within seconds; what they judge stays."""
    rules = re.sub(r"\n +for: \w+", "\n        for: 2s", rules)
    rules = rules.replace("[7d]", "[1s]")  # The lone member is stopped on purpose.
    rules = re.sub(r"\[15m\]", f"[{WINDOW_SECONDS}s]", re.sub(r"\[5m\]", "[10s]", rules))
    return re.sub(r"_seconds\b(.*?) > (600|300)\b", r"_seconds\1 > 5", rules)


@contextmanager
def prometheus_beside(
    urls: list[str], lone_url: str, repository: Path, folder: Path, program: Path
) -> Iterator[Prometheus]:
    """Start a Prometheus with the project's settings and rules, sped up.

    Args:
        urls: The members of the cluster.
        lone_url: Another one, which runs now and then.
        repository: Where the settings are.
        folder: For its data and log.
        program: What to start.
    """
    settings = yaml.safe_load((repository / "deploy/monitoring/prometheus.yaml").read_text())
    settings["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    settings["rule_files"] = ["alerts.yaml"]
    scrape, *_ = settings["scrape_configs"]
    settings["scrape_configs"] = [
        scrape | {"job_name": job, "static_configs": [{"targets": targets}]}
        for job, targets in {
            scrape["job_name"]: [url.partition("://")[2] for url in urls],
            "lone": [lone_url.partition("://")[2]],
        }.items()
    ]
    (folder / "prometheus.yaml").write_text(yaml.safe_dump(settings))
    rules = (repository / "dashboards/grafana/alerts.yaml").read_text()
    (folder / "alerts.yaml").write_text(hasty(rules))
    port = free_port()
    command = [
        str(program),
        f"--config.file={folder}/prometheus.yaml",
        f"--storage.tsdb.path={folder}/data",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with (
        (folder / "log").open("w") as log,
        subprocess.Popen(command, stdout=log, stderr=log) as process,
    ):
        try:
            reader = Prometheus(f"http://127.0.0.1:{port}")

            def is_reading() -> bool:
                try:
                    return reader.has_data('up{job="coordinator"} == 1')
                except OSError:
                    assert process.poll() is None, (folder / "log").read_text()
                    return False

            block_until("Prometheus reads the cluster", is_reading)
            yield reader
        finally:
            process.terminate()


class Scene:
    """A cluster that is watched, and what can be done to it.

    Attributes:
        cluster: Three members.
        client: A client of it.
        network: Their links.
        portal: Runs what changes them.
        folder: For whatever a drill needs.
        lone: A member of its own, which runs only in some drills.
    """

    def __init__(
        self,
        cluster: ClusterProcess,
        client: Client,
        network: Network,
        portal: BlockingPortal,
        folder: Path,
    ) -> None:
        self.cluster, self.client = cluster, client
        self.network, self.portal = network, portal
        self.folder = folder
        self.lone = CoordinatorProcess(folder / "lone")

    def fault(self, member: CoordinatorProcess, fault: str, text: str) -> None:
        """Give a member a fault; an empty text ends it."""
        path = Path(member.environment["FAULTS"]) / fault
        if text:
            path.with_suffix(".new").write_text(text)
            path.with_suffix(".new").rename(path)
        else:
            path.unlink(missing_ok=True)


@contextmanager
def faulty_cluster(repository: Path, folder: Path) -> Iterator[Scene]:
    """Start three members that can have faults, with links that can be cut."""
    network = Network()
    cluster = ClusterProcess(folder, options=OPTIONS, advertise=network.advertise)
    for member in cluster.members:
        faults = folder / f"{member.name}-faults"
        faults.mkdir()
        path = os.pathsep.join(filter(None, (str(repository), os.environ.get("PYTHONPATH"))))
        member.environment |= {"FAULTS": str(faults), "PYTHONPATH": path}
        member.command = [sys.executable, "-P", "-m", "tests.deploy.faulty", "serve"]
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(network.between(cluster)),
    ):
        try:
            cluster.start(START_SECONDS)
            with Client(*cluster.urls) as client:
                yield Scene(cluster, client, network, portal, folder)
        except BaseException as error:
            error.add_note(cluster.output())
            raise
        finally:
            cluster.kill()
