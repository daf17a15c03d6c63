"""Three members with mutual TLS on both ports, set up as documented, and certificate rotation under
load."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import ssl
import stat
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import psutil
import pytest

from coordinator_sdk import TLS, Client
from coordinator_sdk.testing import free_port
from tests.docs.blocks import is_taken, started, tls_members
from tests.support.waiting import poll

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(400)]

PORTS = (14379, 24379, 34379)
"""Those of `tls_members`. Each member has the next one for the others."""
READY_SECONDS = 60
RELOADED = re.compile(r'^coordinator_tls_reloads_total\{port="(\w+)"\} (\d+)$', re.MULTILINE)


class Cluster:
    """Members that were started by a shell, in a folder of their own.

    Attributes:
        folder: Where the shell was.
        certs: The certificates.
        log: What they have said.
        ports: Where they serve clients.
        urls: The same, written as such.
    """

    def __init__(self, folder: Path, ports: Sequence[int]) -> None:
        self.folder = folder
        self.ports = ports
        self.urls = [f"https://127.0.0.1:{port}" for port in ports]
        self.certs = folder / ".data/certs"
        self.log = folder / "log"
        self.tls = TLS(
            ca=self.certs / "ca.pem",
            cert=self.certs / "alice.pem",
            key=self.certs / "alice-key.pem",
        )

    def is_ready(self) -> bool:
        """Whether every member listens; the certificates are made before."""
        return all(is_taken(port) for port in self.ports)

    def coordctl(self, *words: str) -> str:
        command = [sys.executable, "-m", "coordinator.cli.coordctl", *words]
        done = subprocess.run(
            command, cwd=self.folder, capture_output=True, text=True, check=True, timeout=60
        )
        return done.stdout

    async def reloads(self, url: str) -> dict[str, int]:
        """Ask a member how often it has taken new files, by port."""
        context = self.tls.context()
        port = int(url.rpartition(":")[2])
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
        writer.write(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
        text = (await reader.read()).decode()
        writer.close()
        return {name: int(number) for name, number in RELOADED.findall(text)}

    async def has_reloaded(self, before: dict[str, dict[str, int]]) -> bool:
        """Tell whether every member has taken new files on both ports since then."""
        for url in self.urls:
            now = await self.reloads(url)
            if any(now[port] == count for port, count in before[url].items()):
                return False
        return True

    async def change(self, *verbs: str) -> None:
        """Change the certificates, and wait until every member has taken the new ones."""
        before = {url: await self.reloads(url) for url in self.urls}
        await asyncio.to_thread(self.coordctl, "certs", *verbs, "--dir", str(self.certs))
        await poll(lambda: self.has_reloaded(before), interval=0.05, deadline=READY_SECONDS)


@pytest.fixture
def cluster(repository: Path, tmp_path: Path) -> Iterator[Cluster]:
    """Run the page's commands, at ports that nobody else uses."""
    members = Cluster(tmp_path, [free_port((0, 1)) for _ in PORTS])
    chosen = {
        str(printed + step): str(port + step)
        for printed, port in zip(PORTS, members.ports, strict=True)
        for step in (0, 1)
    }
    page = tls_members(repository)
    block = re.sub("|".join(chosen), lambda found: chosen[found[0]], page)
    with started(block, tmp_path, members.ports):
        deadline = time.monotonic() + READY_SECONDS
        while not members.is_ready():
            assert time.monotonic() < deadline
            time.sleep(0.05)
        yield members


@asynccontextmanager
async def load(cluster: Cluster, calls: list[int]) -> AsyncIterator[None]:
    """Write all the time: with clients that stay connected, and with ones that come anew."""
    stop, urls = asyncio.Event(), cluster.urls

    async def stay(number: int) -> None:
        async with Client(*urls[number:], *urls[:number], tls=cluster.tls) as client:
            async with client.locks.lock(f"held-{number}") as lock:
                while not stop.is_set():
                    await client.kv.put(f"stay/{number}", str(calls[0]), guard=lock)
                    calls[0] += 1

    async def connect_repeatedly(number: int) -> None:
        while not stop.is_set():
            async with Client(urls[number], tls=cluster.tls) as client:
                await client.kv.put(f"come/{number}", str(calls[1]))
                calls[1] += 1

    async with asyncio.TaskGroup() as group:
        for number in range(len(urls)):
            group.create_task(stay(number))
            group.create_task(connect_repeatedly(number))
        try:
            yield
        finally:
            stop.set()


async def until_ready(cluster: Cluster) -> None:
    async with Client(
        *cluster.urls, tls=cluster.tls, connect_timeout=READY_SECONDS, timeout=READY_SECONDS
    ) as client:

        async def holds() -> bool:
            return {one.name for one in await client.cluster.members()} == {"a", "b", "c"}

        await poll(holds, interval=0.05, deadline=READY_SECONDS)


def restart(cluster: Cluster, name: str) -> subprocess.Popen[bytes]:
    """End a member's process, and start it again with what it was started with."""
    pid = int((cluster.folder / f".data/tls-{name}/lock").read_text())
    member = psutil.Process(pid)
    command = member.cmdline()
    member.terminate()
    while member.is_running() and member.status() != psutil.STATUS_ZOMBIE:
        time.sleep(0.02)
    with cluster.log.open("ab") as output:
        return subprocess.Popen(command, cwd=cluster.folder, stdout=output, stderr=output)


