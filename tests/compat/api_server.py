"""A real kube-apiserver without nodes."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from coordinator_sdk.testing import free_port, running
from tests.api.credentials.keys import private_pem, public_bytes, rsa_key, written
from tests.deploy.programs import program
from tests.support.certificates import Authority
from tests.support.waiting import PATIENCE_SECONDS, block_until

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


@contextmanager
def api_server(repository: Path, tmp_path: Path) -> Iterator[Kubernetes]:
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
