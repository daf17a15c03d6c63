"""The servers: one process of each or three, on the loopback."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TypeVar, cast

from coordinator_sdk.testing import free_port
from tests.bench.meter import cpu_seconds_of
from tests.bench.report import ROOT
from tests.bench.server import Cluster, Server, ServerBroken
from tests.support.member_flags import member_flags

FOLDER = ROOT / ".data" / "bench-peers"
"""Where tools/bench_peers.sh puts the peers."""
START_SECONDS = 30.0
RESTART_SECONDS = 120.0
POLL_SECONDS = 0.02
RESTART_POLL_SECONDS = 0.25
"""A restart is measured under load, to which the health checks should add little."""


@dataclass
class Program:
    """Where a peer's program is, or why it is not to be had."""

    command: tuple[str, ...]
    environment: dict[str, str]
    missing: str | None

    def version(self) -> str:
        """Tell which version it is: as it says itself, or as its archive of classes is called."""
        if self.command[0].endswith("java"):
            version_text = Path(self.command[2].rpartition(":")[2]).name
        else:
            environment = {**os.environ, **self.environment}
            asked = [*self.command, "--version"]
            version_text = subprocess.check_output(asked, env=environment, text=True)
        found = re.search(r"\d+\.\d+\.\d+(a\d+)?", version_text)
        return found[0] if found else "unknown"


def etcd_program(folder: Path) -> Program:
    """Find etcd: the one that ``BENCH_ETCD`` names, or Debian's."""
    program = Path(os.environ.get("BENCH_ETCD", folder / "etcd" / "usr" / "bin" / "etcd"))
    return Program((str(program),), {}, _absent(program))


def consul_program(folder: Path) -> Program:
    """Find Consul: the one that ``BENCH_CONSUL`` names, or conda-forge's."""
    program = Path(os.environ.get("BENCH_CONSUL", folder / "consul" / "bin" / "consul"))
    return Program((str(program),), {"CHECKPOINT_DISABLE": "1"}, _absent(program))


def nats_program(folder: Path) -> Program:
    """Find NATS: the one that ``BENCH_NATS`` names, or Debian's."""
    program = Path(os.environ.get("BENCH_NATS", folder / "nats" / "usr" / "sbin" / "nats-server"))
    return Program((str(program),), {}, _absent(program))


def redis_program(folder: Path) -> Program:
    """Find conda-forge's Redis."""
    program = folder / "redis" / "bin" / "redis-server"
    return Program((str(program),), {}, _absent(program))


def zookeeper_program(folder: Path) -> Program:
    """Find ZooKeeper, and Java to run it."""
    classes = folder / "zookeeper" / "usr" / "share" / "java"
    java = shutil.which("java")
    # One binding of the logging interface, the silent one.
    jars = [
        str(jar)
        for jar in sorted(classes.glob("*.jar"))
        if not jar.name.startswith(("slf4j-", "log4j-over", "jcl-", "jul-"))
    ]
    jars += [str(classes / name) for name in ("slf4j-api.jar", "slf4j-nop.jar")]
    # Last the one whose name has the version.
    jars += [str(jar) for jar in classes.glob("zookeeper-[0-9]*.jar")]
    missing = _absent(classes / "zookeeper.jar")
    if java is None:
        missing = "there is no Java on this machine"
    command = (java or "java", "-cp", ":".join(jars))
    return Program((*command, "org.apache.zookeeper.server.quorum.QuorumPeerMain"), {}, missing)


def apscheduler_program(folder: Path) -> Program:
    """Find APScheduler, which is a library and needs no server."""
    python = folder / "clients" / "bin" / "python"
    version = "from importlib.metadata import version; print(version('apscheduler'))"
    return Program((str(python), "-c", version), {}, _absent(python))


def _absent(program: Path) -> str | None:
    return None if program.exists() else "it could not be fetched"


