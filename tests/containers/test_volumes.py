"""The manual's procedures for pods with a new or a lost volume, on Kubernetes."""

import re

import pytest
import yaml

from tests.containers.judged import judged
from tests.containers.manual import filled
from tests.containers.node import Node
from tests.containers.statefulset import (
    AS_ROOT,
    MANIFEST,
    deploy,
    member_id,
    of_pods,
    wait_for_new_pod,
    wait_for_rollout,
    wait_for_voters,
)

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(1500)]

PODS = [f"coordinator-{number}" for number in range(3)]


def test_the_loss_of_all_data_volumes(kubernetes: Node) -> None:
    """The pods back up a new, empty cluster, and the manual's restore still finds the data."""
    *others, members = yaml.safe_load_all(kubernetes.path(MANIFEST).read_text())
    members["spec"]["template"]["spec"]["containers"][0]["args"].append("--backup-interval=10s")
    kubernetes.path(MANIFEST).write_text(yaml.safe_dump_all([*others, members]))
    section = kubernetes.section("Restore a backup")

    def wait_for_a_backup() -> None:
        kubernetes.run("touch /tmp/now")
        kubernetes.wait("find /var/lib/volumes/backups-* -name '*.db' -newer /tmp/now | grep .")

    with judged(kubernetes, *deploy(kubernetes)) as excuses:
        kubernetes.run(f"{AS_ROOT} put kept yes")
        wait_for_a_backup()  # This one may have begun before the write.
        wait_for_a_backup()
        names = kubernetes.run("find /var/lib/volumes/backups-* -name '*.db' -printf '%f\\n'")
        (lost_cluster,) = set(re.findall(r"\b[0-9a-f]{16}(?=-\d{8}T)", names))
        kubernetes.run("kubectl delete persistentvolumeclaim data-coordinator-{0,1,2} --wait=false")
        old = of_pods(kubernetes, "metadata.uid")
        # kubectl can wait forever for the deletion of several pods that are created again.
        kubernetes.run("kubectl delete pods --all --wait=false")
        for pod, uid in zip(PODS, old, strict=True):
            wait_for_new_pod(kubernetes, pod, uid)
        wait_for_rollout(kubernetes)
        refusal = kubernetes.run("kubectl exec coordinator-0 -- coordctl get kept", status=2)
        assert "not yet enabled" in refusal
        wait_for_a_backup()

        choice: dict[str, str] = {}
        for line in section.block("restore.sh"):
            if " ls " in line:
                excuses.restored_revision, choice["FILE"], choice["POD"] = max(
                    (int(file[1]), file[0], pod)
                    for pod in PODS
                    for file in re.finditer(
                        r"\S*?(\d+)\.db\b", kubernetes.run(filled(line, POD=pod))
                    )
                    if lost_cluster in file[0]
                )
                # A file that is not a backup must change nothing.
                kubernetes.run(f"! {section.command('restore.sh').replace('backup.db', MANIFEST)}")
                kubernetes.run("! ls -d /var/lib/volumes/*/data.before-*")
            else:
                kubernetes.type(filled(line, **choice))
        wait_for_voters(kubernetes, 3)
        assert kubernetes.run(f"{AS_ROOT} get kept") == "kept\nyes"
        assert "pause-patch.yaml first" in kubernetes.run(f"! {section.command('restore.sh')}")
        assert len(kubernetes.run("ls /var/lib/volumes/*/data.before-*/state.db").split()) == 3


def test_a_lost_volume(kubernetes: Node) -> None:
    """The pod joins again as a new member."""
    with judged(kubernetes, *deploy(kubernetes)):
        lost = member_id(kubernetes, "coordinator-2")
        for line in kubernetes.section("Replace a lost volume").block("member remove"):
            kubernetes.type(filled(line, ID=lost))
        wait_for_voters(kubernetes, 3)
        assert member_id(kubernetes, "coordinator-2") != lost


def test_a_pod_is_added_and_removed(kubernetes: Node) -> None:
    """The fourth pod becomes a voter, survives another apply, and does not wait out its hook."""
    with judged(kubernetes, *deploy(kubernetes)):
        kubernetes.type(*kubernetes.section("Add a pod").block("member add"))
        kubernetes.run(f"kubectl apply --filename {MANIFEST}")
        wait_for_voters(kubernetes, 4)

        remove = kubernetes.section("Replace a lost volume").command("member remove")
        kubernetes.type(filled(remove, ID=member_id(kubernetes, "coordinator-3")))
        kubernetes.run("kubectl scale statefulset coordinator --replicas=3")
        kubernetes.run("kubectl delete persistentvolumeclaim data-coordinator-3 --timeout=2m")
        wait_for_voters(kubernetes, 3)
        assert of_pods(kubernetes, "metadata.name") == PODS


def test_a_rollout_beside_a_lost_volume(kubernetes: Node) -> None:
    """Kubernetes deletes coordinator-2, which keeps serving until coordinator-1 votes again."""
    steps = kubernetes.section("Replace a lost volume").block("member remove")
    with judged(kubernetes, *deploy(kubernetes)):
        lost = member_id(kubernetes, "coordinator-1")
        steps = [filled(line, ID=lost).replace("coordinator-2", "coordinator-1") for line in steps]
        kubernetes.type(*steps[:2])
        kubernetes.run(kubernetes.section("Restart or upgrade").command("rollout restart"))
        kubernetes.wait("kubectl get pod coordinator-2 | grep Terminating")
        kubernetes.wait("kubectl logs coordinator-1 | grep 'has run at this address before'")
        kubernetes.type(*steps[2:])
        wait_for_voters(kubernetes, 3)
