"""Pods log in with their service account, to the StatefulSet and to the replicas on PostgreSQL."""

import pytest

from tests.containers.judged import judged
from tests.containers.node import PASSWORD, Node
from tests.containers.statefulset import TRUST, create_tls_secrets, deploy, of_pods

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(1500)]

SERVICE = f"COORDINATOR_ENDPOINTS=https://coordinator.default.svc:2379 {TRUST}"
AS_ROOT = f"{SERVICE} coordctl --user root:{PASSWORD}"


def follow_the_page(node: Node, workload: str) -> None:
    """Type the page's commands in one go, and require the output that it shows."""
    trust = node.section("Trust the Kubernetes issuer", "security")
    assert node.run(trust.command("openid-configuration")).partition(",")[0] in trust.text
    node.type(*(line.replace("statefulset", workload) for line in trust.block("kubectl patch")))
    for line in node.section("Give the accounts a role", "security").block("role add"):
        node.run(line.replace("coordctl", AS_ROOT))

    node.run("cp certs/ca.pem ca.crt")
    pod = node.section("Give a pod its token", "security")
    create_namespace, *steps = pod.block("kubectl logs")
    restrict = "kubectl label namespace shop pod-security.kubernetes.io/enforce=restricted"
    shown = pod.text.partition(steps[-1])[2].partition("```")[0].strip()
    assert shown
    assert node.type(create_namespace, restrict, *steps).startswith(shown)


def test_the_postgresql_manifests(kubernetes: Node) -> None:
    """The replicas serve behind their Service, also while the login patch replaces them."""
    kubernetes.start("postgres")
    sql = (
        kubernetes.section("PostgreSQL", "../extras/shared-log")
        .text.split("```")[1]
        .removeprefix("sql")
    )
    kubernetes.path("/tmp/setup.sql").write_text(sql.replace("…", PASSWORD))
    kubernetes.run("runuser --user postgres -- psql --set ON_ERROR_STOP=1 </tmp/setup.sql")
    create_tls_secrets(kubernetes)
    cert_manager = "--filename deploy/kubernetes/certificates.yaml"
    for line in kubernetes.section("Replicas", "../extras/shared-log").block("kubectl apply"):
        kubernetes.type(line.replace("…", PASSWORD).replace(cert_manager, ""))
    key = kubernetes.run(f"{AS_ROOT} api-key create root 2>/dev/null")
    with judged(kubernetes, SERVICE, f"COORDINATOR_API_KEY={key}"):
        old = of_pods(kubernetes, "metadata.name")
        assert len(old) == 3
        follow_the_page(kubernetes, "deployment")
        kubernetes.run(f"kubectl wait --for=delete --timeout=2m pod {' '.join(old)}")


def test_the_service_account_login(kubernetes: Node) -> None:
    """The pod gets its role; the default token is refused; a deleted pod's token stays valid."""
    with judged(kubernetes, *deploy(kubernetes)):
        follow_the_page(kubernetes, "statefulset")

        create = "kubectl create token orders --namespace shop"
        as_pod = f"{SERVICE} COORDINATOR_TOKEN_FILE=token coordctl"
        lock = f"{as_pod} --namespace shop lock report -- true"
        kubernetes.run(f"{create} >token")
        assert "invalid auth token" in kubernetes.run(f"! {as_pod} auth whoami")

        bound = "--bound-object-kind Pod --bound-object-name orders"
        kubernetes.run(f"{create} --audience coordinator {bound} >token")
        kubernetes.run("kubectl delete pod orders --namespace shop")
        kubernetes.run(lock)
        assert "permission denied" in kubernetes.run(f"! {as_pod} put a 1")
        rule = kubernetes.run(f"{AS_ROOT} role-rule list").splitlines()[1]
        kubernetes.run(f"{AS_ROOT} role-rule delete {rule}")
        assert "permission denied" in kubernetes.run(f"! {lock}")

        own_token = "kubectl exec coordinator-0 -- cat /etc/coordinator/kubernetes/token"
        assert kubernetes.run(own_token) not in kubernetes.run("kubectl logs coordinator-0")
