"""DNS answers about other hosts' instances, and malformed queries."""

import random
from unittest.mock import Mock

import dns.message
import pytest

from coordinator.compat.consul_agent.catalog import Catalog
from coordinator.compat.consul_agent.dns.messages import respond
from coordinator.compat.consul_agent.dns.names import Subject, subject_of
from coordinator.compat.consul_agent.dns.zone import Zone
from coordinator.compat.consul_agent.view import View
from coordinator.compat.consul_agent.waiting import Waiters
from coordinator_sdk.protocol.services import _PARKED, Instance

NODE = {"agent.node": "Far.example", "agent.address": "10.0.0.1"}
INSTANCES = [
    Instance("default", "Web", "1", 1, "10.0.0.1", 80, ["V1.2"], NODE, weight=5),
    Instance("default", "Web", "2", 1, "10.0.0.2", 80, status="draining"),
    Instance("default", "Web", "3", 1, "http://a/b"),
    Instance("default", "sdk", "1", 1, "10.0.0.3", 80, weight=5, status="warning"),
    Instance("default", "six", "1", 1, "fd00::1"),
    Instance("default", "named", "1", 1, "db.example", 80),
    Instance("default", "down", "1", 1, "10.0.0.4", status="critical"),
    Instance("default", "Web", "4", 1, "10.0.0.5", 80, weight=0),
    Instance("default", "parked", "1", 1, "10.0.0.5", 80, weight=0, status="warning"),
    Instance("default", "reloading", "1", 1, "10.0.0.6", 80, status_reason=_PARKED),
    Instance("default", "reloading", "2", 1, "10.0.0.7", 80),
    Instance("default", "hosts", "1", 1, "reloading.example", 80, status_reason=_PARKED),
    Instance("default", "hosts", "2", 1, "ready.example", 80),
    Instance("default", "together", "1", 1, "10.0.0.8", 80, status_reason=_PARKED),
    Instance("default", "together", "2", 1, "10.0.0.9", 80, status_reason=_PARKED),
    Instance("default", "together", "3", 1, "10.0.0.10", 80),
    *(Instance("default", "many", str(n), 1, f"10.1.{n >> 8}.{n & 255}") for n in range(1500)),
]


def zone_of(revision: int = 1) -> Zone:
    catalog = Catalog(Waiters(), "host")
    catalog.replace(1, revision, INSTANCES)
    return Zone(View(Mock(node="host"), Mock(services={}), catalog), "DC1")


def ask(zone: Zone, question: str, size: int | None = None, *, is_tcp: bool = False):
    name, kind = question.split()
    packet = respond(
        zone, dns.message.make_query(name, kind, payload=size).to_wire(), is_tcp=is_tcp
    )
    assert packet is not None
    assert len(packet) <= (0xFFFF if is_tcp else size or 512)
    return dns.message.from_wire(packet, one_rr_per_rrset=True)


