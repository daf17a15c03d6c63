"""Coordinator and NATS behind one interface: the servers, with TLS, and a publisher."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import urllib.request
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from coordinator_sdk import TLS, Client, Password
from coordinator_sdk.testing import free_port
from tests.bench.peers.servers import PeerProcesses, Program
from tests.bench.subscribers.nats import NANOSECONDS, STREAM, NatsClient
from tests.drill.fleet.commands import ROOT, python_path
from tests.support import production
from tests.support.issuer import Issuer, issuers_file, issuing
from tests.support.processes import START_SECONDS, start

ALL_TOPICS = "inbox.*"
BACKEND = "backend"
"""The user who may read all topics."""
CONSUMERS_MAX = 100_000
"""NATS limits a stream to 1,000 consumers by default."""
ISSUER = "app"
PAYLOAD_BYTES = 100
TOKEN_SECONDS = 3600
COORDCTL = Path(sys.executable).with_name("coordctl")
WAIT_FOR_STANDBYS = ("endpoint", "ready", "--cluster", "--wait-for-standbys=10m")
WAIT_ATTEMPTS = 30
LAME_DUCK = {"lame_duck_duration": "30s", "lame_duck_grace_period": "1s"}
"""NATS allows no shorter duration. The server's consumers stop as soon as that mode begins."""


def user_of(number: int) -> str:
    """Return the name of an end user."""
    return f"u{number}"


def topic_of(number: int) -> str:
    """Return the topic of an end user."""
    return f"inbox.{ISSUER}:{user_of(number)}"


@dataclass(frozen=True)
class Setup:
    """What a scenario needs of a system.

    Attributes:
        members: How many servers run.
        advertised_port: The port of a proxy that subscribers must not bypass; 0 for none.
        idle_seconds: How long idle topics, and history, are kept; 0 for the defaults.
    """

    members: int = 1
    advertised_port: int = 0
    idle_seconds: int = 0


class Ours:
    """Members that check permissions, and accept the tokens of an application."""

    name = "ours"

    def __init__(
        self, cluster: production.ProductionCluster, client: Client, issuer: Issuer
    ) -> None:
        self._members = cluster.members
        self._issuer = issuer
        self.client = client
        self.client_settings: dict[str, int] = {}
        self.ports = [int(url.rpartition(":")[2]) for url in cluster.urls]

    def pids(self) -> list[int]:
        return [member.pid for member in self._members]

    def token(self, user: str) -> str:
        return self._issuer.token(user, TOKEN_SECONDS)

    async def publish(self, topic: str, payload: bytes) -> None:
        await self.client.topics.publish(topic, payload)

    async def create(self, numbers: Sequence[int]) -> None:
        """Publish the first message of some topics."""
        await self.client.topics.publish_many((topic_of(n), bytes(PAYLOAD_BYTES)) for n in numbers)

    async def stored_bytes(self) -> int:
        return (await self.client.cluster.status()).bytes_used

    def publisher_port(self) -> int:
        return self.client._connection.endpoint.port

    async def leads(self, index: int) -> bool:
        leader = (await self.client.cluster.status()).leader
        members = await self.client.cluster.members()
        url = self._members[index].url
        return any(one.member == leader and url in one.client_urls for one in members)

    async def pause(self) -> list[str]:
        """Run the manual's command until it succeeds; return its warnings and errors."""
        endpoints = ",".join(member.url for member in self._members)
        problems = []
        for _ in range(WAIT_ATTEMPTS):
            ran = await asyncio.to_thread(
                subprocess.run,
                [COORDCTL, f"--endpoints={endpoints}", *WAIT_FOR_STANDBYS],
                env={**os.environ, **production.environment(), "PYTHONPATH": python_path(ROOT)},
                capture_output=True,
                text=True,
            )
            if ran.returncode or "Warning" in ran.stderr:
                problems.append(f"exit status {ran.returncode}: {ran.stderr}{ran.stdout}")
            if not ran.returncode:
                return problems
        raise RuntimeError(f"the members are not ready: {problems}")

    async def restart(self, index: int) -> None:
        member = self._members[index]
        member.terminate()
        await asyncio.to_thread(member.wait_until_ended, START_SECONDS)
        await start(member)


@contextlib.asynccontextmanager
async def running_ours(directory: Path, setup: Setup, source: Path = ROOT) -> AsyncIterator[Ours]:
    """Run the members of a source tree, with one role for all end users and one for the backend."""
    with issuing("https://app.example.com") as issuer:
        options = [f"--oidc-issuers-file={issuers_file(directory, **{ISSUER: issuer.table()})}"]
        if setup.advertised_port:
            options.append(f"--advertise-client-urls=https://127.0.0.1:{setup.advertised_port}")
        if setup.idle_seconds:
            options.append(f"--auto-compaction-retention={setup.idle_seconds}s")
        cluster = production.ProductionCluster(
            directory,
            setup.members,
            options=options,
            environment={"PYTHONPATH": python_path(source)},
        )
        for member in cluster.members:
            member.command = [sys.executable, "-P", "-m", "coordinator", "serve"]
        try:
            await asyncio.to_thread(cluster.start, START_SECONDS)
            async with _client(cluster, Password("root", production.ROOT_PASSWORD)) as root:
                await _add_readers(root, "end-users", "u*", "inbox.{user}")
                await _add_readers(root, "backends", BACKEND, ALL_TOPICS)
            async with _client(cluster, Password(production.USER, production.PASSWORD)) as client:
                if setup.idle_seconds:
                    await client.topics.set_rule(ALL_TOPICS, max_idle=setup.idle_seconds)
                yield Ours(cluster, client, issuer)
        except BaseException as error:
            error.add_note(cluster.output())
            raise
        finally:
            cluster.kill()