class PeerProcesses:
    """One or three processes of a peer; `port` is that of the leader."""

    def __init__(
        self, program: Program, commands: Sequence[tuple[str, ...]], ports: list[int]
    ) -> None:
        self._program = program
        self._commands = commands
        self.ports = ports
        self.port = ports[0]
        self._processes: list[subprocess.Popen[bytes]] = []

    def start(self, leads: Callable[[int], bool]) -> None:
        """Start all, and wait until one of them leads."""
        try:
            self._processes = [self._spawn(command) for command in self._commands]
            self.port = self._wait_for(leads, self.ports, START_SECONDS)
        except BaseException:
            self.kill()
            raise

    def restart(self, index: int, is_ready: Callable[[int], bool], stop: signal.Signals) -> None:
        """Stop one process with a signal, start it again, and wait until its port is ready."""
        self._processes[index].send_signal(stop)
        self._processes[index].wait(RESTART_SECONDS)
        self._processes[index] = self._spawn(self._commands[index])
        self._wait_for(is_ready, [self.ports[index]], RESTART_SECONDS, RESTART_POLL_SECONDS)

    def _spawn(self, command: tuple[str, ...]) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            [*self._program.command, *command],
            env={**os.environ, **self._program.environment},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def _wait_for(
        self,
        condition: Callable[[int], bool],
        ports: list[int],
        within: float,
        poll_s: float = POLL_SECONDS,
    ) -> int:
        """Return the first port that meets a condition."""
        deadline = time.monotonic() + within
        while True:
            for port in ports:
                with contextlib.suppress(OSError, ValueError, KeyError):
                    if condition(port):
                        return port
            if any(process.poll() is not None for process in self._processes):
                raise ServerBroken(f"{self._program.command[0]} ended by itself")
            if time.monotonic() > deadline:
                raise ServerBroken(f"{self._program.command[0]}: not ready")
            time.sleep(poll_s)

    @property
    def pids(self) -> dict[int, int]:
        """The process id of each member, by its client port."""
        return {port: one.pid for port, one in zip(self.ports, self._processes, strict=False)}

    def cpu_seconds(self) -> float:
        """Give the CPU time that all have used so far."""
        return sum(cpu_seconds_of(process.pid) for process in self._processes)

    def kill(self) -> None:
        """Kill all processes."""
        for process in self._processes:
            process.kill()
        for process in self._processes:
            process.wait()


def etcd(program: Program, directory: Path, count: int) -> PeerProcesses:
    """Start etcd with its defaults: the log is synced before a write is answered."""
    clients = [free_port() for _ in range(count)]
    peers = {f"m{n}": f"http://127.0.0.1:{free_port()}" for n in range(count)}
    commands = [
        (
            *member_flags(name, f"http://127.0.0.1:{port}", peers),
            *("--data-dir", str(directory / name), "--log-level", "error"),
        )
        for name, port in zip(peers, clients, strict=True)
    ]

    def leads(port: int) -> bool:
        url = f"http://127.0.0.1:{port}/v3/maintenance/status"
        asked = urllib.request.Request(url, data=b"{}", method="POST")
        with urllib.request.urlopen(asked, timeout=5) as answer:
            status = json.load(answer)
        return bool(status["leader"] == status["header"]["member_id"] != "0")

    members = PeerProcesses(program, commands, clients)
    members.start(leads)
    return members


def consul(program: Program, directory: Path, count: int) -> PeerProcesses:
    """Start one Consul server with a data directory; `-dev` would keep nothing on disk."""
    assert count == 1
    port = free_port()
    ports = {"http": port, "server": free_port(), "serf_lan": free_port()}
    settings = {
        "server": True,
        "bootstrap": True,
        "data_dir": str(directory / "data"),
        "bind_addr": "127.0.0.1",
        "client_addr": "127.0.0.1",
        "disable_update_check": True,
        "log_level": "warn",
        "ports": ports | {"serf_wan": -1, "dns": -1, "grpc": -1},
        # As recommended for production; it shortens the first election.
        "performance": {"raft_multiplier": 1},
    }
    written = directory / "consul.json"
    written.write_text(json.dumps(settings))

    def leads(port: int) -> bool:
        url = f"http://127.0.0.1:{port}/v1/catalog/services"
        with urllib.request.urlopen(url, timeout=5) as answer:
            return "consul" in json.load(answer)

    members = PeerProcesses(program, [("agent", "-config-file", str(written))], [port])
    members.start(leads)
    return members


def redis(program: Program, directory: Path, count: int, sync: str = "always") -> PeerProcesses:
    """Start Redis; by default, a write is in its log and synced before it is answered."""
    assert count == 1, "its replicas are no members that agree"
    port = free_port()
    command = (
        *("--port", str(port), "--bind", "127.0.0.1", "--dir", str(directory), "--save", ""),
        *("--appendonly", "yes", "--appendfsync", sync),
    )

    def leads(port: int) -> bool:
        return reply_to(port, b"PING\r\n").startswith(b"+PONG")

    members = PeerProcesses(program, [command], [port])
    members.start(leads)
    return members


