"""Discovering the initial members from DNS SRV records, with a name server on the loopback."""

from __future__ import annotations

import asyncio
import logging
import socket
from typing import Any

import pytest
import uvloop
from dns import flags, rrset
from dns.message import from_wire, make_query, make_response

from coordinator.config import Config, ConfigError
from coordinator.node.bootstrap.bootstrap import founder
from coordinator.node.bootstrap.resolver import (
    DnsFailed,
    InvalidDomainName,
    Resolver,
    Srv,
    system_servers,
)
from coordinator.node.bootstrap.srv import discover_srv
from tests.node.nameserver import name_server

PLAIN, SECURE = "_coordinator-server._tcp.db.test", "_coordinator-server-ssl._tcp.db.test"
LOOPBACK = [Srv("127.0.0.1", 2380 + 10 * number) for number in range(3)]


def settings(port: int = 2380, **more: Any) -> Config:
    url = f"http://127.0.0.1:{port}"
    return Config(name="me", discovery_srv="db.test", initial_advertise_peer_urls=(url,), **more)


async def test_records_become_members():
    """Every SRV record is a member; the local one is found by its address and keeps its own
    name."""
    async with name_server({PLAIN: LOOPBACK}) as server:
        found = await discover_srv(settings(2390), Resolver([server.address]))
    assert found.names_to_urls == {
        "127.0.0.1:2380": ("http://127.0.0.1:2380",),
        "me": ("http://127.0.0.1:2390",),
        "127.0.0.1:2400": ("http://127.0.0.1:2400",),
    }
    assert found.token == "coordinator"


async def test_all_members_derive_the_same_urls_and_ids():
    """URLs and ids are the same on all members, whatever the order of the records."""
    async with name_server({PLAIN: LOOPBACK}) as server:
        resolver = Resolver([server.address])
        one = await discover_srv(settings(2380), resolver)
        server.records[PLAIN] = LOOPBACK[::-1]
        other = await discover_srv(settings(2400), resolver)
    assert list(one.names_to_urls.values()) == list(other.names_to_urls.values())
    one_origin = founder(settings(2380), one, lambda bits: 1)
    other_origin = founder(settings(2400), other, lambda bits: 1)
    assert one_origin.members == other_origin.members, "nothing of it depends on names"
    assert one_origin.member_id != other_origin.member_id
    assert one.member_id("me") == other.member_id("127.0.0.1:2380")


async def test_services_are_asked_in_order():
    """Our own service is queried first, then etcd's; the configured name is a suffix of the
    service's."""
    etcd = "_etcd-server-blue._tcp.db.test"
    async with name_server({etcd: LOOPBACK}) as server:
        config = settings(discovery_srv_name="blue")
        await discover_srv(config, Resolver([server.address]))
        assert [name for _, name in server.asked] == [
            "_coordinator-server-ssl-blue._tcp.db.test",
            "_coordinator-server-blue._tcp.db.test",
            "_etcd-server-ssl-blue._tcp.db.test",
            etcd,
        ]


async def test_a_dns_failure_does_not_shrink_the_cluster() -> None:
    """Records that a name server keeps failing to return are waited for, not left out."""
    secure = Srv("127.0.0.1", 2480)
    async with name_server({PLAIN: LOOPBACK, SECURE: [secure]}) as server:
        server.broken = {SECURE}
        finding = asyncio.create_task(
            discover_srv(settings(2390), Resolver([server.address]), retry_s=0.001)
        )
        await server.until_asked(40)
        assert not finding.done()
        server.broken = set()
        assert len((await finding).names_to_urls) == 4


async def test_secure_services_have_secure_urls():
    """The records of the -ssl service become https URLs, and this member's must be one."""
    async with name_server({SECURE: LOOPBACK[:1]}) as server:
        resolver = Resolver([server.address])
        config = Config(
            name="me",
            discovery_srv="db.test",
            initial_advertise_peer_urls=("https://127.0.0.1:2380",),
        )
        found = await discover_srv(config, resolver)
        assert found.names_to_urls == {"me": ("https://127.0.0.1:2380",)}
        with pytest.raises(ConfigError, match="matches no member"):
            await discover_srv(settings(), resolver)