def _client(cluster: production.ProductionCluster, login: Password) -> Client:
    tls = TLS(ca=production.certificate("ca"))
    return Client(*cluster.urls, tls=tls, auth=login, connect_timeout=START_SECONDS, spread="none")


async def _add_readers(root: Client, role: str, users: str, topics: str) -> None:
    await root.auth.add_role(role)
    await root.auth.allow(role, "topic:read", "default", topics)
    await root.auth.add_role_rule(role, ISSUER, users)


class Nats:
    """NATS servers with one stream in files. They check no credentials, which saves them work."""

    name = "nats"

    def __init__(
        self,
        servers: PeerProcesses,
        ports: list[int],
        client: NatsClient,
        replicas: int,
        pauses: Sequence[float],
    ) -> None:
        self._pauses = iter(pauses)
        self._stop = signal.SIGUSR2 if pauses else signal.SIGINT
        self._servers = servers
        self._client = client
        self.ports = ports
        self.client_settings = {"replicas": replicas}

    def pids(self) -> list[int]:
        return list(self._servers.pids.values())

    def token(self, user: str) -> str:
        return ""

    async def publish(self, topic: str, payload: bytes) -> None:
        await self._client.request(topic, payload)

    async def create(self, numbers: Sequence[int]) -> None:
        """Publish the first message of some subjects, and wait until the last one is stored."""
        for number in numbers[:-1]:
            self._client.send(topic_of(number), bytes(PAYLOAD_BYTES))
        await self.publish(topic_of(numbers[-1]), bytes(PAYLOAD_BYTES))

    async def stored_bytes(self) -> int:
        return (await self._client.request(f"$JS.API.STREAM.INFO.{STREAM}", b""))["state"]["bytes"]

    def publisher_port(self) -> int:
        return self._client.port

    async def leads(self, index: int) -> bool:
        stream = await self._client.request(f"$JS.API.STREAM.INFO.{STREAM}", b"")
        return stream.get("cluster", {}).get("leader") == f"m{index}"

    async def pause(self) -> list[str]:
        """Wait as long as Coordinator did before the same restart."""
        await asyncio.sleep(next(self._pauses))
        return []

    async def restart(self, index: int) -> None:
        await asyncio.to_thread(self._servers.restart, index, _is_healthy, self._stop)


@contextlib.asynccontextmanager
async def running_nats(
    program: Program, directory: Path, setup: Setup, pauses: Sequence[float] = (), replicas: int = 1
) -> AsyncIterator[Nats]:
    """Run NATS, with a replica of the stream on each server, and a sync for every write.

    With ``pauses``, which are the seconds before each restart, servers stop in lame duck mode.
    With several ``replicas``, each consumer is a Raft group.
    """
    ports, routes, monitors = ([free_port() for _ in range(setup.members)] for _ in range(3))
    commands = []
    for index, port in enumerate(ports):
        settings: dict[str, object] = {
            "server_name": f"m{index}",
            "listen": f"127.0.0.1:{port}",
            "http": f"127.0.0.1:{monitors[index]}",
            "jetstream": {"store_dir": str(directory / f"m{index}"), "sync_interval": "always"},
            "tls": _tls("server", "ca"),
            **LAME_DUCK,
        }
        if setup.members > 1:
            settings["cluster"] = {
                "name": STREAM,
                "listen": f"127.0.0.1:{routes[index]}",
                "routes": [f"nats://127.0.0.1:{route}" for route in routes],
                "tls": _tls("peer", "peer-ca"),
            }
        file = directory / f"m{index}.conf"
        file.write_text(json.dumps(settings, indent=2))
        commands.append(("--config", str(file)))
    stream = {
        "name": STREAM,
        "subjects": [ALL_TOPICS],
        "storage": "file",
        "num_replicas": setup.members,
        "max_consumers": CONSUMERS_MAX,
        "max_age": setup.idle_seconds * NANOSECONDS,
    }
    servers = PeerProcesses(program, commands, monitors)
    servers.start(lambda _: all(map(_is_healthy, monitors)))
    try:
        with contextlib.closing(NatsClient(ports, production.client_context())) as client:
            await client.request(f"$JS.API.STREAM.CREATE.{STREAM}", json.dumps(stream).encode())
            yield Nats(servers, ports, client, replicas, pauses)
    finally:
        servers.kill()


def _tls(name: str, ca: str) -> dict[str, object]:
    return {
        "cert_file": production.certificate(name),
        "key_file": production.certificate(f"{name}-key"),
        "ca_file": production.certificate(ca),
        "timeout": START_SECONDS,  # One machine computes both sides of thousands of handshakes.
    }


def _is_healthy(monitor: int) -> bool:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{monitor}/healthz", timeout=5) as answer:
        return bool(json.load(answer)["status"] == "ok")


System = Ours | Nats
