"""Three members with TLS on both ports, their links and HAProxy. Both systems take these flags."""

from __future__ import annotations

import asyncio
import math
import os
import re
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import httpx

from coordinator_sdk.testing import free_port
from tests.bench.peers.servers import FOLDER, etcd_program
from tests.bench.report import ROOT
from tests.compat.consul.servers import started, unpacked
from tests.drill.availability import name_servers
from tests.drill.availability.links import Network
from tests.support import slow_disk
from tests.support.member_flags import member_flags
from tests.support.processes import START_SECONDS
from tests.support.production import certificate, client_context, tls_flags

HEALTH_PATHS = {"coordinator": "/readyz", "etcd": "/health"}
HEALTH_SECONDS = 2.0
POLL_SECONDS = 0.5
SYNC_SECONDS = re.compile(r"^etcd_disk_wal_fsync_duration_seconds_sum (\S+)$", re.MULTILINE)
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
        return list(etcd_program(FOLDER).command)
    return [sys.executable, "-m", "coordinator", "serve"]


def fetch_etcd() -> str:
    """Fetch the etcd that the benchmarks use, unless it is present, and return its version."""
    if etcd_program(FOLDER).missing:
        subprocess.run(["sh", ROOT / "tools" / "bench_peers.sh", FOLDER, "etcd"], check=True)
    if etcd_program(FOLDER).missing:
        raise SystemExit("etcd is missing: set BENCH_ETCD, or pass --systems coordinator")
    return etcd_program(FOLDER).version()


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
        self.disks: dict[Member, slow_disk.Disk] = {}
        """They have no effect on etcd."""
        self.name_server = name_servers.NameServer()
        self.has_name_servers = system == "coordinator" and name_servers.are_possible()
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
            program = server_command(self.system)
            if self.has_name_servers:
                serving = name_servers.serving(self.name_server, directory)
                program = [*await stack.enter_async_context(serving), *program]
            for member in self.members:
                await self.network.listen(member.name, member.link_port, member.peer_port)
                command = [*program, *self._flags(member, directory)]
                disk = self.disks[member] = slow_disk.Disk(directory / member.name, {})
                log = directory / f"{member.name}.log"
                process = stack.enter_context(started(command, log, disk.environment))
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

    async def sync_seconds(self, member: Member) -> float:
        """Return the total time of a member's finished syncs; NaN if it does not answer."""
        found = SYNC_SECONDS.search(await self._get(member.port, "/metrics") or "")
        return float(found[1]) if found else math.nan

    async def member_in_role(self, role: str) -> Member:
        """Wait until all members are healthy, and return the leader or a follower."""
        async with asyncio.timeout(START_SECONDS):
            while True:
                roles = await asyncio.gather(*map(self.role_of, self.members))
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

    async def role_of(self, member: Member) -> str:
        """Return "leader", "follower" or "unhealthy"."""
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
        host = "localhost" if self.has_name_servers else "127.0.0.1"
        peers = {peer.name: f"https://{host}:{peer.link_port}" for peer in self.members}
        listen_url = url_of(member.peer_port)
        return [
            f"--data-dir={directory / member.name}",
            *member_flags(member.name, url_of(member.port), peers, listen_peer_url=listen_url),
            *tls_flags(),
        ]

    def _haproxy_configuration(self) -> str:
        path = HEALTH_PATHS[self.system]
        text = HAPROXY.format(port=self.balancer_port, path=path, ca=certificate("ca"))
        for member in self.members:
            text += f"    server {member.name} 127.0.0.1:{member.port}\n"
        return text
