"""A terminated leader resigns through its will, and is never less safe for that.

Its TTL is longer than any test, so a successor proves a resignation.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path
from typing import Any

import psutil
import pytest

from coordinator.all_domains import apis
from coordinator.server.websocket.connection import WebSocketConnection
from coordinator_sdk import Client
from coordinator_sdk.errors import UnknownOperation
from coordinator_sdk.testing import free_port
from tests.compat.consul.servers import started, unpacked
from tests.deploy.nginx import nginx
from tests.docs.blocks import is_taken
from tests.sdk.stopping.cells import AS_PROCESS_1
from tests.support.certificates import Authority
from tests.support.member import Running, running
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import PATIENCE_SECONDS, block_until, poll, until

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]

LEADER = """
import asyncio, multiprocessing, os, subprocess, sys, threading, time
from coordinator_sdk import Client
from coordinator_sdk._grants import campaigns

def work_until_exit():
    with open(sys.argv[2], "w", buffering=1) as output:
        while True:
            print(time.monotonic(), file=output)
            time.sleep(0.001)

def start_child():
    return subprocess.Popen(["cat"], stdout=subprocess.DEVNULL)

async def lead():
    if "child" in sys.argv or "stubborn with child" in sys.argv:
        start_child()
    elif "orphan" in sys.argv:
        subprocess.run("exec 3<&0; cat <&3 >/dev/null &", shell=True)
    elif "ended child" in sys.argv:
        subprocess.run(["true"])
    threading.Thread(target=work_until_exit).start()
    try:
        await asyncio.Event().wait()
    finally:
        print("cleaned")
        if "stubborn" in sys.argv[3]:
            await asyncio.Event().wait()

async def main():
    if "earlier pool" in sys.argv:
        multiprocessing.get_context("fork").Process(target=os.read, args=[os.dup(0), 1]).start()
    grace = 0.1 if "stubborn" in sys.argv else 600
    async with Client(sys.argv[1], connect_timeout=60, grace=grace) as client:
        if "earlier child" in sys.argv:
            await asyncio.to_thread(start_child)
            await asyncio.sleep(2 / os.sysconf("SC_CLK_TCK"))  # Start times are that coarse.
        if "stubborn with child" in sys.argv:
            campaigns.Campaign.ttl = property(lambda _: 0.1, lambda *_: None)  # Only its wait.
        await client.elections.run("a", lead, ttl=600)

sys.frozen = "frozen" in sys.argv
asyncio.run(main())
"""
NGINX = """
server {{
    listen 127.0.0.1:{port};
    location / {{
        proxy_pass http://127.0.0.1:{member};
        proxy_http_version 1.1;
        proxy_set_header Host $http_host;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection upgrade;
    }}
}}
"""
HAPROXY = """
listen coordinator
    mode {mode}
    timeout connect 60s
    timeout client 60s
    timeout server 60s
    bind 127.0.0.1:{port}
    server member 127.0.0.1:{member}