async def test_certificates_rotate_under_load(cluster: Cluster) -> None:
    """A cluster with mutual TLS on both ports rotates authorities and certificates under long-lived
    and short-lived clients: no call fails, and afterwards the old ones are rejected."""
    await until_ready(cluster)
    old = cluster.folder / "old"
    await asyncio.to_thread(shutil.copytree, cluster.certs, old)
    calls = [0, 0]
    async with load(cluster, calls):
        for verb in ("new-ca", "renew", "drop-ca"):
            before = list(calls)
            await cluster.change(verb)

            async def has_gone_on(then: list[int] = before) -> bool:
                return calls[0] > then[0] + 20 and calls[1] > then[1] + 9

            await poll(has_gone_on, interval=0.05, deadline=READY_SECONDS)
    stale = TLS(ca=cluster.certs / "ca.pem", cert=old / "alice.pem", key=old / "alice-key.pem")
    context = stale.context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.raises((ssl.SSLError, ConnectionError)):
        await asyncio.open_connection("127.0.0.1", cluster.ports[0], ssl=context)
    again = await asyncio.to_thread(restart, cluster, "c")
    try:
        restarted = Client(cluster.urls[2], tls=cluster.tls, connect_timeout=30, timeout=30)
        async with restarted as client:
            # A read that all agree on: it has met the others with the new certificates.
            assert await client.kv.get("come/0") is not None
    finally:
        again.kill()
        again.wait()


def etcdctl(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["etcdctl", "--dial-timeout", "3s", *words],
        env={**os.environ, "ETCDCTL_API": "3"},
        capture_output=True,
        text=True,
        timeout=60,
    )


async def test_etcdctl_needs_a_client_certificate(cluster: Cluster) -> None:
    """etcdctl works with a client's certificate; without one or with the members' it is refused."""
    if shutil.which("etcdctl") is None:
        pytest.skip("etcdctl is not installed: make system-deps")
    await until_ready(cluster)
    address = ["--endpoints", ",".join(cluster.urls), "--cacert", str(cluster.certs / "ca.pem")]

    def shown(name: str) -> list[str]:
        pair = (cluster.certs / f"{name}.pem", cluster.certs / f"{name}-key.pem")
        return [*address, "--cert", str(pair[0]), "--key", str(pair[1])]

    done = await asyncio.to_thread(etcdctl, *shown("alice"), "put", "greeting", "hello")
    assert done.stdout == "OK\n", done.stderr
    done = await asyncio.to_thread(etcdctl, *shown("alice"), "get", "greeting")
    assert done.stdout == "greeting\nhello\n", done.stderr
    for words in address, shown("peer"):
        done = await asyncio.to_thread(etcdctl, *words, "get", "greeting")
        assert done.returncode != 0


async def test_members_form_a_cluster_with_auto_tls(tmp_path: Path) -> None:
    """Three `coordinator-etcd` members with --auto-tls and --peer-auto-tls form a TLS-only cluster,
    etcdctl works with them, and only the owner can read the files they write."""
    if shutil.which("etcdctl") is None:
        pytest.skip("etcdctl is not installed: make system-deps")
    ports = {name: [free_port(), free_port()] for name in ("n1", "n2", "n3")}
    peers = ",".join(f"{name}=https://127.0.0.1:{peer}" for name, (_, peer) in ports.items())
    urls = [f"https://127.0.0.1:{port}" for port, _ in ports.values()]
    running = [
        await asyncio.to_thread(
            start_etcd,
            tmp_path,
            name,
            f"https://127.0.0.1:{port}",
            f"https://127.0.0.1:{peer}",
            peers,
        )
        for name, (port, peer) in ports.items()
    ]
    try:
        tls = TLS(verify=False)
        async with Client(
            *urls, tls=tls, connect_timeout=READY_SECONDS, timeout=READY_SECONDS
        ) as client:
            await client.kv.put("greeting", "hello")
        for url in urls:
            words = ["--insecure-transport=false", "--insecure-skip-tls-verify", "--endpoints", url]
            done = await asyncio.to_thread(etcdctl, *words, "get", "greeting")
            assert done.stdout == "greeting\nhello\n", done.stderr
            plain = url.replace("https", "http")
            done = await asyncio.to_thread(etcdctl, "--endpoints", plain, "get", "greeting")
            assert done.returncode != 0
        assert len(private_files(tmp_path)) == 12
    finally:
        for one in running:
            one.kill()
            one.wait()


def private_files(folder: Path) -> list[Path]:
    """Look at what members have written: only for their owner, and never in their logs."""
    found = [*folder.glob("n?.etcd/tls/*/*.pem")]
    assert {stat.S_IMODE(one.stat().st_mode) for one in found} == {0o600}
    logs = "".join(log.read_text() for log in folder.glob("*.log"))
    for one in found:
        assert one.read_text().splitlines()[1] not in logs
    return found


def start_etcd(folder: Path, name: str, url: str, peer: str, peers: str) -> subprocess.Popen[bytes]:
    flags = {
        "name": name,
        "data-dir": f"{name}.etcd",
        "listen-client-urls": url,
        "advertise-client-urls": url,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": peers,
    }
    command = [sys.executable, "-m", "coordinator.cli.etcd", "--auto-tls", "--peer-auto-tls"]
    command += [word for flag, value in flags.items() for word in (f"--{flag}", value)]
    with (folder / f"{name}.log").open("wb") as output:
        return subprocess.Popen(command, cwd=folder, stdout=output, stderr=output)
