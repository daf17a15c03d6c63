"""Peer connections over TLS."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path
from typing import Any

import pytest

from coordinator.net.peers.errors import PeerUnreachable
from coordinator.net.tls.credentials import TlsCredentials
from coordinator.net.tls.issuing import CLIENT
from coordinator.net.tls.ports import TlsPort
from tests.net.peers.member import Machine, connect
from tests.net.tls.authority import Authority as SigningAuthority
from tests.net.tls.hierarchy import Hierarchy
from tests.support.certificates import Authority
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio


def credentials(folder: Path) -> dict[str, Any]:
    """Make credentials with which both sides show a certificate of one authority."""
    authority = Authority(folder)
    port = TlsPort("peer", *authority.issue("member"), ca_file=authority.file)
    return {"credentials": TlsCredentials(port)}


@pytest.mark.medium
@pytest.mark.threat("eavesdropping")
async def test_the_peer_protocol_works_over_tls(machine: Machine, tmp_path: Path) -> None:
    """Links, snapshots, inquiries and detection of dead processes work over TLS as without it."""
    settings = credentials(tmp_path)
    one, two = await machine.member(1, **settings), await machine.member(2, **settings)
    assert one.url.startswith("https")
    connect(one, two)
    await one.until_linked(two)
    sent = [bytes([n % 256]) * (n * 37 % 70_000) for n in range(300)]
    for frame in sent:
        assert one.network.send(2, frame)
    await two.until(lambda: len(two.frames) == len(sent))
    assert two.frames == sent

    async def chunks() -> Any:
        for frame in sent:
            yield frame

    await one.network.send_snapshot(2, b"head", chunks())
    assert two.sinks[0].chunks == sent
    assert await one.network.inquire(two.url) == b"member 2"
    await two.network.close()
    await one.until_event("process_died", 2)


@pytest.mark.medium
@pytest.mark.threat("member-impersonation")
async def test_a_peer_without_a_trusted_certificate_is_rejected(
    machine: Machine, tmp_path: Path
) -> None:
    """Neither plain TCP nor TLS without a certificate of the authority gets an answer."""
    settings = credentials(tmp_path)
    one = await machine.member(1, **settings)
    plain = await machine.member(2)
    with pytest.raises(PeerUnreachable):
        await plain.network.inquire(one.url.replace("https", "http"))
    with pytest.raises(PeerUnreachable, match="no peer certificates"):
        await plain.network.inquire(one.url)
    with pytest.raises(PeerUnreachable):
        await one.network.inquire(plain.url.replace("http", "https"))
    # These peers trust the member, so only the member can be the side that refuses.
    ca_file = str(tmp_path / "authority.pem")
    foreign = SigningAuthority(tmp_path / "foreign")
    shown = TlsCredentials(foreign.port("peer", foreign.issue("member")))
    shown.client.load_verify_locations(ca_file)
    stranger = await machine.member(3, credentials=shown)
    for context in (shown.client, ssl.create_default_context(cafile=ca_file)):
        shown.client = context
        with pytest.raises(PeerUnreachable):
            await stranger.network.inquire(one.url)
    reader, writer = await machine.raw(one.url)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")
    async with asyncio.timeout(10):
        await reader.read()
    assert one.events == []


@pytest.mark.medium
async def test_peers_reject_a_client_certificate(machine: Machine, tmp_path: Path) -> None:
    """Both the dialled and the dialling side reject a client certificate, even one of the members'
    own authority."""
    authority = SigningAuthority(tmp_path)
    good = authority.port("peer", authority.issue("member"))
    one = await machine.member(1, credentials=TlsCredentials(good))
    client = TlsCredentials(good)
    client.client.load_cert_chain(*authority.issue("alice", [CLIENT]))
    with pytest.raises(PeerUnreachable):
        await (await machine.member(2, credentials=client)).network.inquire(one.url)
    picky = authority.port("peer", authority.issue("other"), allowed_cn="other")
    with pytest.raises(PeerUnreachable, match="the common name of CN=member is not the allowed"):
        await (await machine.member(3, credentials=TlsCredentials(picky))).network.inquire(one.url)
    assert one.events == []


@pytest.mark.medium
@pytest.mark.parametrize("reason", ["IP address mismatch", "is not the allowed"])
async def test_a_wrong_certificate_is_reported_as_such(
    machine: Machine, tmp_path: Path, caplog: pytest.LogCaptureFixture, reason: str
) -> None:
    """The dialling member gives the reason, and the other one does not call it a timeout."""
    authority = SigningAuthority(tmp_path)
    hosts = ["other.example" if "mismatch" in reason else "127.0.0.1"]
    good = authority.port("peer", authority.issue("member"), allowed_cn="member")
    wrong = authority.port("peer", authority.issue("other", hosts=hosts))
    one = await machine.member(1, credentials=TlsCredentials(good))
    connect(one, await machine.member(2, credentials=TlsCredentials(wrong)))
    await one.until(lambda: any(each[0] == "refused" and reason in each[2] for each in one.events))
    if "mismatch" in reason:
        await until(lambda: "TLS handshake failed" in caplog.text)
    assert "too long" not in caplog.text


@pytest.mark.medium
@pytest.mark.parametrize("revoked", ["leaf", "lower", "upper"])
async def test_revocation_closes_the_links_in_both_directions(
    machine: Machine, tmp_path: Path, revoked: str
) -> None:
    """A member stops sending to a revoked peer, and stops receiving from it."""
    company = Hierarchy(tmp_path)
    root, lists = company.bundle("root"), company.revoke()
    ours = TlsCredentials(TlsPort("peer", *company.identity("member"), root, crl_file=lists))
    theirs = TlsCredentials(TlsPort("peer", *company.identity("leaf", "lower", "upper"), root))
    one = await machine.member(1, credentials=ours)
    two = await machine.member(2, credentials=theirs)
    connect(one, two)
    await one.until_linked(two)
    await two.until_linked(one)
    company.revoke(revoked)
    ours.refresh()
    await until(lambda: not one.network.send(2, b"out") and not two.network.send(1, b"in"))
    assert one.frames == two.frames == []
