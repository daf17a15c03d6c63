"""The deployment files for replicas on PostgreSQL are valid for the tools that read them."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml

from coordinator.config import setting_fields
from coordinator_sdk import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.deploy.linters import run
from tests.deploy.programs import program
from tests.support.processes import START_SECONDS, start


@pytest.fixture
def folder(repository: Path) -> Path:
    """Return where the files are."""
    return repository / "deploy/postgres"


@pytest.mark.medium
def test_the_manifests_fit_their_schemas(repository: Path, folder: Path) -> None:
    """Kubernetes knows every field of the manifests."""
    judge = program(repository, "deploy/bin/kubernetes-validate")
    assert run(judge, "--strict", folder / "kubernetes.yaml").count(" passed ") == 3


def test_the_manifests_refer_to_each_other(
    folder: Path, manifests: dict[tuple[str, str], Any]
) -> None:
    """Service, disruption budget and pods match; no volume is persistent; every flag exists."""
    service, budget, deployment = yaml.safe_load_all((folder / "kubernetes.yaml").read_text())
    pods = deployment["spec"]["template"]
    labels = pods["metadata"]["labels"]
    assert service["spec"]["selector"] == budget["spec"]["selector"]["matchLabels"] == labels
    assert deployment["spec"]["selector"]["matchLabels"] == labels
    volumes = {volume["name"]: volume for volume in pods["spec"]["volumes"]}
    assert {kind for volume in volumes.values() for kind in volume} == {
        "name",
        "secret",
        "emptyDir",
    }
    certificate = manifests["Certificate", "coordinator-tls"]["spec"]
    assert volumes["tls"]["secret"]["secretName"] == certificate["secretName"]
    (container,) = pods["spec"]["containers"]
    assert {mount["name"] for mount in container["volumeMounts"]} == volumes.keys()
    flags = {word[2:].partition("=")[0] for word in container["args"][1:]}
    assert {"engine", "postgres-password-file"} <= flags <= set(setting_fields())


@pytest.mark.slow
@pytest.mark.process
async def test_a_replica_stays_in_the_service_without_its_log(folder: Path, tmp_path: Path) -> None:
    """All probes of the Deployment pass while the log's system is down, as reads still work."""
    *_, deployment = yaml.safe_load_all((folder / "kubernetes.yaml").read_text())
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    # The probes are the same on every engine, and a member can stand in for etcd.
    system = CoordinatorProcess(tmp_path / "system")
    options = ("--engine=etcd", f"--etcd-endpoints={system.url}")
    replica = CoordinatorProcess(tmp_path / "replica", options=options)
    try:
        await start(system)
        await start(replica)
        async with (
            Client(replica.url) as client,
            httpx.AsyncClient(base_url=replica.url, trust_env=False) as kubelet,
            asyncio.timeout(START_SECONDS),
        ):
            await client.kv.put("key", "value")
            system.kill()
            while (await kubelet.get("/readyz")).is_success:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
            for kind in ("startup", "liveness", "readiness"):
                assert (await kubelet.get(container[f"{kind}Probe"]["httpGet"]["path"])).is_success
            entry = await client.kv.get("key", serializable=True)
            assert entry is not None
            assert entry.value == b"value"
    finally:
        replica.kill()
        system.kill()


def test_compose_publishes_only_local_ports(folder: Path) -> None:
    """Ports are reachable only from this machine, and every setting exists."""
    text = (folder / "compose.yaml").read_text()
    services = yaml.safe_load(text)["services"]
    ports = [port for service in services.values() for port in service.get("ports", [])]
    assert len(ports) == 2
    assert all(port.startswith("127.0.0.1:") for port in ports)
    names = set(re.findall(r"\bCOORDINATOR_([A-Z_]+)(?=: )", text))
    flags = {name.replace("-", "_").upper() for name in setting_fields()}
    assert {"ENGINE", "POSTGRES_URL"} <= names
    assert names - flags == {"POSTGRES_PASSWORD"}
