"""How probes dial instances, and which addresses are never dialled: all on loopback."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest

from coordinator.domains.services import dialing
from coordinator.domains.services.dialing import Dialer
from coordinator.domains.services.networks import Networks
from coordinator_sdk.protocol.services import Instance, Probe, ProbeOptions
from tests.support.certificates import Authority
from tests.support.listeners import close_listener
from tests.support.member import running
from tests.support.platforms import require_address

ALLOWED = "127.0.0.0/25"
OUTSIDE = "127.0.0.200"


class Site:
    """A server that says the same to everybody."""

    def __init__(self, answer: bytes) -> None:
        self.answer = answer
        self.heard: list[bytes] = []
        self.port = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one connection."""
        self.heard.append(b"")
        while self.answer and b"\r\n\r\n" not in self.heard[-1]:
            if not (data := await reader.read(1000)):
                break
            self.heard[-1] += data
        writer.write(self.answer)
        writer.close()


@asynccontextmanager
async def site(
    answer: bytes = b"", address: str = "127.0.0.1", tls: ssl.SSLContext | None = None
) -> AsyncIterator[Site]:
    """Run one."""
    require_address(address)
    made = Site(answer)
    server = await asyncio.start_server(made.serve, address, 0, ssl=tls)
    made.port = server.sockets[0].getsockname()[1]
    async with server:
        yield made
        await close_listener(server)


async def ask(
    port: int, kind: str = "tcp", target: str = "", address: str = "127.0.0.1", *found: str
) -> str:
    """Ask an instance; its name leads to the addresses that were found."""

    async def resolve(name: str, port: int) -> list[tuple[str, int]]:
        return [(each, port) for each in found]

    instance = Instance("default", "legacy", "i", 1, address, port, probe=Probe(kind, target))
    with patch.object(dialing, "lookups", Mock(resolve=resolve)):
        return await Dialer(Networks([ALLOWED])).ask(instance)


async def test_an_http_probe_requests_its_path() -> None:
    """The request has the probe's path and query, and names the instance as its host."""
    async with site(b"HTTP/1.1 200 OK\r\n\r\n") as legacy:
        assert await ask(legacy.port, "http", "/healthz?deep=1") == ""
        assert legacy.heard[0].startswith(b"GET /healthz?deep=1 HTTP/1.1\r\nhost: 127.0.0.1:")


async def test_an_http_probe_follows_no_redirect() -> None:
    """An instance can't make the cluster send a request elsewhere."""
    async with site() as other:
        answer = f"HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1:{other.port}/\r\n\r\n"
        async with site(answer.encode()) as legacy:
            assert await ask(legacy.port, "http", "/") == "302 Found"
        assert other.heard == []


async def test_a_tcp_probe_passes_while_the_port_is_open() -> None:
    """A TCP probe passes while a server listens."""
    async with site() as legacy:
        assert await ask(legacy.port) == ""
    assert await ask(legacy.port) == "Connection refused"


async def test_a_grpc_probe_uses_the_health_service(tmp_path: Path) -> None:
    """A server of `grpc.health.v1` reports its health; members do so for the whole server only."""
    async with running(tmp_path) as member:
        assert await ask(member.port, "grpc") == ""
        assert await ask(member.port, "grpc", "a.B") == "gRPC status 5: unknown service"
        member.node.failure = OSError("the disk is gone")
        assert await ask(member.port, "grpc") == "it is not serving"
        member.node.failure = None
    for answer, reason in (
        (b"\0" * 9, "the response is not valid for grpc probes"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "the connection closed without a response"),
    ):
        async with site(answer) as legacy:
            assert await ask(legacy.port, "grpc") == reason


async def test_nothing_outside_of_the_networks_is_dialled() -> None:
    """The address that a name or literal resolves to is checked at dial time, however it is
    written."""
    async with site(address=OUTSIDE) as outside:
        for name, *found in (
            (OUTSIDE,),
            (f"::ffff:{OUTSIDE}",),
            ("legacy", OUTSIDE),
            ("legacy", f"::ffff:{OUTSIDE}"),
            ("legacy", "::1", OUTSIDE),
        ):
            reason = await ask(outside.port, "tcp", "", name, *found)
            assert (
                reason == f"{OUTSIDE} is outside the networks allowed by --probe-networks {ALLOWED}"
            )
        assert outside.heard == []
        async with site() as inside:
            assert await ask(inside.port, "tcp", "", "legacy", OUTSIDE, "127.0.0.1") == ""


async def test_an_unresolvable_name_fails_the_probe() -> None:
    """A name without an address fails, and the reason says so."""
    assert await ask(80, "tcp", "", "legacy") == "legacy does not resolve to an IP address"


async def test_the_system_resolver_is_the_default() -> None:
    """Names are resolved by this machine."""
    async with site() as legacy:
        instance = Instance("d", "s", "i", 1, "localhost", legacy.port, probe=Probe("tcp"))
        assert await Dialer(Networks([ALLOWED])).ask(instance) == ""


async def ask_with(port: int, address: str = "127.0.0.1", **options: Any) -> str:
    """Probe an instance over HTTP, with options."""
    instance = Instance("default", "legacy", "i", 1, address, port, probe=Probe("http", "/"))
    return await Dialer(Networks([ALLOWED])).ask(instance, ProbeOptions(**options))


@pytest.mark.parametrize("has_key_usage", [True, False])
async def test_an_https_probe_verifies_the_certificate_by_default(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_key_usage: bool
) -> None:
    """An untrusted certificate, or one for another name, fails before any header is sent."""
    authority = Authority(tmp_path, has_key_usage=has_key_usage)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("legacy"))
    async with site(b"HTTP/1.1 200 OK\r\n\r\n", tls=context) as legacy:
        assert "certificate verification failed" in await ask_with(legacy.port, tls=True)
        monkeypatch.setenv("SSL_CERT_FILE", authority.file)
        assert "mismatch" in await ask_with(legacy.port, tls=True, server_name="other")
        assert not any(legacy.heard)
        assert await ask_with(legacy.port, tls=True) == ""
        assert await ask_with(legacy.port, tls=True, server_name="other", verify=False) == ""
        assert b"host: other:" in legacy.heard[-1]


async def test_an_https_probe_fails_without_tls_or_outside_of_the_networks() -> None:
    """A server that hangs up during the handshake does not pass."""
    async with site() as legacy:
        assert await ask_with(legacy.port, tls=True, verify=False) != ""
    async with site(address=OUTSIDE) as outside:
        assert "--probe-networks" in await ask_with(outside.port, OUTSIDE, tls=True, verify=False)
        assert outside.heard == []


async def test_headers_are_sent_and_never_repeated_in_the_reason() -> None:
    """A response that echoes a secret header does not publish it."""
    async with site(b"HTTP/1.1 401 X\r\n\r\nbad key s3cret") as legacy:
        headers = {"X-Key": "s3cret", "Host": "shop"}
        assert await ask_with(legacy.port, headers=headers) == "401 Unauthorized"
    assert b"\r\nx-key: s3cret\r\n" in legacy.heard[0]
    assert legacy.heard[0].count(b"host: ") == legacy.heard[0].count(b"host: shop\r\n") == 1
