"""A token from a real kube-apiserver logs in, by the commands and manifests of the manual.

There are no nodes, so the test does the kubelet's work: it fills the projected volumes, and runs
the containers' programs on this machine.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest

from coordinator_sdk.testing import free_port, running
from coordinator_sdk.trust import dialling_context
from tests.api.credentials.keys import private_pem, public_bytes, rsa_key, written
from tests.deploy.programs import program
from tests.support.certificates import Authority
from tests.support.ctl import Ctl
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(300)]

ISSUER = "https://kubernetes.default.svc.cluster.local"
ADMIN = "of-this-test"


@dataclass
class Kubernetes:
    """An API server with RBAC, and its administrator's kubectl, which runs in ``folder``."""

    program: Path
    folder: Path
    url: str
    ca: str

    def try_kubectl(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        flags = (f"--server={self.url}", f"--certificate-authority={self.ca}", f"--token={ADMIN}")
        return subprocess.run(
            [self.program, *flags, *words],
            input=stdin,
            cwd=self.folder,
            env={"HOME": str(self.folder), "KUBECONFIG": os.devnull},
            capture_output=True,
            text=True,
            timeout=PATIENCE_SECONDS,
            check=False,
        )

    def kubectl(self, *words: str, stdin: str = "") -> str:
        done = self.try_kubectl(*words, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def serves(self, path: str) -> bool:
        return self.try_kubectl("get", "--raw", path).returncode == 0

    def get(self, namespace: str, kind: str, name: str) -> Any:
        return json.loads(self.kubectl("get", "--namespace", namespace, kind, name, "-o", "json"))

    def prepare(self, namespace: str, pod: Any, *token_flags: str) -> dict[str, str]:
        """Fill a pod's projected volume; return its variables, with the paths of this machine."""
        (container,) = pod["containers"]
        (volume,) = [each for each in pod["volumes"] if "projected" in each]
        (mount,) = [each for each in container["volumeMounts"] if each["name"] == volume["name"]]
        folder = self.folder / volume["name"]
        folder.mkdir()

        def local(text: str) -> str:
            text = text.replace(mount["mountPath"], str(folder))
            return text.replace("https://kubernetes.default.svc/", f"{self.url}/")

        for source in volume["projected"]["sources"]:
            if wanted := source.get("serviceAccountToken"):
                words = ["create", "token", pod["serviceAccountName"], "--namespace", namespace]
                words += [f"--duration={wanted['expirationSeconds']}s", *token_flags]
                words += [f"--audience={wanted['audience']}"] if "audience" in wanted else []
                files = {wanted["path"]: self.kubectl(*words)}
            else:
                files = self.get(namespace, "configmap", source["configMap"]["name"])["data"]
            for name, text in files.items():
                (folder / name).write_text(local(text))
        values = {each["name"]: each.get("value", "") for each in container["env"]}
        return {name: local(text) for name, text in values.items() if mount["mountPath"] in text}


@pytest.fixture
def kubernetes(repository: Path, tmp_path: Path) -> Iterator[Kubernetes]:
    """Run an API server on loopback, with a member as its etcd."""
    server = program(repository, "kubernetes/bin/kube-apiserver")
    kubectl = program(repository, "kubectl/bin/kubectl")
    authority, port = Authority(tmp_path), free_port()
    certificate, key = authority.issue("apiserver")
    signing = written(tmp_path, "accounts.key", private_pem(rsa_key()))
    public = written(tmp_path, "accounts.pub", public_bytes(rsa_key()))
    admins = written(tmp_path, "tokens.csv", f'{ADMIN},admin,admin,"system:masters"\n'.encode())
    shutil.copytree(repository / "deploy", tmp_path / "deploy")
    cluster = Kubernetes(kubectl, tmp_path, f"https://127.0.0.1:{port}", authority.file)
    with running() as etcd, (tmp_path / "apiserver.log").open("wb") as log:
        flags = [
            *(f"--etcd-servers={etcd.url}", f"--secure-port={port}", "--bind-address=127.0.0.1"),
            *("--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"),
            *(f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}"),
            *("--authorization-mode=RBAC", f"--token-auth-file={admins}"),
            *("--service-cluster-ip-range=10.0.0.0/24", f"--service-account-issuer={ISSUER}"),
            f"--service-account-key-file={public}",
            f"--service-account-signing-key-file={signing}",
        ]
        process = subprocess.Popen([server, *flags], stdout=log, stderr=log, cwd=tmp_path)
        try:
            for path in ("/readyz", "/api/v1/namespaces/default"):
                block_until(f"{path}; see {log.name}", partial(cluster.serves, path))
            # Otherwise the work of the controller manager.
            root_ca = f"--from-file=ca.crt={authority.file}"
            cluster.kubectl("create", "configmap", "kube-root-ca.crt", root_ca)
            yield cluster
        finally:
            process.kill()
            process.wait()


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
