"""Revoking an intermediate CA affects open connections and resumed TLS sessions."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from coordinator.config import ConfigError
from coordinator.net.tls import admission, chains
from coordinator.net.tls.credentials import TlsCredentials
from coordinator.net.tls.ports import TlsPort
from tests.net.tls.authority import agree
from tests.net.tls.hierarchy import Hierarchy
from tests.support.member import running
from tests.support.waiting import PATIENCE_SECONDS, poll

LEAF, COUSIN = ("leaf", "lower", "upper"), ("cousin", "sibling")


async def in_new_thread(function: Callable[..., Any], *arguments: Any) -> Any:
    """Python 3.15 can report one TLS connection's error again for the thread's next one."""
    with ThreadPoolExecutor(1) as executor:
        return await asyncio.wrap_future(executor.submit(function, *arguments))


def is_served(connection: ssl.SSLSocket) -> bool:
    with contextlib.suppress(OSError):
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
        answer = b""
        while not answer.rstrip().endswith(b"}") and (more := connection.recv(4096)):
            answer += more
        return answer.startswith(b"HTTP/1.1 200")
    return False


class Caller:
    """A client that offers its previous TLS session whenever it connects."""

    def __init__(self, context: ssl.SSLContext, version: ssl.TLSVersion, port: int) -> None:
        context.maximum_version = version
        self._context, self._port = context, port
        self._session: ssl.SSLSession | None = None

    @contextlib.contextmanager
    def connect(self) -> Iterator[ssl.SSLSocket]:
        plain = socket.create_connection(("127.0.0.1", self._port), PATIENCE_SECONDS)
        options = {"server_hostname": "localhost", "session": self._session}
        with self._context.wrap_socket(plain, **options) as connection:
            self._session = connection.session
            yield connection
            with contextlib.suppress(OSError):
                connection.unwrap()  # OpenSSL forgets a session that ends abruptly.

    def is_admitted(self) -> bool:
        with self.connect() as connection:
            return is_served(connection)


@pytest.mark.medium
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.threat("use-of-revoked-access")
async def test_only_the_clients_of_a_revoked_authority_are_shut_out(
    tmp_path: Path, version: ssl.TLSVersion
) -> None:
    company = Hierarchy(tmp_path)
    certificate, key = company.identity("member")
    async with running(
        tmp_path / "data",
        listen_client_urls=("https://127.0.0.1:0",),
        cert_file=certificate,
        key_file=key,
        trusted_ca_file=company.bundle("root"),
        client_crl_file=company.revoke(),
    ) as member:
        revoked, kept = (Caller(company.client(*c), version, member.port) for c in (LEAF, COUSIN))
        with contextlib.ExitStack() as stack:
            opened = []
            for caller in (revoked, revoked, kept, kept):
                opened.append(await in_new_thread(stack.enter_context, caller.connect()))
                assert await in_new_thread(is_served, opened[-1])
            assert opened[1].session_reused == (version == ssl.TLSVersion.TLSv1_2)
            company.revoke("upper")

            async def is_closed() -> bool:
                return not await in_new_thread(is_served, opened[0])

            await poll(is_closed)
            served = [await in_new_thread(is_served, each) for each in opened]
            assert served == [False, False, True, True]
            await in_new_thread(stack.close)
        for _ in range(3):  # Even a refused connection leaves a session that can be resumed.
            assert not await in_new_thread(revoked.is_admitted)
            assert await in_new_thread(kept.is_admitted)


def port_of(company: Hierarchy) -> TlsPort:
    files = company.identity("member")
    return TlsPort("client", *files, ca_file=company.bundle("root"), crl_file=company.revoke())


def test_a_resumed_session_with_an_unknown_chain_is_refused(tmp_path: Path) -> None:
    company = Hierarchy(tmp_path)
    ours, theirs = TlsCredentials(port_of(company)), company.client(*LEAF)
    theirs.maximum_version = ssl.TLSVersion.TLSv1_2
    first = agree(ours.server, theirs)
    resumed, _ = agree(ours.server, theirs, session=first[1].session)
    assert resumed.session_reused
    assert ours.rejection_reason(resumed)
    assert not ours.rejection_reason(first[0])
    assert not ours.rejection_reason(resumed)


def test_an_expired_certificate_cannot_resume_its_session(tmp_path, monkeypatch):
    company = Hierarchy(tmp_path)
    ours, theirs = TlsCredentials(port_of(company)), company.client(*LEAF)
    theirs.maximum_version = ssl.TLSVersion.TLSv1_2
    first = agree(ours.server, theirs)
    assert not ours.rejection_reason(first[0])
    later = Mock(now=lambda zone: datetime.now(zone) + timedelta(days=6))
    monkeypatch.setattr(admission, "datetime", later)
    resumed, _ = agree(ours.server, theirs, session=first[1].session)
    assert resumed.session_reused
    assert "expired" in ours.rejection_reason(resumed)


@pytest.mark.threat("use-of-revoked-access")
async def test_a_dropped_authority_loses_its_connections_and_handshakes(tmp_path):
    company = Hierarchy(tmp_path)
    ca_file = company.bundle("root", "sibling")
    ours = TlsCredentials(TlsPort("client", *company.identity("member"), ca_file=ca_file))

    def handshake(*chain):
        connection, _ = agree(ours.server, company.client(*chain))
        return Mock(get_extra_info=lambda _: connection, is_closing=lambda: False)

    def trust(*names):
        Path(company.bundle(*names)).replace(ca_file)
        ours.refresh()

    direct, indirect, kept = handshake("former"), handshake(*LEAF), handshake("cousin")
    assert [ours.admit(each) for each in (direct, indirect, kept)] == [""] * 3
    unfinished = [handshake("former"), handshake("former")]
    trust("foreign", "root", "sibling")
    assert not any(each.abort.called for each in (direct, indirect, kept))
    assert not ours.admit(unfinished[0])
    trust("foreign", "sibling")
    assert [each.abort.called for each in (direct, indirect, kept)] == [True, True, False]
    assert ours.admit(unfinished[1])
    assert not ours.admit(handshake("cousin"))


def test_only_a_list_needs_a_python_that_reveals_chains(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chains, "_verified_chain", lambda connection: connection.missing)
    company = Hierarchy(tmp_path)
    with pytest.raises(ConfigError, match="--client-crl-file"):
        TlsCredentials(port_of(company))
    ours = TlsCredentials(replace(port_of(company), crl_file=""))
    assert not ours.rejection_reason(agree(ours.server, company.client(*LEAF))[0])