@pytest.mark.parametrize(
    ("question", "expected"),
    [
        ("wEB.Service.CONSUL A", "10.0.0.1"),
        ("v1.2.web.service.dc1.consul A", "10.0.0.1"),
        ("_web._tcp.consul SRV", "1 5 80 Far.example.node.dc1.consul."),
        ("far.example.node.consul A", "10.0.0.1"),
        ("sdk.service.consul SRV", "1 1 80 0a000003.addr.dc1.consul."),
        ("0a000003.addr.dc1.consul A", "10.0.0.3"),
        ("six.service.consul AAAA", "fd00::1"),
        ("six.service.consul A", "NOERROR"),
        ("named.service.consul A", "db.example."),
        ("parked.service.consul SRV", "NXDOMAIN"),
        ("down.service.consul A", "NXDOMAIN"),
        ("web.service.dc2.consul A", "SERVFAIL"),
        ("db.example A", "SERVFAIL"),
        ("far.example.node.dc2.consul A", "SERVFAIL"),
        ("0a000003.addr.dc2.consul A", "10.0.0.3"),
        ("0a00.0003.addr.consul A", "NXDOMAIN"),
        ("_web._tcp.service.consul A", "10.0.0.1"),
        ("_web._tcp.consul A", "NXDOMAIN"),
        ("v2.web.service.consul A", "NXDOMAIN"),
        ("consul A", "NXDOMAIN"),
    ],
)
def test_names(question, expected):
    response = ask(zone_of(), question)
    assert ([str(r[0]) for r in response.answer] or [response.rcode().name]) == [expected]


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        (b"_web _v1 service", Subject("service", "web", "v1")),
        (b"_web _udp DC2", Subject("service", "web", "udp", "dc2")),
        (b"_web v1 service", Subject("service", "v1", "_web")),
        (b"web _tcp service", Subject("service", "_tcp", "web")),
        (b"a _b _c", Subject("service", "_c", "a._b")),
        (b"a.b service", Subject("service", "a.b")),
        (b"\xff service", Subject("service", "\ufffd")),
        (b"a node service", Subject("service", "node", "a")),
        (b"a service node", Subject("node", "a.service")),
        (b"web service dc1 extra", None),
        (b"web query", None),
        (b"service dc2", None),
        (b"node", None),
        (b"addr", None),
    ],
)
def test_forms_of_names(labels, expected):
    assert subject_of(labels.split(), is_srv=True) == expected


@pytest.mark.parametrize(
    ("name", "expected"),
    [("absent.node", "SERVFAIL"), ("0a000003.addr", "NOERROR"), ("web.query", "NXDOMAIN")],
)
def test_which_names_need_a_catalog(name, expected):
    assert ask(zone_of(0), f"{name}.consul A").rcode().name == expected


def test_an_agent_without_a_catalog_does_not_deny_a_name():
    assert ask(zone_of(0), "absent.service.consul A").rcode().name == "SERVFAIL"


@pytest.mark.medium
def test_large_answers_are_shortened():
    zone, question = zone_of(), "many.service.consul SRV"
    plain, larger = ask(zone, question), ask(zone, question, 1232)
    assert len(plain.answer) == 3
    assert len(larger.answer) == len(larger.additional) == 19
    assert larger.wire.count(b"\x04addr\x03dc1\x06consul\0") == 19, "targets are compressed"
    assert len(ask(zone, question, is_tcp=True).answer) > 1000
    assert len(ask(zone, "many.service.consul A", is_tcp=True).answer) == 1500


@pytest.mark.medium
def test_damaged_queries_get_a_response_or_none():
    zone, chance = zone_of(), random.Random(1)
    valid = dns.message.make_query("web.service.consul", "SRV", use_edns=0).to_wire()
    for _ in range(2000):
        packet = bytearray(valid)
        packet[chance.randrange(len(packet))] = chance.randrange(256)
        if response := respond(zone, bytes(packet[: chance.randrange(200)]), is_tcp=False):
            assert response[:2] == packet[:2]
            assert respond(zone, response, is_tcp=False) is None


def test_an_instance_without_workers_comes_last():
    zone = zone_of()
    for _ in range(20):
        addresses = ask(zone, "reloading.service.consul A").answer
        assert [str(record[0]) for record in addresses] == ["10.0.0.7", "10.0.0.6"]
    locations = ask(zone, "reloading.service.consul SRV").answer
    assert [record[0].priority for record in locations] == [1, 2]


def test_an_alias_names_a_host_that_has_workers():
    zone = zone_of()
    aliases = {str(ask(zone, "hosts.service.consul A").answer[0][0]) for _ in range(20)}
    assert aliases == {"ready.example."}


def test_servers_that_reload_together_keep_their_share():
    zone = zone_of()
    first = {str(ask(zone, "together.service.consul A").answer[0][0]) for _ in range(100)}
    assert len(first) == 3
    locations = ask(zone, "together.service.consul SRV").answer
    assert [record[0].priority for record in locations] == [1, 1, 1]