"""


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    async with running(tmp_path / "data", domains=apis()) as one:
        yield one


async def terminate(
    url: str, folder: Path, way: str = "", wrapper: Sequence[str] = (), **variables: str
) -> float:
    """Terminate a leader, and return the time of its last work."""
    log, pipe = folder / "work", subprocess.PIPE
    environment = {**os.environ, "PYTHONUNBUFFERED": "", **variables}
    command = [*wrapper, sys.executable, "-c", LEADER, url, str(log), way]
    # In a group of its own, it cannot take the orphans of other tests for its own.
    with subprocess.Popen(  # noqa: ASYNC220
        command, stdin=pipe, stdout=pipe, env=environment, process_group=0
    ) as leader:
        try:
            await until(
                lambda: log.exists() and log.read_text(), interval=0.02, deadline=PATIENCE_SECONDS
            )
            process = psutil.Process(leader.pid)
            (process.children()[0] if wrapper else process).terminate()
            await until(lambda: leader.poll() is not None, interval=0.01)
        finally:
            leader.kill()
        leader.stdin.close()  # This ends its children.
        assert leader.stdout.read() == b"cleaned\n"
    assert leader.returncode == (128 + signal.SIGTERM if wrapper else -signal.SIGTERM)
    return float(log.read_text().split()[-1])


async def check_succession(
    member: Running, folder: Path, url: str, *args: Any, **more: str
) -> None:
    async def succeed() -> float:
        await poll(lambda: client.elections.list())
        async with client.elections.lead("a", timeout=PATIENCE_SECONDS):
            return time.monotonic()

    async with Client(member.url) as client:
        worked, succeeded = await asyncio.gather(terminate(url, folder, *args, **more), succeed())
    assert worked < succeeded


async def check_expiry(member: Running, folder: Path, way: str = "") -> None:
    """Check that the term outlasts the will of another process, which has ended later."""
    await terminate(member.url, folder, way)
    (folder / "work").unlink()
    async with Client(member.url) as client, Client(member.url, namespace="later") as later:
        await terminate(member.url, folder, COORDINATOR_NAMESPACE="later")
        async with later.elections.lead("a", timeout=PATIENCE_SECONDS):
            assert (await client.elections.get("a")).leader


@pytest.mark.parametrize("way", ["frozen", "ended child", "earlier child"])
async def test_a_leader_resigns(member: Running, tmp_path: Path, way: str) -> None:
    await check_succession(member, tmp_path, member.url, way)


@pytest.mark.parametrize(
    "way", ["stubborn", "earlier pool", "child", "orphan", "stubborn with child"]
)
async def test_a_leader_whose_work_may_go_on_does_not_resign(
    member: Running, tmp_path: Path, way: str, capfd: pytest.CaptureFixture[str]
) -> None:
    if way not in ("stubborn", "earlier pool") and sys.platform != "linux":
        pytest.skip("only Linux lists the children")
    await check_expiry(member, tmp_path, way)
    assert capfd.readouterr().err.count("child process") == (way != "stubborn")


async def test_a_term_expires_if_the_member_knows_no_wills(
    member: Running, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse_once(*_: object) -> None:
        monkeypatch.undo()
        raise UnknownOperation("unknown operation 'last_will'")

    monkeypatch.setattr(WebSocketConnection, "keep_will", refuse_once)
    await check_expiry(member, tmp_path)


async def test_a_connection_that_ends_first_causes_no_overlap(
    member: Running, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The member sees the end at once, and the leader gets neither that nor an answer."""
    keep_will = WebSocketConnection.keep_will

    def keep_and_break(connection: WebSocketConnection, frame: bytes) -> None:
        keep_will(connection, frame)
        proxy.partition()
        connection.transport.abort()

    monkeypatch.setattr(WebSocketConnection, "keep_will", keep_and_break)
    async with Proxy(member.url) as proxy:
        await check_succession(member, tmp_path, proxy.url)


async def test_a_leader_resigns_over_tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority = Authority(tmp_path / "tls")
    certificate, key = authority.issue("member")
    monkeypatch.setenv("COORDINATOR_CACERT", str(authority.file))
    urls = dict.fromkeys(["listen_client_urls", "advertise_client_urls"], ("https://127.0.0.1:0",))
    async with running(
        tmp_path / "data", domains=apis(), cert_file=certificate, key_file=key, **urls
    ) as member:
        url = f"https://127.0.0.1:{member.port}"
        monkeypatch.setattr(Running, "url", url)
        await check_succession(member, tmp_path, url)


async def test_process_1_resigns(member: Running, tmp_path: Path) -> None:
    if os.system(" ".join([*AS_PROCESS_1, "true 2>/dev/null"])):  # noqa: ASYNC221
        pytest.skip("this user cannot create a PID namespace")
    await check_succession(member, tmp_path, member.url, "", AS_PROCESS_1)


@contextlib.contextmanager
def haproxy(folder: Path, settings: str, port: int) -> Iterator[None]:
    program, libraries = unpacked("haproxy", "usr/sbin/haproxy")
    (folder / "haproxy.cfg").write_text(settings)
    with started([program, "-db", "-f", folder / "haproxy.cfg"], folder / "haproxy.log", libraries):
        block_until("HAProxy", lambda: is_taken(port))
        yield


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["nginx", "http", "tcp"])
async def test_a_leader_resigns_behind_a_proxy(member: Running, tmp_path: Path, mode: str) -> None:
    """The last two are the modes of HAProxy."""
    port = free_port()
    places = {"port": port, "member": member.port, "mode": mode}
    with (
        nginx(tmp_path, NGINX.format(**places), {}, port)
        if mode == "nginx"
        else haproxy(tmp_path, HAPROXY.format(**places), port)
    ):
        await check_succession(member, tmp_path, f"http://127.0.0.1:{port}")