async def test_a_member_must_be_in_the_list_once():
    """Without a record for this member, or with two, the error names URLs and records."""
    double = [*LOOPBACK, Srv("localhost", 2380)]
    async with name_server({PLAIN: double}) as server:
        resolver = Resolver([server.address])
        with pytest.raises(
            ConfigError, match=r"2999: matches no member in the SRV records of db.test: http://"
        ):
            await discover_srv(settings(2999), resolver)
        with pytest.raises(ConfigError, match="matches 2 members"):
            await discover_srv(settings(2380), resolver)


async def test_missing_records_are_reported_with_the_queried_names():
    """When there are no records at all, the error lists every name that was queried."""
    async with name_server({}) as server:
        with pytest.raises(ConfigError, match=f"no SRV records for {SECURE}, {PLAIN}, _etcd-"):
            await discover_srv(settings(), Resolver([server.address]))
        with pytest.raises(ConfigError, match="not a domain name"):
            await discover_srv(Config(discovery_srv="a..b"), Resolver([server.address]))


async def test_truncated_answers_are_fetched_over_tcp():
    """An answer truncated over UDP is fetched over TCP."""
    many = [Srv("127.0.0.1", port) for port in range(2380, 2500)]
    async with name_server({PLAIN: many}) as server:
        server.is_truncating = True
        assert await Resolver([server.address]).srv(PLAIN) == tuple(sorted(many))
        assert server.asked == [("udp", PLAIN), ("tcp", PLAIN)]


async def test_forged_datagrams_are_ignored():
    """Datagrams that do not answer the query are ignored until the answer arrives."""
    async with name_server({PLAIN: LOOPBACK}) as server:
        other = server.answer(make_query("x.test", "SRV").to_wire(), "udp")
        server.noise = [b"", b"\0" * 12, other]
        assert await Resolver([server.address]).srv(PLAIN) == tuple(LOOPBACK)


@pytest.mark.medium
async def test_one_answering_server_is_enough():
    """A name server that is silent or returns a failure is skipped for the next one."""
    async with name_server({}) as broken, name_server({PLAIN: LOOPBACK}) as good:
        for broken.code, broken.is_silent in ((2, False), (0, True)):
            resolver = Resolver([broken.address, good.address], attempt_s=0.05)
            assert await resolver.srv(PLAIN) == tuple(LOOPBACK)
        broken.is_silent, broken.code = False, 5
        with pytest.raises(DnsFailed, match="answers REFUSED"):
            await Resolver([broken.address]).srv(PLAIN)
        broken.is_silent = True
        with pytest.raises(DnsFailed, match="does not respond"):
            await Resolver([broken.address], attempt_s=0.01).srv(PLAIN)


@pytest.mark.parametrize("is_truncating", [False, True])
@pytest.mark.parametrize(
    ("bound", "written"),
    [("::1", "0:0:0:0:0:0:0:1"), ("::1", "::1%1"), ("127.0.0.1", "localhost")],
)
def test_a_name_server_may_be_written_in_any_form(bound: str, written: str, is_truncating: bool):
    """An IPv6 address may be uncompressed or have a scope, and a host name is resolved."""
    if bound == "::1":
        try:
            socket.create_server((bound, 0), family=socket.AF_INET6).close()
        except OSError:
            pytest.skip("this machine has no IPv6")

    async def look_up() -> tuple[Srv, ...]:
        async with name_server({PLAIN: LOOPBACK}, bound) as server:
            server.is_truncating = is_truncating
            return await Resolver([(written, server.address[1])]).srv(PLAIN)

    # Members run on uvloop, which treats addresses differently from the standard loop.
    assert uvloop.run(look_up()) == tuple(LOOPBACK)


@pytest.mark.parametrize("counts", [b"\0\0\0\1", b"\0\1\0\0"], ids=["additional", "authority"])
async def test_a_malformed_record_after_the_answer_is_ignored(
    counts: bytes, monkeypatch: pytest.MonkeyPatch
):
    """An address record of three bytes in an unused section does not discard the SRV records."""
    async with name_server({PLAIN: LOOPBACK}) as server:
        intact = server.answer

        def answer(question: bytes, how: str) -> bytes:
            wire = intact(question, how)
            return wire[:8] + counts + wire[12:] + b"\xc0\x0c\0\1\0\1\0\0\0\1\0\3abc"

        monkeypatch.setattr(server, "answer", answer)
        assert await Resolver([server.address]).srv(PLAIN) == tuple(LOOPBACK)


