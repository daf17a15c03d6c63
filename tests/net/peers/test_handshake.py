"""The handshake between members: which connections are accepted, and which are rejected."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace

import msgspec
import pytest

from coordinator.net.peers.errors import PeerRefused, PeerUnreachable
from coordinator.net.peers.frames import MAGIC, PREAMBLE, Kind, encode
from coordinator.net.peers.hello import encode_hello
from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello
from coordinator.net.peers.network import StreamNetwork
from tests.net.peers.handshake import HELLO, answer
from tests.net.peers.member import CLUSTER, QUICK, Machine, RecordingPeer, connect, via

pytestmark = pytest.mark.asyncio


async def greet(machine: Machine, member: RecordingPeer, hello: PeerHello) -> PeerHello:
    """Say hello without any network of ours; give the answer."""
    reader, writer = await machine.raw(member.url)
    writer.write(PREAMBLE + encode(Kind.HELLO, encode_hello(hello)))
    return await answer(reader)


async def test_both_sides_exchange_a_hello(machine: Machine) -> None:
    """Each side of a link receives the other's hello, with purpose and target."""
    one, two = await machine.pair()
    for here, there in ((one, two), (two, one)):
        dialled = PeerHello(
            PEER_FORMAT, CLUSTER, there.member, 5, there.incarnation, 0, here.member
        )
        assert dialled in here.greeted
        assert here.greeted.count(dialled) == 2  # as the caller, and as the one who answers


@pytest.mark.medium
async def test_another_cluster_is_refused(machine: Machine) -> None:
    """Members of different clusters do not link; each end reports the reason once."""
    one, two = await machine.member(1), await machine.member(2)
    two.cluster = 99
    connect(one, two)
    await one.until_event("refused", 2, "cluster 77 is not 99")
    await two.until_event("refused", 1, "cluster 99 is not 77")
    greeted = len(one.greeted)
    await one.until(lambda: len(one.greeted) > greeted + 1)
    assert one.count("refused", 2, "cluster 77 is not 99") == 1
    assert not one.network.is_linked(2)
    assert not one.network.send(2, b"x")
    two.cluster = CLUSTER
    await one.until_linked(two)


async def test_the_dialler_also_checks_the_hello_it_gets(machine: Machine) -> None:
    """A dialling member that was accepted still rejects a responder that it does not want."""
    one, two = await machine.member(1), await machine.member(2)
    one.refusal = "its data directory was wiped"
    via(one, (two, [two.url]))
    await one.until_event("refused", 2, "its data directory was wiped")
    assert not one.network.is_linked(2)


async def test_the_wrong_member_is_refused(machine: Machine) -> None:
    """A different member that answers at a peer's address is not linked."""
    one, two = await machine.member(1), await machine.member(2)
    one.network.set_peers({3: [two.url]})
    await one.until_event("refused", 3, "this is member 2, not 3")
    assert not one.network.is_linked(3)
    one.network.set_peers({1: [one.url]})
    await one.until_event("refused", 1, "this is member 1 itself")
    assert two.greeted == one.greeted == []


@pytest.mark.medium
async def test_another_format_is_refused(machine: Machine) -> None:
    """A hello of a newer format is refused with both formats named, and so is such an answer."""
    one, two = await machine.member(1), await machine.member(2)
    two.format = PEER_FORMAT + 1
    connect(one, two)
    reason = "peer format {} is not supported; this member speaks 1".format
    await two.until_event("refused", 1, reason(PEER_FORMAT + 1))
    assert [event[:2] for event in one.events] in ([], [("refused", 2)])
    await one.until_event("refused", 2, reason(PEER_FORMAT + 1))
    assert not one.network.is_linked(2)
    assert not two.network.is_linked(1)


async def test_invalid_hellos_are_rejected(machine: Machine) -> None:
    """An unknown purpose, and a link or snapshot without a member id, are rejected in the reply."""
    one = await machine.member(1)
    odd = msgspec.structs.replace(HELLO, purpose=9)
    assert (await greet(machine, one, odd)).refusal == "unknown connection purpose 9"
    nobody = msgspec.structs.replace(HELLO, member=0)
    assert (await greet(machine, one, nobody)).refusal == "a member without an id can only inquire"
    one.refusal = "x" * 100_000
    assert (await greet(machine, one, HELLO)).refusal == "x" * 500


async def test_unknown_hello_fields_are_ignored(machine: Machine) -> None:
    """The known fields of a hello are read even if unknown ones follow."""
    one = await machine.member(1)
    reader, writer = await machine.raw(one.url)
    longer = [*msgspec.structs.astuple(HELLO), "a field of the future"]
    writer.write(PREAMBLE + encode(Kind.HELLO, msgspec.msgpack.encode(longer)))
    assert (await answer(reader)).member == 1
    assert one.greeted == [HELLO]


