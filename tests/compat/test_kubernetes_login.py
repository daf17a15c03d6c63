"""A token from a real kube-apiserver logs in, by the commands and manifests of the manual.

There are no nodes, so the test does the kubelet's work: it fills the projected volumes, and runs
the containers' programs on this machine.
"""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from coordinator_sdk.testing import running
from coordinator_sdk.trust import dialling_context
from tests.compat.api_server import Kubernetes, api_server
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(300)]


@pytest.fixture
def kubernetes(repository: Path, tmp_path: Path) -> Iterator[Kubernetes]:
    with api_server(repository, tmp_path) as cluster:
        yield cluster


def steps_of(page: str, heading: str) -> list[tuple[list[str], str]]:
    """Return the commands of a section, each with the output that the page shows."""
    section = page.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    steps = re.findall(r"^\$ (.*)\n((?:[^$`].*\n)*)", section, re.MULTILINE)
    assert steps, heading
    return [(shlex.split(command), shown) for command, shown in steps]


def test_a_pod_logs_in_by_the_manuals_steps(kubernetes: Kubernetes, repository: Path) -> None:
    """The pod gets its role; the default token is refused; a deleted pod's token stays valid."""
    page = (repository / "docs/howto/kubernetes-login.md").read_text()
    kubernetes.kubectl("apply", "--filename", "deploy/kubernetes/coordinator.yaml")
    for words, shown in steps_of(page, "Trust the Kubernetes issuer"):
        assert kubernetes.kubectl(*words[1:]).startswith(shown.partition(" ...")[0].strip())
    context = dialling_context(kubernetes.ca)
    anonymous = httpx.get(f"{kubernetes.url}/openid/v1/jwks", verify=context, trust_env=False)
    assert anonymous.status_code == 403

    members = kubernetes.get("default", "statefulset", "coordinator")["spec"]["template"]["spec"]
    with running(environment=kubernetes.prepare("default", members)) as member:
        ctl, root = Ctl(member.url), ("--user", "root:secret")
        httpx.post(
            f"{member.url}/v1/auth/init", json={"password": "secret"}, trust_env=False
        ).raise_for_status()
        for words, _ in steps_of(page, "Give the accounts a role"):
            ctl.ok(*root, *words[1:])

        shutil.copy(kubernetes.ca, kubernetes.folder / "ca.crt")
        *steps, (_, log) = steps_of(page, "Give a pod its token")
        for words, _ in steps:
            kubernetes.kubectl(*words[1:])
        pod = kubernetes.get("shop", "pod", "orders")["spec"]
        bound = ("--bound-object-kind=Pod", "--bound-object-name=orders")
        file = kubernetes.prepare("shop", pod, *bound)["COORDINATOR_TOKEN_FILE"]

        def in_pod(*words: str) -> subprocess.CompletedProcess[str]:
            return ctl.run(*words, more={"COORDINATOR_TOKEN_FILE": file})

        whoami = in_pod(*pod["containers"][0]["command"][1:])
        assert whoami.stdout.startswith(log), whoami.stderr + member.output()
        lock = ("--namespace", "shop", "lock", "report", "--", "true")
        assert in_pod(*lock).returncode == 0
        assert "permission denied" in in_pod("put", "a", "1").stderr

        default_token = kubernetes.kubectl("create", "token", "orders", "--namespace", "shop")
        refused = ctl.run("auth", "whoami", more={"COORDINATOR_TOKEN": default_token})
        assert "invalid auth token" in refused.stderr

        kubernetes.kubectl("delete", "pod", "orders", "--namespace", "shop", "--force")
        assert in_pod(*lock).returncode == 0
        rule = ctl.ok(*root, "role-rule", "list").splitlines()[1].split()
        ctl.ok(*root, "role-rule", "delete", *rule)
        assert "permission denied" in in_pod(*lock).stderr

        own_token = (kubernetes.folder / "kubernetes/token").read_text().strip()
        assert own_token not in member.output()


def test_the_patch_fits_the_replicas_on_postgresql(kubernetes: Kubernetes) -> None:
    """The same patch mounts the issuers file into the Deployment."""
    for file in ("postgres/kubernetes.yaml", "kubernetes-login/issuers.yaml"):
        kubernetes.kubectl("apply", "--filename", f"deploy/{file}")
    patch = "deploy/kubernetes-login/members-patch.yaml"
    kubernetes.kubectl("patch", "deployment", "coordinator", "--patch-file", patch)
    pod = kubernetes.get("default", "deployment", "coordinator")["spec"]["template"]["spec"]
    assert Path(kubernetes.prepare("default", pod)["COORDINATOR_OIDC_ISSUERS_FILE"]).is_file()
