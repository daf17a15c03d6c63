"""A real API server and controller manager run the manifests under the `restricted` policy.

There are no nodes, so the test reports pods as ready, and no container runs.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.compat.api_server import ADMIN, Kubernetes, api_server
from tests.deploy.programs import program
from tests.support.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(600)]

MANIFEST = "deploy/kubernetes/coordinator.yaml"
LOGIN_PATCH = "deploy/kubernetes-login/members-patch.yaml"
APPLY = ("apply", "--validate=strict", "--warnings-as-errors", "--filename")
READY = {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}
CONTROLLERS = "statefulset,deployment,replicaset,serviceaccount,disruption,garbagecollector"


def definition_of(kind: str) -> str:
    """Define a kind of cert-manager, without its schema."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": "cert-manager.io",
        "scope": "Namespaced",
        "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return json.dumps({**head, "metadata": {"name": f"{plural}.cert-manager.io"}, "spec": spec})


@pytest.fixture
def kubernetes(repository: Path, tmp_path: Path) -> Iterator[Kubernetes]:
    """Run both programs, and check that the policy rejects an ordinary pod."""
    manager = program(repository, "kubernetes/bin/kube-controller-manager")
    with api_server(repository, tmp_path) as cluster, (tmp_path / "manager.log").open("wb") as log:
        server = {"server": cluster.url, "certificate-authority": cluster.ca}
        config = {
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": ADMIN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (tmp_path / "kubeconfig").write_text(json.dumps(config))
        for kind in ("Issuer", "Certificate"):
            cluster.kubectl("create", "--filename=-", stdin=definition_of(kind))
        labels = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("enforce", "warn")]
        cluster.kubectl("label", "namespace", "default", *labels)
        flags = ["--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false"]
        command = [str(manager), *flags, f"--controllers={CONTROLLERS}"]
        process = subprocess.Popen(command, stdout=log, stderr=log, cwd=tmp_path)
        try:
            account = "/api/v1/namespaces/default/serviceaccounts/default"
            block_until(f"the controllers; see {log.name}", lambda: cluster.serves(account))
            assert "violates PodSecurity" in cluster.try_kubectl("run", "a", "--image=a").stderr
            yield cluster
        finally:
            process.kill()
            process.wait()


def start_pods(kubernetes: Kubernetes) -> list[Any]:
    """Report new pods as ready; return those that already were."""
    pods = json.loads(kubernetes.kubectl("get", "pods", "--output=json"))["items"]
    for pod in pods:
        if pod["status"]["phase"] != "Running":
            name, patch = pod["metadata"]["name"], json.dumps(READY)
            kubernetes.try_kubectl("patch", "pod", name, "--subresource=status", "--patch", patch)
    return [pod for pod in pods if pod["status"]["phase"] == "Running"]


def containers(kubernetes: Kubernetes, count: int) -> list[Any]:
    """Wait until exactly this many pods are ready, and return their containers."""
    block_until(f"{count} pods", lambda: len(start_pods(kubernetes)) == count)
    return [pod["spec"]["containers"][0] for pod in start_pods(kubernetes)]


def shell(kubernetes: Kubernetes, line: str, ready_min: int = 0) -> None:
    """Run a line of the manual while pods start, of which ``ready_min`` must always be ready."""
    folder, path = kubernetes.folder, f"{kubernetes.program.parent}:{os.defpath}"
    variables = {"HOME": str(folder), "KUBECONFIG": str(folder / "kubeconfig"), "PATH": path}
    with subprocess.Popen(line.split(), cwd=folder, env=variables) as process:
        try:
            while process.poll() is None:
                assert len(start_pods(kubernetes)) >= ready_min
        finally:
            process.kill()
    assert process.returncode == 0, line


def steps(repository: Path, heading: str) -> list[str]:
    """Return the first block of commands under a heading, except those that need a container."""
    section = (repository / "docs/howto/deploy.md").read_text().partition(f"# {heading}\n")[2]
    return re.findall(r"^\$ (kubectl (?!exec).*)", section.split("```")[1], re.MULTILINE)


def test_the_cluster_keeps_its_size_and_pauses_for_a_restore(
    kubernetes: Kubernetes, repository: Path
) -> None:
    """The manual's commands create three pods; a fourth survives another apply."""
    for line in steps(repository, "Kubernetes"):
        shell(kubernetes, line)
    members = containers(kubernetes, 3)
    kubernetes.get("default", "persistentvolumeclaim", "backups-coordinator-2")
    for line in steps(repository, "Add a pod"):
        shell(kubernetes, line)
    kubernetes.kubectl(*APPLY, "deploy/kubernetes")
    assert kubernetes.get("default", "statefulset", "coordinator")["spec"]["replicas"] == 4
    containers(kubernetes, 4)
    restore = steps(repository, "Restore a backup")
    for line in restore[:3]:
        shell(kubernetes, line)
    for paused in containers(kubernetes, 4):
        assert {"name": "MEMBER_PAUSED", "value": "true"} in paused["env"]
        assert [name for name in paused if name.endswith(("Probe", "args"))] == []
    for line in restore[3:]:
        shell(kubernetes, line)
    assert containers(kubernetes, 3) == members


def test_an_earlier_statefulset_gets_the_backup_volume(kubernetes: Kubernetes) -> None:
    """A plain apply changes nothing. The script replaces one pod at a time, and keeps the size."""
    *others, earlier = yaml.safe_load_all((kubernetes.folder / MANIFEST).read_text())
    spec = earlier["spec"]
    spec["replicas"] = 3
    del spec["volumeClaimTemplates"][1]
    del spec["template"]["spec"]["containers"][0]["volumeMounts"][1]
    kubernetes.kubectl(*APPLY, "-", stdin=yaml.safe_dump_all([*others, earlier]))
    kubernetes.kubectl(*APPLY, "deploy/kubernetes-login/issuers.yaml")
    kubernetes.kubectl("scale", "statefulset", "coordinator", "--replicas=5")
    containers(kubernetes, 5)
    assert "is invalid" in kubernetes.try_kubectl(*APPLY, MANIFEST).stderr
    shell(kubernetes, f"sh deploy/kubernetes-backups/add-volume.sh {MANIFEST} {LOGIN_PATCH}", 4)
    kubernetes.kubectl(*APPLY, MANIFEST)
    assert kubernetes.get("default", "statefulset", "coordinator")["spec"]["replicas"] == 5
    for container in containers(kubernetes, 5):
        assert {"backups", "kubernetes"} < {mount["name"] for mount in container["volumeMounts"]}


def test_the_other_workloads_get_their_pods(kubernetes: Kubernetes) -> None:
    """The policy admits the replicas on PostgreSQL, also with the login patch, and the client."""
    for file in ("postgres/kubernetes", "kubernetes-login/issuers", "kubernetes-login/client"):
        kubernetes.kubectl(*APPLY, f"deploy/{file}.yaml")
    containers(kubernetes, 4)
    without_pauses = '{"spec": {"minReadySeconds": 0}}'
    kubernetes.kubectl("patch", "deployment", "coordinator", "--patch", without_pauses)
    kubernetes.kubectl("patch", "deployment", "coordinator", "--patch-file", LOGIN_PATCH)
    shell(kubernetes, "kubectl rollout status deployment coordinator --timeout=2m")