@pytest.mark.medium
@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP, which belongs on a client address"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01", "TLS, which is not expected on this address"),
        (MAGIC + b"\x07", "framing 7; this member speaks 1"),
        (b"x", "not a peer's preamble"),
        (bytes(1000), "not a peer's preamble"),
        (PREAMBLE + b"\xff" * 4 + b"\x00" * 5, "a frame of 4294967295 bytes; the limit is 4096"),
        (PREAMBLE + encode(Kind.HELLO, bytes(5000)), "a frame of 5000 bytes; the limit is 4096"),
        (PREAMBLE + encode(Kind.HELLO, b"\xc1"), "an unreadable hello"),
        (PREAMBLE + encode(Kind.HELLO, b"\x91\x01"), "an unreadable hello"),
        (PREAMBLE + encode(Kind.MESSAGE, b"let me in"), "a frame before the handshake"),
        (PREAMBLE + encode(Kind.HELLO, b"abc")[:-1] + b"d", "a frame was damaged in transit"),
    ],
)
async def test_a_foreign_protocol_is_disconnected(
    machine: Machine, caplog: pytest.LogCaptureFixture, sent: bytes, reason: str
) -> None:
    """A client of another protocol is closed at the first wrong byte, with one log line why."""
    one = await machine.member(1, limits=replace(QUICK, handshake_s=600))
    reader, writer = await machine.raw(one.url)
    writer.write(sent)
    await reader.read()
    (line,) = [r.getMessage() for r in caplog.records if r.levelno >= logging.WARNING]
    assert reason in line
    assert "127.0.0.1" in line
    assert one.events == []


@pytest.mark.medium
async def test_log_lines_about_foreign_clients_are_rate_limited(
    machine: Machine, caplog: pytest.LogCaptureFixture
) -> None:
    """Log lines about foreign clients are rate limited; the next one counts those suppressed."""
    one = await machine.member(1)
    for _ in range(50):
        reader, writer = await machine.raw(one.url)
        writer.write(b"SSH-2.0-OpenSSH_9.6\r\n")
        await reader.read()
    assert len([r for r in caplog.records if r.name == "coordinator.transport"]) == 1


@pytest.mark.medium
async def test_an_incomplete_hello_times_out(machine: Machine) -> None:
    """A connection without a complete hello times out, also if it is half-closed."""
    one = await machine.member(1, limits=replace(QUICK, handshake_s=0.05))
    for start in (b"", PREAMBLE[:3], PREAMBLE, PREAMBLE + encode(Kind.HELLO, bytes(99))[:20]):
        reader, writer = await machine.raw(one.url)
        writer.write(start)
        assert await reader.read() == PREAMBLE
        reader, writer = await machine.raw(one.url)
        writer.write(start)
        writer.write_eof()
        assert await reader.read() in (b"", PREAMBLE)


@pytest.mark.medium
async def test_pending_handshakes_are_bounded(machine: Machine) -> None:
    """Above the limit of connections without a hello new ones are closed at once."""
    limits = replace(QUICK, handshake_s=600, handshakes_max=3)
    one = await machine.member(1, limits=limits)
    waiting = [await machine.raw(one.url) for _ in range(3)]
    for reader, _ in waiting:
        await reader.readexactly(len(PREAMBLE))
    reader, _ = await machine.raw(one.url)
    assert await reader.read() in (b"", PREAMBLE)
    waiting[0][1].write(PREAMBLE + encode(Kind.HELLO, encode_hello(HELLO)))
    await one.until(lambda: one.greeted)
    assert (await greet(machine, one, HELLO)).member == 1


@pytest.mark.medium
@pytest.mark.parametrize(
    "frame",
    [
        encode(Kind.CHUNK, b"no snapshot"),
        encode(200),
        (17 << 20).to_bytes(4, "big") + b"\x02" + bytes(4),
        encode(Kind.MESSAGE, b"abc")[:-1] + b"d",
    ],
    ids=["kind", "unknown", "oversized", "damaged"],
)
async def test_a_link_ends_at_the_first_wrong_frame(machine: Machine, frame: bytes) -> None:
    """On an established link a wrong, oversized or damaged frame ends the connection."""
    one = await machine.member(1)
    reader, writer = await machine.raw(one.url)
    writer.write(PREAMBLE + encode(Kind.HELLO, encode_hello(HELLO)))
    await answer(reader)
    writer.write(encode(Kind.MESSAGE, b"good") + frame + encode(Kind.MESSAGE, b"too late"))
    while await reader.read(1000):
        pass
    assert one.frames == [b"good"]


@pytest.mark.medium
async def test_a_foreign_listener_counts_as_unreachable(machine: Machine) -> None:
    """A listener that speaks another protocol, stays silent or hangs up counts as unreachable."""
    hung: list[asyncio.StreamWriter] = []

    async def http(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async def mute(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        hung.append(writer)
        await reader.read()
        writer.close()

    async def rude(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()

    one = await machine.member(1, limits=replace(QUICK, handshake_s=0.1))
    for serve in (http, mute, rude):
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        with pytest.raises(PeerUnreachable):
            await one.network.inquire(url)
        server.close()
        await server.wait_closed()
    assert hung


async def test_an_inquiry_needs_no_membership(machine: Machine) -> None:
    """A node that is not yet a member, or has no cluster, gets the description of the one it
    asks."""
    one, two = await machine.member(1), await machine.member(2)
    two.cluster = two.member = 0
    assert await two.network.inquire(one.url) == b"member 1"
    assert one.greeted == []
    stranger = StreamNetwork([])
    assert await stranger.inquire(one.url) == b"member 1"
    await stranger.close()
    with pytest.raises(PeerUnreachable):
        await stranger.inquire(one.url)


async def test_an_inquiry_distinguishes_unreachable_from_refused(machine: Machine) -> None:
    """An inquiry distinguishes an absent member from one that refuses to answer."""
    one, two = await machine.member(1), await machine.member(2)
    two.format = 7
    with pytest.raises(PeerRefused, match="peer format 7"):
        await one.network.inquire(two.url)
    await two.network.close()
    with pytest.raises(PeerUnreachable, match=": connection refused"):
        await one.network.inquire(two.url)
    for url in ("ftp://x", "https://127.0.0.1:1", "http://name.invalid:1"):
        with pytest.raises(PeerUnreachable):
            await one.network.inquire(url)
