"""Prometheus finds its targets through `consul_sd_configs`."""

from __future__ import annotations

import json
from pathlib import Path

import httpx
import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.compat.consul.servers import NODE, fetch, installed, started
from tests.support.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(300)]


def prometheus(port: int, agent: str, folder: Path) -> list[str | Path]:
    """Return the command of a Prometheus that scrapes passing instances with the tag `metrics`."""
    job = {
        "job_name": "services",
        "scrape_interval": "1s",
        "consul_sd_configs": [{"server": agent, "tags": ["metrics"], "refresh_interval": "1s"}],
        "relabel_configs": [
            {"source_labels": ["__meta_consul_health"], "regex": "passing", "action": "keep"},
            # Prometheus merges targets whose labels are equal.
            {"source_labels": ["__meta_consul_service"], "target_label": "service"},
        ],
    }
    file = folder / "prometheus.yml"
    file.write_text(json.dumps({"scrape_configs": [job]}))
    return [
        installed("prometheus-consul", "bin/prometheus"),
        f"--config.file={file}",
        f"--storage.tsdb.path={folder / 'samples'}",
        f"--web.listen-address=127.0.0.1:{port}",
    ]


def test_targets_follow_both_kinds_of_registration(
    member: CoordinatorProcess, agent: str, tmp_path: Path
) -> None:
    """Instances of the agent and of the SDK are scraped, and dropped when they fail or leave."""
    port = free_port()

    def scraped() -> dict[str, dict[str, str]]:
        answer = fetch(f"http://127.0.0.1:{port}/api/v1/targets")
        targets = answer["data"]["activeTargets"] if answer else []
        labels = [target["discoveredLabels"] for target in targets if target["health"] == "up"]
        return {each["__meta_consul_service"]: each for each in labels}

    with (
        started(prometheus(port, agent, tmp_path), tmp_path / "prometheus.log"),
        httpx.Client(base_url=f"http://{agent}/v1/agent/", trust_env=False) as http,
        Client(member.url) as client,
    ):
        # Both instances point at Prometheus itself, which has metrics to scrape.
        billing = {"Name": "billing", "Port": port, "Tags": ["metrics"], "Meta": {"team": "shop"}}
        check = {"TTL": "10m", "Status": "passing"}
        http.put("service/register", json={**billing, "Check": check}).raise_for_status()
        http.put("service/register", json={"Name": "untagged", "Port": port}).raise_for_status()
        with client.services.register("orders", address="127.0.0.1", port=port, tags=["metrics"]):
            block_until("both targets", lambda: scraped().keys() == {"billing", "orders"})
            labels = scraped()["billing"]
            assert labels["__address__"] == f"127.0.0.1:{port}"
            assert labels["__meta_consul_dc"] == "dc1"
            assert labels["__meta_consul_node"] == NODE
            assert labels["__meta_consul_service_metadata_team"] == "shop"

            http.put("check/fail/service:billing").raise_for_status()
            block_until("the failed target's removal", lambda: scraped().keys() == {"orders"})
            http.put("check/pass/service:billing").raise_for_status()
        block_until("only the repaired target", lambda: scraped().keys() == {"billing"})