@pytest.mark.parametrize(
    ("flag", "authority", "is_final"),
    [
        (0, "NS a.test.", False),
        (flags.RA, "NS a.test.", False),
        (0, "", False),
        (flags.RA, "", True),
        (flags.AA, "NS a.test.", True),
        (0, "SOA a.test. b.test. 1 1 1 1 1", True),
    ],
)
async def test_a_referral_is_not_taken_for_missing_records(
    flag: int, authority: str, is_final: bool, monkeypatch: pytest.MonkeyPatch
):
    """After an empty answer the next server is asked, unless the first knows that there is none."""

    def answer(question: bytes, how: str) -> bytes:
        response = make_response(from_wire(question))
        response.flags |= flag
        if authority:
            response.authority.append(rrset.from_text("test.", 60, "IN", *authority.split(" ", 1)))
        return response.to_wire()

    async with name_server({}) as first, name_server({PLAIN: LOOPBACK}) as second:
        monkeypatch.setattr(first, "answer", answer)
        found = await Resolver([first.address, second.address]).srv(PLAIN)
    assert found == (() if is_final else tuple(LOOPBACK))


async def test_discovery_retries_until_dns_answers(caplog: pytest.LogCaptureFixture):
    """While no name server answers, discovery reports that once and retries until it succeeds."""
    caplog.set_level(logging.WARNING, "coordinator.discovery")
    async with name_server({PLAIN: LOOPBACK}) as server:
        server.code = 2
        resolver = Resolver([server.address])
        looking = asyncio.ensure_future(discover_srv(settings(), resolver, retry_s=0))
        await server.until_asked(12)
        server.code = 0
        assert "me" in (await looking).names_to_urls
    (logged,) = [record.getMessage() for record in caplog.records]
    assert logged == (
        f"the SRV records of {SECURE} could not be looked up: "
        f"127.0.0.1 port {server.address[1]} answers SERVFAIL; retrying "
        "until DNS answers, or use --initial-cluster"
    )


@pytest.mark.parametrize("record", [b"\xc0\xff", b"\x7fa", b"\x01", b"\xc0\x0c\0\x21"])
async def test_malformed_answers_are_failures(record: bytes, monkeypatch: pytest.MonkeyPatch):
    """An answer with a name that points ahead, or that ends early, fails the lookup."""
    async with name_server({}) as server:

        def answer(question: bytes, how: str) -> bytes:
            flags = b"\x83\x80" if how == "udp" else b"\x81\x80"
            return question[:2] + flags + b"\0\1\0\1\0\0\0\0" + question[12:] + record

        monkeypatch.setattr(server, "answer", answer)
        with pytest.raises(DnsFailed, match=f"port {server.address[1]}: "):
            await Resolver([server.address]).srv(PLAIN)


async def test_a_closed_port_is_reported_as_refused():
    """A name server that does not run fails with the system's error, not with a timeout."""
    with socket.socket(type=socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        address = taken.getsockname()
        taken.connect(address)  # The port stays reserved, but accepts nothing from others.
        with pytest.raises(DnsFailed, match="refused"):
            await Resolver([address]).srv(PLAIN)


async def test_targets_are_normalized():
    """Targets are lowercase without a trailing dot, and the root as a target is no member."""
    records = [Srv("Infra0.example.com.", 1), Srv(".", 2)]
    async with name_server({PLAIN: records}) as server:
        assert await Resolver([server.address]).srv(PLAIN) == (Srv("infra0.example.com", 1),)


@pytest.mark.parametrize("name", ["", "a..b", "a" * 64, "é.com", ".".join(["a" * 60] * 5)])
async def test_invalid_names_are_refused(name: str):
    """An invalid name is refused before any name server is asked."""
    with pytest.raises(InvalidDomainName):
        await Resolver([]).srv(name)


def test_name_servers_are_read_from_resolv_conf(tmp_path):
    """The name servers are those in resolv.conf, or the local machine's if it lists none."""
    file = tmp_path / "resolv.conf"
    assert system_servers(file) == [("127.0.0.1", 53)]
    file.write_text("# nameserver 1.1.1.1\nsearch a b\nnameserver 10.0.0.2\nnameserver ::1\n")
    assert system_servers(file) == [("10.0.0.2", 53), ("::1", 53)]
