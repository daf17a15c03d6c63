"""Kubernetes replaces the StatefulSet's pods, and the application loses nothing."""

import json

import pytest
import yaml

from coordinator_sdk import __version__
from tests.containers.judged import judged
from tests.containers.node import PASSWORD, Node
from tests.containers.statefulset import (
    AS_ROOT,
    MANIFEST,
    TRUST,
    deploy,
    of_pods,
    wait_for_new_pod,
    wait_for_voters,
)

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(1500)]

HOOK_SECONDS = 240
"""How long the manifest lets a stopping pod wait."""


def test_two_overlapping_rollouts(kubernetes: Node) -> None:
    """A second change makes Kubernetes delete coordinator-2 while coordinator-1 is down."""
    restart = kubernetes.section("Restart or upgrade").command("rollout restart")
    with judged(kubernetes, *deploy(kubernetes)):
        old = of_pods(kubernetes, "metadata.uid")[1]
        kubernetes.run("kubectl set resources statefulset coordinator --requests=memory=2100Mi")
        wait_for_new_pod(kubernetes, "coordinator-1", old)
        kubernetes.run(restart)
        kubernetes.wait(
            "kubectl get pods >/tmp/pods && grep 'coordinator-2.*Terminating' /tmp/pods"
        )
        assert "0/1" in kubernetes.run("grep coordinator-1 /tmp/pods"), "they did not overlap"
        wait_for_voters(kubernetes, 3)


def test_one_rollout(kubernetes: Node) -> None:
    """The manual's restart replaces every pod. Deleting all of them does not wait out the hook."""
    with judged(kubernetes, *deploy(kubernetes)):
        before = set(of_pods(kubernetes, "metadata.uid"))
        kubernetes.type(*kubernetes.section("Restart or upgrade").block("rollout restart"))
        assert before.isdisjoint(of_pods(kubernetes, "metadata.uid"))
    delete = "kubectl delete statefulset coordinator --cascade=foreground"
    kubernetes.run(delete, seconds=HOOK_SECONDS // 2)


def test_an_upgrade_from_the_last_release(kubernetes: Node) -> None:
    """The new manifest applies over that of the last release."""
    versions = f"{AS_ROOT} endpoint status --cluster"
    with judged(kubernetes, *deploy(kubernetes, f"/previous/{MANIFEST}")):
        assert __version__ not in kubernetes.run(f"{AS_ROOT} endpoint status")
        before, _, after = kubernetes.section("Restart or upgrade").block("rollout restart")
        kubernetes.type(before, f"kubectl apply --filename {MANIFEST}", after)
        wait_for_voters(kubernetes, 3)
        assert kubernetes.run(versions).count(__version__) == 3


def test_an_earlier_statefulset_gets_the_backup_volume(kubernetes: Node) -> None:
    """A plain apply is refused. The script keeps the size, and applies the patches again."""
    *others, earlier = yaml.safe_load_all(kubernetes.path(f"/previous/{MANIFEST}").read_text())
    (container,) = earlier["spec"]["template"]["spec"]["containers"]
    earlier["spec"]["replicas"] = 1  # The script must keep the size that `kubectl scale` sets.
    del earlier["spec"]["volumeClaimTemplates"][1], container["volumeMounts"][1]
    container["args"].remove("--backup-dir=/backups")
    kubernetes.path("earlier.yaml").write_text(yaml.safe_dump_all([*others, earlier]))
    notes = kubernetes.section("Upgrading to 0.7.0", "../../UPGRADING-EARLIER")
    script = notes.command("add-volume.sh")
    with judged(kubernetes, *deploy(kubernetes, "earlier.yaml")):
        kubernetes.run("kubectl apply --filename deploy/kubernetes-login/issuers.yaml")
        assert "is invalid" in kubernetes.run(f"kubectl apply --filename {MANIFEST}", status=1)
        kubernetes.run(f"{script} deploy/kubernetes-login/members-patch.yaml")
        kubernetes.run(f"kubectl apply --filename {MANIFEST}")
        wait_for_voters(kubernetes, 3)
        volumes = of_pods(kubernetes, "spec.volumes[*].name")
        assert volumes.count("backups") == volumes.count("kubernetes") == 3


def eviction(pod: str) -> str:
    """Return a command that evicts a pod, as `kubectl drain` does."""
    body = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    path = f"/api/v1/namespaces/default/pods/{pod}/eviction"
    return f"echo '{body}' | kubectl create --raw {path} --filename -"


def test_an_eviction_and_the_checks_from_a_workstation(kubernetes: Node) -> None:
    """The disruption budget refuses a second eviction. Afterward, the manual's checks pass."""
    with judged(kubernetes, *deploy(kubernetes)):
        old = of_pods(kubernetes, "metadata.uid")[1]
        kubernetes.run(eviction("coordinator-1"))
        assert "disruption budget" in kubernetes.run(eviction("coordinator-2"), status=1)
        wait_for_new_pod(kubernetes, "coordinator-1", old)
        wait_for_voters(kubernetes, 3)

    section = kubernetes.section("Open the dashboard")
    url = section.command("https://")
    kubernetes.type(section.command("doctor"))
    kubernetes.background(section.command("port-forward"))
    kubernetes.wait(f"curl --fail --cacert certs/ca.pem {url} | grep -i '<html'")
    kubernetes.path("/etc/resolv.conf").write_text("")  # A workstation lacks the cluster's DNS.
    coordctl = f"{TRUST} coordctl --endpoints {url} --user root:{PASSWORD}"
    kubernetes.run(f"{coordctl} put a 1")
    report = kubernetes.run(f"{coordctl} doctor", status=None)
    assert "leader" in report
    assert "voters are reachable" not in report
