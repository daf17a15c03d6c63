"""Open connections: revocation closes them, and their expiring certificates are reported."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import time
import weakref
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from websockets.asyncio.client import connect

from coordinator.cli.cluster.doctor import ask_member, run_checks
from coordinator.cli.coordctl import build_parser
from coordinator.cli.global_flags import context_of
from coordinator.net.tls.connections import CLOSED_PER_TURN, REPORTED_MAX, OpenConnections
from coordinator.net.tls.issuing import CLIENT, new_authority, new_certificate
from coordinator.net.tls.revocation import id_of
from coordinator_sdk.protocol.codec import MSGPACK
from tests.net.tls.authority import Authority
from tests.support.member import running
from tests.support.raw_clients import Raw, Socket

HANGING_SECONDS = 30
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
WATCH = b'{"create_request":{"key":"YQ=="}}'


class Transport(asyncio.Transport):
    """Records whether it was closed."""

    is_closed = False

    def abort(self) -> None:
        self.is_closed = True

    def is_closing(self) -> bool:
        return self.is_closed


def presented(name: str, days: float, left: float) -> bytes:
    issued = datetime.now(UTC) - timedelta(days=days - left)
    pair = new_certificate(name, (), [CLIENT], days, new_authority("ca", 999), issued)
    return pair.certificate.public_bytes(Encoding.DER)


def member_of(authority: Authority) -> Any:
    certificate, key = authority.issue("member")
    return running(
        authority.folder / "data",
        listen_client_urls=("https://127.0.0.1:0",),
        cert_file=certificate,
        key_file=key,
        trusted_ca_file=authority.file,
        client_crl_file=authority.revoke(),
    )


def client_context(authority: Authority, files: tuple[str, str], alpn: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=authority.file)
    context.load_cert_chain(*files)
    context.set_alpn_protocols([alpn])
    return context


def ask(port: int, context: ssl.SSLContext, session: Any = None) -> tuple[bytes, Any]:
    """Offer a TLS session, and send a request; return the answer and the new session."""
    with (
        socket.create_connection(("127.0.0.1", port), HANGING_SECONDS) as plain,
        context.wrap_socket(plain, server_hostname="localhost", session=session) as secure,
    ):
        try:
            secure.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return secure.recv(4096), secure.session
        except (ConnectionError, ssl.SSLError):
            return b"", None


@pytest.mark.medium
@pytest.mark.asyncio
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.threat("use-of-revoked-access")
async def test_revocation_closes_every_protocol(tmp_path: Path, version: ssl.TLSVersion) -> None:
    """Only the revoked client loses its connections, and it cannot resume its TLS session."""
    authority = Authority(tmp_path)
    alice, bob = authority.issue("alice", [CLIENT]), authority.issue("bob", [CLIENT])
    http = client_context(authority, alice, "http/1.1")
    http.maximum_version = version
    others = client_context(authority, alice, "h2"), client_context(authority, bob, "http/1.1")
    async with member_of(authority) as member, asyncio.timeout(HANGING_SECONDS):
        answer, session = await asyncio.to_thread(ask, member.port, http)
        assert b" 200 " in answer
        idle, stream, grpc, kept = [
            await asyncio.open_connection("127.0.0.1", member.port, ssl=context)
            for context in (http, http, *others)
        ]
        for connection in (idle, kept):
            assert (await Raw(*connection).request("GET", "/health")).status == 200
        head = b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n"
        stream[1].write(head % len(WATCH) + WATCH)
        await stream[0].readuntil(b"created")
        grpc[1].write(HTTP2_PREFACE)
        await grpc[0].readexactly(9)
        url = f"wss://127.0.0.1:{member.port}/v1/ws"
        async with connect(url, ssl=http, subprotocols=[MSGPACK.name]) as inner:  # type: ignore[list-item]
            await Socket(inner, MSGPACK).greet()
            authority.revoke(alice[0])
            await inner.wait_closed()
        for reader, writer in (idle, stream, grpc):
            with contextlib.suppress(ConnectionError):
                await reader.read()
            writer.close()
        assert (await Raw(*kept).request("GET", "/health")).status == 200
        kept[1].close()
        answer, _ = await asyncio.to_thread(ask, member.port, http, session)
        assert b" 200 " not in answer


@pytest.mark.medium
@pytest.mark.asyncio
async def test_many_connections_are_closed_in_turns() -> None:
    """Other work runs while 10,000 connections of one revoked certificate are closed."""
    certificate = new_certificate("app", (), [CLIENT], 5, new_authority("ca", 9)).certificate
    connections, transports = OpenConnections(), [Transport() for _ in range(10_000)]
    for transport in transports:
        connections.add(transport, certificate.public_bytes(Encoding.DER))
    revoked = frozenset({id_of(certificate)})
    assert connections.close_revoked(revoked) == {"CN=app": len(transports)}
    while transports:
        left = [each for each in transports if not each.is_closed]
        assert 0 < len(transports) - len(left) <= CLOSED_PER_TURN
        transports = left
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("days", "left", "is_reported"),
    [
        (365, 31, False),
        (365, 29, True),
        (365, -1, True),
        (60, 25, False),
        (30, 1, True),
        (3, 3, False),
        (3, 0.9, False),
        (3, 0.5, True),
        (1, 0.1, True),
        (0.5, -1, False),
    ],
)
def test_only_overdue_renewals_are_reported(days: float, left: int, is_reported: bool) -> None:
    """A short-lived certificate is not reported, even if its connection outlives it."""
    connections = OpenConnections()
    connections.add(Transport(), presented("app", days, left))
    assert bool(connections.expiring(time.time())) == is_reported


@pytest.mark.parametrize(("days", "is_reported"), [(3, False), (365, True)])
def test_a_connection_may_outlive_a_short_lived_certificate(days: int, is_reported: bool) -> None:
    """A client that has renewed its certificate presents the new one only when it reconnects."""
    connections = OpenConnections()
    connections.add(Transport(), presented("app", days, days))
    assert bool(connections.expiring(time.time() + days * 86_400)) == is_reported


def test_a_client_is_reported_until_its_last_old_connection_ends() -> None:
    """A renewed replica does not hide a stale one, and a closed connection is released."""
    connections, stale = OpenConnections(), Transport()
    connections.add(stale, presented("app", 365, 1))
    connections.add(Transport(), presented("app", 365, 365))
    assert [each.subject for each in connections.expiring(time.time())] == ["CN=app"]
    stale.abort()
    assert not connections.expiring(time.time())
    reference = weakref.ref(stale)
    del stale
    connections.forget_closed()
    assert reference() is None


def test_the_most_urgent_clients_are_reported() -> None:
    """The number of time series is bounded."""
    connections = OpenConnections()
    for left in reversed(range(REPORTED_MAX + 2)):
        connections.add(Transport(), presented(str(left), 365, left))
    subjects = [each.subject for each in connections.expiring(time.time())]
    assert subjects == [f"CN={n}" for n in range(REPORTED_MAX)]


@pytest.mark.medium
@pytest.mark.asyncio
async def test_doctor_only_warns_and_only_the_log_names_the_client(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A client's certificate is a warning both before and after its expiry."""
    authority = Authority(tmp_path)
    issued = datetime.now(UTC) - timedelta(days=364)
    certificate, key = authority.issue("{app}", [CLIENT], days=365, now=issued)
    flags = ["--cacert", authority.file, "--cert", certificate, "--key", key]
    async with member_of(authority) as member:
        url = f"https://127.0.0.1:{member.port}"
        context = context_of(build_parser().parse_args(["--endpoints", url, *flags, "doctor"]))
        report = await ask_member(context, url)
    for days in (0, 2):
        findings = list(run_checks([report], [], time.time() + days * 86_400))
        assert [each.level for each in findings if "serial=" in each.check] == ["warn"]
    assert "CN={app}" in caplog.text
    assert "{app}" not in repr(report)
