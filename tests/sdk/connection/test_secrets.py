"""A credential reaches a learned plain-text address only if that belongs to the same cluster."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path

import pytest
from websockets.asyncio.client import connect
from websockets.asyncio.server import ServerConnection, serve

from coordinator_sdk import TLS, Client, InvalidRequest, Password, Token
from coordinator_sdk.errors import ClusterMismatch, ConnectionLost
from coordinator_sdk.testing import free_port
from tests.support import nodejs
from tests.support.ctl import Ctl
from tests.support.member import running
from tests.support.tcp_proxy import Proxy
from tests.support.users import PASSWORD, Guarded, guarded
from tests.support.waiting import until

NODE_PROGRAM = """
import { connect } from "coordinator-sdk";
const client = await connect(JSON.parse(process.argv[2]));
console.log("connected");
for await (const _ of process.stdin);
await client.kv.put("after", "1");
await client.close();
"""


@dataclass
class Site:
    """A member behind a tunnel; from here, the URL that it advertises leads to `advertised`."""

    guarded: Guarded
    tunnel: Proxy
    advertised: Proxy
    heard: bytearray
    """What clients have sent to the advertised URL, unmasked; empty unless a stranger is there."""
    is_member: bool


@pytest.fixture(params=["member", "another cluster", "echo"])
async def site(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Site]:
    port, heard = free_port(), bytearray()
    urls = (f"http://127.0.0.1:{port}",)
    async with AsyncExitStack() as stack:
        own = await stack.enter_async_context(guarded(tmp_path / "a", advertise_client_urls=urls))
        target = own.member.url

        async def note(socket: ServerConnection) -> None:
            """Record the messages, and echo them or pass them to another cluster."""
            url = f"ws://127.0.0.1:{other.port}/v1/ws"
            assert socket.subprotocol is not None
            async with connect(url, subprotocols=[socket.subprotocol], proxy=None) as member:
                async for message in socket:
                    heard.extend(message.encode() if isinstance(message, str) else message)
                    if request.param == "another cluster":
                        await member.send(message)
                        message = await member.recv()
                    await socket.send(message)

        def note_request(socket: ServerConnection, upgrade: object) -> None:
            heard.extend(repr(upgrade).encode())

        if request.param != "member":
            other = await stack.enter_async_context(running(tmp_path / "b"))
            stranger = await stack.enter_async_context(
                serve(
                    note,
                    "127.0.0.1",
                    0,
                    select_subprotocol=lambda _, offered: offered[0],
                    process_request=note_request,
                )
            )
            target = f"http://127.0.0.1:{next(iter(stranger.sockets)).getsockname()[1]}"
        tunnel = await stack.enter_async_context(Proxy(own.member.url))
        advertised = await stack.enter_async_context(Proxy(target, port))
        yield Site(own, tunnel, advertised, heard, request.param == "member")


async def check_silence(site: Site, visits: int = 2) -> None:
    """Wait until the stranger has been asked repeatedly, and check that it has seen no secret."""
    await until(lambda: site.heard.count(b"hello") >= visits)
    assert not any(
        secret.encode() in site.heard for secret in (PASSWORD, site.guarded.root, "authenticate")
    )


@pytest.mark.medium
async def test_the_python_client(site: Site) -> None:
    """This covers a standby, a failover, and a download after it."""
    async with Client(site.tunnel.url, auth=Token(site.guarded.root)) as client:
        with suppress(ClusterMismatch, ConnectionLost):
            await client._connection.standby.open_at(
                client._connection.endpoints[-1], is_urgent=True
            )
        await site.tunnel.close()
        if site.is_member:
            await client.kv.put("after", "1")
            assert (await client.cluster.snapshot(BytesIO())).size_bytes > 0
            assert client.endpoint == site.advertised.url
        else:
            await until(lambda: not client._connection.connected)
            client._connection._rotation.choose(client._connection.endpoints[-1])
            download = asyncio.ensure_future(client.cluster.snapshot(BytesIO()))
            await check_silence(site, 3)
            download.cancel()


@pytest.mark.medium
async def test_the_typescript_client(site: Site, tmp_path: Path) -> None:
    nodejs.install_client(tmp_path)
    (tmp_path / "program.mjs").write_text(NODE_PROGRAM)
    options = json.dumps({"endpoints": site.tunnel.url, "user": "root", "password": PASSWORD})
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        nodejs.node(), "program.mjs", options, cwd=tmp_path, stdin=pipe, stdout=pipe
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        assert await process.stdout.readline() == b"connected\n"
        await site.tunnel.close()
        if site.is_member:
            process.stdin.close()
            assert await process.wait() == 0
        else:
            await check_silence(site)
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


@pytest.mark.medium
@pytest.mark.process
@pytest.mark.parametrize("command", ["doctor", "endpoint status --cluster"])
async def test_coordctl(site: Site, command: str) -> None:
    """`doctor` also logs in over HTTP."""
    words = ("--dial-timeout=20s" if site.is_member else "--dial-timeout=1s", *command.split())
    more = {"COORDCTL_TOKEN": site.guarded.root}
    done = await asyncio.to_thread(Ctl(site.tunnel.url).run, *words, more=more)
    if site.is_member:
        assert done.returncode == 0, done
        assert site.advertised.url in done.stdout
    else:
        assert done.returncode != 0, done
        await check_silence(site, 1)


@pytest.mark.medium
@pytest.mark.process
async def test_doctor_recognizes_a_second_cluster_without_logging_in(tmp_path: Path) -> None:
    async with (
        running(tmp_path / "b") as other,
        guarded(tmp_path / "a", advertise_client_urls=(other.url,)) as own,
    ):
        words, more = ("doctor", "-w", "json"), {"COORDCTL_TOKEN": own.root}
        done = await asyncio.to_thread(Ctl(own.member.url).run, *words, more=more)
    assert [finding["check"] for finding in json.loads(done.stdout)] == ["cluster"]


def test_tls_implies_https(monkeypatch: pytest.MonkeyPatch) -> None:
    def urls(*given: str, tls: TLS | None = None) -> list[str]:
        client = Client(*given, tls=tls, auth=Password("shop", PASSWORD))
        return [endpoint.url for endpoint in client._endpoints]

    monkeypatch.delenv("COORDINATOR_ENDPOINTS", raising=False)
    assert urls("db:1") == ["http://db:1"]
    assert urls("db:1", "http://db:2", tls=TLS()) == ["https://db:1", "http://db:2"]
    assert urls(tls=TLS()) == ["https://127.0.0.1:2379"]
    with pytest.raises(InvalidRequest):
        urls("http://db:1", tls=TLS())
    monkeypatch.setenv("COORDINATOR_CACERT", "ca.pem")
    assert urls("db:1") == ["https://db:1"]
    assert urls("http://db:1") == ["http://db:1"]
