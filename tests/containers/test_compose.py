"""The manual's commands for three members, on Docker Compose.

Idle containers stand in for Prometheus and Grafana.
"""

import pytest
import yaml

from coordinator_sdk import __version__
from tests.containers.judged import judged
from tests.containers.node import Node

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(1200)]

COMPOSE = "docker compose --file deploy/compose.yaml"
ENDPOINTS = "COORDINATOR_ENDPOINTS=" + ",".join(f"http://localhost:{n}2379" for n in (1, 2, 3))


def test_the_cluster_passes_the_checks_from_its_host(docker: Node) -> None:
    """Each member advertises a URL for the host and one for containers, and the tools cope."""
    for line in docker.section("Three members with Docker Compose").block("up --build"):
        docker.run(line)
    with judged(docker, ENDPOINTS):
        for check in ("doctor", "endpoint health --cluster"):
            docker.run(f"coordctl --endpoints http://localhost:12379 {check}")
        docker.run(f"{COMPOSE} exec member-a coordctl endpoint status --cluster")
        assert ".db" in docker.run(f"{COMPOSE} exec member-b ls /backups")

        settings = yaml.safe_load(docker.path("deploy/monitoring/prometheus.yaml").read_text())
        fetch = "import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read().decode())"
        for target in settings["scrape_configs"][0]["static_configs"][0]["targets"]:
            scrape = f"{COMPOSE} exec prometheus python -c '{fetch}' http://{target}/metrics"
            docker.run(f"{scrape} | grep '^etcd_server_has_leader 1'")


def test_a_rolling_upgrade_from_the_last_release(docker: Node) -> None:
    """The members get the new image one at a time, after the manual's wait for standbys."""
    wait = docker.section("Restarts with many clients", "upgrade").command("endpoint ready")
    versions = f"{ENDPOINTS} coordctl endpoint status"
    docker.run("docker tag coordinator coordinator:new")
    docker.run("docker tag coordinator:previous coordinator")
    docker.run(f"{COMPOSE} up --wait")
    assert __version__ not in docker.run(versions)
    with judged(docker, ENDPOINTS):
        docker.run("docker tag coordinator:new coordinator")
        for name in "abc":
            assert "warning" not in docker.run(f"{ENDPOINTS} {wait}").lower()
            docker.run(f"{COMPOSE} up --wait member-{name}")
        assert docker.run(versions).count(__version__) == 3


def test_a_restore_makes_one_cluster_of_the_backup(docker: Node) -> None:
    section = docker.section("Three members with Docker Compose")
    docker.run(f"{COMPOSE} up --wait")
    docker.run(f"export {ENDPOINTS}; coordctl put kept 1 && coordctl snapshot save saved.db")
    docker.run(f"{ENDPOINTS} coordctl del kept")
    docker.run(section.command(" cp "))
    docker.run(section.command("compose-restore.sh").replace("backups/FILE.db", "saved.db"))
    docker.run(f"{ENDPOINTS} coordctl doctor")
    assert "kept" in docker.run(f"{ENDPOINTS} coordctl get kept")