def zookeeper(program: Program, directory: Path, count: int) -> PeerProcesses:
    """Start ZooKeeper with its defaults: the transaction log is synced before an answer."""
    clients, quorum, election = ([free_port() for _ in range(count)] for _ in "cqe")
    together = [
        f"server.{n}=127.0.0.1:{one}:{other}"
        for n, (one, other) in enumerate(zip(quorum, election, strict=True), 1)
    ]
    commands = []
    for n, port in enumerate(clients, 1):
        data = directory / f"m{n}"
        data.mkdir()
        (data / "myid").write_text(f"{n}\n")
        settings = [
            *("tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0"),
            *(f"dataDir={data}", "clientPortAddress=127.0.0.1", f"clientPort={port}"),
            *("admin.enableServer=false", "4lw.commands.whitelist=srvr"),
            *(together if count > 1 else ()),
        ]
        written = directory / f"m{n}.cfg"
        written.write_text("\n".join(settings) + "\n")
        commands.append((str(written),))

    def leads(port: int) -> bool:
        return any(
            mode in reply_to(port, b"srvr") for mode in (b"Mode: leader", b"Mode: standalone")
        )

    members = PeerProcesses(program, commands, clients)
    members.start(leads)
    return members


def apscheduler(program: Program, directory: Path, count: int) -> PeerProcesses:
    """Start nothing: its client has the database."""
    return PeerProcesses(program, [], [0])


def reply_to(port: int, question: bytes) -> bytes:
    """Ask something in one line."""
    with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
        connection.sendall(question)
        return connection.recv(4096)


Peer = tuple[Callable[[Path], Program], Callable[[Program, Path, int], PeerProcesses]]

PEERS: dict[str, Peer] = {
    "etcd": (etcd_program, etcd),
    "redis": (redis_program, redis),
    "redis-everysec": (redis_program, partial(redis, sync="everysec")),
    "consul": (consul_program, consul),
    "zookeeper": (zookeeper_program, zookeeper),
    "apscheduler": (apscheduler_program, apscheduler),
}


class Ours:
    """Members of this program, as `make bench` starts them."""

    def __init__(self, directory: Path, count: int) -> None:
        self._server = Server(directory / "data") if count == 1 else Cluster(directory, count)
        try:
            self._server.start()
        except BaseException:
            self._server.kill()
            raise
        self.port = int(self._server.url.rpartition(":")[2])
        self.pids = {member.port: member.pid for member in self._server.members}
        self.cpu_seconds = self._server.cpu_seconds
        self.kill = self._server.kill


Members = TypeVar("Members", bound=PeerProcesses | Ours)

OURS = "ours"
SLOW_TO_START = "zookeeper"
"""Runs across workloads, which also gives Java the time to compile."""


class Pool:
    """Starts each system when it is first needed, and keeps it until it is stopped."""

    def __init__(self, programs: dict[str, Program], scratch: Path) -> None:
        self.programs = programs
        self.scratch = scratch
        self._running: dict[tuple[str, str], PeerProcesses | Ours] = {}

    def members(self, system: str, count: int) -> PeerProcesses | Ours:
        """Return running members of a system, without TLS or delays."""

        def start(directory: Path) -> PeerProcesses | Ours:
            if system == OURS:
                return Ours(directory, count)
            return PEERS[system][1](self.programs[system], directory, count)

        return self.running(system, f"{count} members", start)

    def running(self, system: str, setup: str, start: Callable[[Path], Members]) -> Members:
        """Return the members of a system in a named setup, which replaces any other setup."""
        if (system, setup) not in self._running:
            self.stop(system)
            directory = self.scratch / system
            directory.mkdir()
            self._running[system, setup] = start(directory)
        return cast("Members", self._running[system, setup])

    def stop(self, *systems: str) -> None:
        """Kill the members of some systems, and delete their data."""
        for key in [key for key in self._running if key[0] in systems]:
            self._running.pop(key).kill()
        for system in systems:
            shutil.rmtree(self.scratch / system, ignore_errors=True)
