"""Three members with TLS on both ports, their links and HAProxy. Both systems take these flags."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import httpx

from coordinator_sdk.testing import free_port
from tests.bench.report import ROOT
from tests.compat.consul.servers import started, unpacked
from tests.compat.etcd import PYPI, etcd_program
from tests.drill.availability.links import Network
from tests.support.processes import START_SECONDS
from tests.support.production import certificate, client_context

HEALTH_PATHS = {"coordinator": "/readyz", "etcd": "/health"}
HEALTH_SECONDS = 2.0
POLL_SECONDS = 0.5
HAPROXY = """
global
    maxconn 200
    nbthread 1
listen members
    bind 127.0.0.1:{port}
    mode tcp
    balance roundrobin
    timeout connect 5s
    timeout client 1h
    timeout server 1h
    option httpchk GET {path}
    default-server check check-ssl ca-file {ca}
"""


def url_of(port: int) -> str:
    """Return the URL of a loopback port."""
    return f"https://127.0.0.1:{port}"


def server_command(system: str) -> list[str]:
    """Return the command that starts a member."""
    if system == "etcd":
        return [str(etcd_program(ROOT, PYPI))]
    return [sys.executable, "-m", "coordinator", "serve"]


def etcd_version() -> str:
    """Return the release of etcd that is compared."""
    return subprocess.check_output([*server_command("etcd"), "--version"], text=True).split()[2]


@dataclass(frozen=True)
class Member:
    """A member's name and ports. The other members reach it at ``link_port``."""

    name: str
    port: int = field(default_factory=free_port)
    peer_port: int = field(default_factory=free_port)
    link_port: int = field(default_factory=free_port)


class Cluster:
    """One cluster of either system."""

    def __init__(self, system: str, round_trip_ms: int) -> None:
        self.system = system
        self.round_trip_ms = round_trip_ms
        self.members = [Member(name) for name in ("m1", "m2", "m3")]
        self.network = Network(round_trip_ms / 1000)
        self.balancer_port = free_port()
        self._http = httpx.AsyncClient(
            verify=client_context(), timeout=HEALTH_SECONDS, trust_env=False
        )

    @asynccontextmanager
    async def running(self, directory: Path) -> AsyncIterator[None]:
        """Run the members, and HAProxy as soon as they are healthy."""
        haproxy, libraries = unpacked("haproxy", "usr/sbin/haproxy")
        await asyncio.to_thread(directory.mkdir)
        async with self._http, AsyncExitStack() as stack:
            stack.callback(self.network.close)
            for member in self.members:
                await self.network.listen(member.name, member.link_port, member.peer_port)
                command = [*server_command(self.system), *self._flags(member, directory)]
                process = stack.enter_context(started(command, directory / f"{member.name}.log"))
                self.network.pids[member.name] = process.pid
            await self.member_in_role("leader")
            file = directory / "haproxy.cfg"
            file.write_text(self._haproxy_configuration())
            log = directory / "haproxy.log"
            stack.enter_context(started([haproxy, "-db", "-f", file], log, libraries))
            async with asyncio.timeout(START_SECONDS):
                while not await self.is_healthy(self.balancer_port):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_SECONDS)
            yield

    async def is_healthy(self, port: int) -> bool:
        """Whether the health check succeeds at a port."""
        return await self._get(port, HEALTH_PATHS[self.system]) is not None

    async def member_in_role(self, role: str) -> Member:
        """Wait until all members are healthy, and return the leader or a follower."""
        async with asyncio.timeout(START_SECONDS):
            while True:
                roles = await asyncio.gather(*map(self._role_of, self.members))
                if sorted(roles) == ["follower", "follower", "leader"]:
                    return self.members[roles.index(role)]
                await asyncio.sleep(POLL_SECONDS)

    @contextmanager
    def partitioned(self, member: Member) -> Iterator[None]:
        """Cut a member off from the other members. Clients still reach it."""
        self.network.isolated = member.name
        try:
            yield
        finally:
            self.network.heal()

    @contextmanager
    def paused(self, member: Member) -> Iterator[None]:
        """Freeze a member's process."""
        os.kill(self.network.pids[member.name], signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.network.pids[member.name], signal.SIGCONT)

    async def _role_of(self, member: Member) -> str:
        if await self.is_healthy(member.port) and (
            text := await self._get(member.port, "/metrics")
        ):
            return "leader" if "\netcd_server_is_leader 1" in text else "follower"
        return "unhealthy"

    async def _get(self, port: int, path: str) -> str | None:
        try:
            answer = await self._http.get(url_of(port) + path)
        except (httpx.TransportError, OSError):
            return None
        return answer.text if answer.is_success else None

    def _flags(self, member: Member, directory: Path) -> list[str]:
        peers = ",".join(f"{peer.name}={url_of(peer.link_port)}" for peer in self.members)
        return [
            f"--name={member.name}",
            f"--data-dir={directory / member.name}",
            f"--listen-client-urls={url_of(member.port)}",
            f"--advertise-client-urls={url_of(member.port)}",
            f"--listen-peer-urls={url_of(member.peer_port)}",
            f"--initial-advertise-peer-urls={url_of(member.link_port)}",
            f"--initial-cluster={peers}",
            f"--cert-file={certificate('server')}",
            f"--key-file={certificate('server-key')}",
            f"--peer-cert-file={certificate('peer')}",
            f"--peer-key-file={certificate('peer-key')}",
            f"--peer-trusted-ca-file={certificate('peer-ca')}",
        ]

    def _haproxy_configuration(self) -> str:
        path = HEALTH_PATHS[self.system]
        text = HAPROXY.format(port=self.balancer_port, path=path, ca=certificate("ca"))
        for member in self.members:
            text += f"    server {member.name} 127.0.0.1:{member.port}\n"
        return text
