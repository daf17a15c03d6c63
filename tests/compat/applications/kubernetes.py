"""Kubernetes' API server: objects, pages, conflicts and watches, while its members are killed."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.compat.applications.application import Application
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster, killed_in_turn
from tests.support.waiting import poll

URL = "https://127.0.0.1:6443"
TOKEN = "of-this-test"
MAPS = "/api/v1/namespaces/default/configmaps"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
DEFINITION: dict[str, Any] = {
    "metadata": {"name": "shops.example.org"},
    "spec": {
        "group": "example.org",
        "names": {"plural": "shops", "singular": "shop", "kind": "Shop"},
        "scope": "Cluster",
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": True,
                    }
                },
            }
        ],
    },
}


def arguments(members: StaticCluster, folder: Path) -> list[str]:
    """Write keys and tokens; give the flags of the API server."""
    key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    secret, public = folder / "accounts.key", folder / "accounts.pub"
    secret.write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )
    )
    public.write_bytes(
        key.public_key().public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )
    )
    (folder / "tokens.csv").write_text(f'{TOKEN},admin,admin,"system:masters"\n')
    servers = ",".join(f"http://{endpoint}" for endpoint in members.endpoints)
    return [
        f"--etcd-servers={servers}",
        *("--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port=6443"),
        *(f"--cert-dir={folder / 'certificates'}", f"--token-auth-file={folder / 'tokens.csv'}"),
        *("--authorization-mode=AlwaysAllow", "--service-cluster-ip-range=10.0.0.0/24"),
        *("--endpoint-reconciler-type=none", "--service-account-issuer=https://127.0.0.1"),
        *(f"--service-account-key-file={public}", f"--service-account-signing-key-file={secret}"),
    ]


@contextlib.asynccontextmanager
async def watching(http: httpx.AsyncClient, revision: str) -> AsyncIterator[AsyncIterator[Any]]:
    """Follow the config maps from a revision on."""
    parameters = {"watch": "true", "resourceVersion": revision}
    async with http.stream("GET", MAPS, params=parameters, timeout=None) as answer:
        yield (json.loads(line) async for line in answer.aiter_lines())


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Work with objects by way of the API server, then write on while its members are killed."""
    checks = Checks()
    with (folder / "apiserver.log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(
            installed / KUBERNETES.program,
            *arguments(members, folder),
            stdout=log,
            stderr=log,
            cwd=folder,
        )
    http = httpx.AsyncClient(
        base_url=URL,
        verify=False,
        trust_env=False,
        timeout=30,
        headers={"Authorization": f"Bearer {TOKEN}"},
    )

    async def answers(path: str) -> bool:
        with contextlib.suppress(httpx.HTTPError):
            return (await http.get(path)).status_code == 200
        return False

    async def write(name: str) -> bool:
        with contextlib.suppress(httpx.HTTPError):
            answer = await http.post(MAPS, json={"metadata": {"name": name}, "data": {"a": "1"}})
            return answer.status_code in (201, 409)
        return False

    try:
        async with checks.check("it gets ready"):
            await poll(lambda: answers("/readyz"))
            await poll(lambda: answers("/api/v1/namespaces/default"))
        async with checks.check("objects are listed in pages"):
            await _pages(http, write)
        async with checks.check("a write on an old version is refused"):
            await _conflict(http)
        async with checks.check("a watch tells each change in order"):
            await _changes(http, write)
        async with checks.check("kinds of one's own"):
            (await http.post(DEFINITIONS, json=DEFINITION)).raise_for_status()
            await poll(lambda: answers("/apis/example.org/v1/shops"))
            body = {"apiVersion": "example.org/v1", "kind": "Shop", "metadata": {"name": "one"}}
            (await http.post("/apis/example.org/v1/shops", json=body)).raise_for_status()
        async with checks.check("nothing is lost while members are killed in turn"):
            await _through_kills(http, write, members)
    finally:
        process.kill()
        await process.wait()
        await http.aclose()
    return checks


async def _pages(http: httpx.AsyncClient, write: Any) -> None:
    for number in range(25):
        assert await write(f"page-{number:02}")
    found: list[str] = []
    more = ""
    while more or not found:
        parameters = {"limit": "10", "continue": more}
        answer = (await http.get(MAPS, params=parameters)).raise_for_status().json()
        found += [record["metadata"]["name"] for record in answer["items"]]
        more = answer["metadata"].get("continue", "")
    assert [name for name in found if name.startswith("page-")] == [
        f"page-{number:02}" for number in range(25)
    ]


async def _conflict(http: httpx.AsyncClient) -> None:
    former = (await http.get(f"{MAPS}/page-00")).json()
    changed = former | {"data": {"a": "2"}}
    assert (await http.put(f"{MAPS}/page-00", json=changed)).status_code == 200
    assert (await http.put(f"{MAPS}/page-00", json=changed)).status_code == 409


async def _changes(http: httpx.AsyncClient, write: Any) -> None:
    revision = (await http.get(MAPS)).json()["metadata"]["resourceVersion"]
    assert await write("watched")
    patch = {"Content-Type": "application/merge-patch+json"}
    await http.patch(f"{MAPS}/watched", json={"data": {"a": "2"}}, headers=patch)
    await http.delete(f"{MAPS}/watched")
    async with watching(http, revision) as events:
        seen = [(await anext(events))["type"] for _ in range(3)]
    assert seen == ["ADDED", "MODIFIED", "DELETED"]


async def _through_kills(http: httpx.AsyncClient, write: Any, members: StaticCluster) -> None:
    revision = (await http.get(MAPS)).json()["metadata"]["resourceVersion"]
    written: list[str] = []
    async with killed_in_turn(members, 4) as restarted:
        while len(restarted) < len(members.endpoints):
            name = f"kept-{len(written):05}"
            while not await write(name):
                pass
            written.append(name)
    listed = {record["metadata"]["name"] for record in (await http.get(MAPS)).json()["items"]}
    assert set(written) <= listed
    async with watching(http, revision) as events:
        assert [(await anext(events))["object"]["metadata"]["name"] for _ in written] == written


KUBERNETES = Application(
    "Kubernetes API server",
    "Objects, pagination, conflicts, watches, custom resources; members killed in turn",
    "kubernetes/bin/kube-apiserver",
    ("--version",),
    run,
    members=3,
)
