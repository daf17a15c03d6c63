"""The sizing page, the memory warning and the manifests follow the measured formulas."""

import json
import re
from typing import Any

import yaml

from coordinator.cli.server import memory_limit
from coordinator.config import Config, resolve
from coordinator.config.engines import SMALLER
from tests.bench.capacity.page import DETAILS, PAGE, RESULTS, formula, render, render_peaks
from tests.bench.report import ROOT

RESULT = json.loads(RESULTS.read_text())
MEMORY, DISK, BACKUP = (formula(RESULT, name) for name in ("memory", "disk", "backup"))


def workload(file: str) -> Any:
    """Return the specification of the StatefulSet or Deployment in a manifest."""
    return list(yaml.safe_load_all((ROOT / "deploy" / file).read_text()))[-1]["spec"]


def requested(spec: Any, resource: str) -> int:
    """Return the bytes that a container or a claim requests."""
    return int(spec["resources"]["requests"][resource].removesuffix("Gi")) << 30


def test_the_page_and_the_warning_use_the_measurements() -> None:
    """Neither can drift from the recorded results."""
    assert render(RESULT) in PAGE.read_text()
    assert render_peaks(RESULT) in DETAILS.read_text()
    assert MEMORY.base == memory_limit.BASE_BYTES
    assert MEMORY.factor == memory_limit.BYTES_PER_QUOTA_BYTE
    assert BACKUP.base == 0, "the page shows no fixed part for a backup"


def test_the_manifests_fit_the_quota_of_a_new_cluster() -> None:
    """Memory, data and the full retention of backups fit what is requested."""
    members = workload("kubernetes/coordinator.yaml")
    (member,) = members["template"]["spec"]["containers"]
    command = rf"configmap {member['envFrom'][0]['configMapRef']['name']} --from-literal=(.+)=(.+)"
    variables = re.findall(command, (ROOT / "docs/operating/containers.md").read_text())
    quota = resolve({}, dict(variables)).quota_backend_bytes
    data, backups = (requested(one["spec"], "storage") for one in members["volumeClaimTemplates"])
    assert requested(member, "memory") >= MEMORY.at(quota)
    assert data >= DISK.at(quota)
    assert backups >= (Config().backups_kept + 1) * BACKUP.at(quota)
    (replica,) = workload("postgres/kubernetes.yaml")["template"]["spec"]["containers"]
    assert requested(replica, "memory") >= MEMORY.at(SMALLER["quota_backend_bytes"])


def test_the_files_apply_to_an_existing_cluster() -> None:
    """The immutable claims are as released, the ConfigMap is optional, and no file sets a quota."""
    members = workload("kubernetes/coordinator.yaml")
    sizes = [requested(one["spec"], "storage") for one in members["volumeClaimTemplates"]]
    assert sizes == [10 << 30, 50 << 30]
    assert members["template"]["spec"]["containers"][0]["envFrom"][0]["configMapRef"]["optional"]
    for file in (ROOT / "deploy").rglob("*ml"):
        assert not re.search("(?i)quota.backend.bytes", file.read_text()), file
