"""`dig` gets the same answers from the agent and from Consul, which load the same file."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest

from coordinator_sdk.testing import running
from tests.compat.consul.hosts import Host
from tests.compat.consul.servers import NODE, ROOT, run, unpacked
from tests.support.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(180)]


def service(id: str, address: str = "", status: str = "passing", **fields: Any) -> dict[str, Any]:
    names = {"id": id, "name": id.partition("-")[0], "address": address, "port": 80}
    return {**names, "check": {"ttl": "1h", "status": status}, **fields}


SERVICES = [
    service("web-1", tags=["Primary", "v1.2"], weights={"passing": 7, "warning": 2}),
    service("web-2", "127.0.0.2", "warning", weights={"passing": 7, "warning": 2}),
    service("web-3", "127.0.0.3", "critical", tags=["failing"]),
    service("twin-1"),
    service("twin-2", port=81),
    service("OrderApi"),
    service("six", "::1"),
    service("down", status="critical"),
    service("paused"),
    service("named", "db.example"),
    service("mixed-1", "db.example"),
    service("mixed-2", "127.0.0.2"),
    service("explicit", "127.0.0.1"),
    *(service(f"many-{number}", f"127.0.1.{number}") for number in range(100)),
]
NAMES = [
    *("web", "primary.web", "v1.2.web", "failing.web", "absent.web", "_web._tcp", "_web._primary"),
    *("_web._udp", "orderapi", "six", "down", "paused", "named", "mixed", "unknown"),
]
SAME = [
    *(f"{name}.service.consul {kind}" for name in NAMES for kind in ("A", "AAAA", "SRV")),
    *("WEB.Service.CONSUL A", "web.service.dc1.consul SRV", "web.service.dc2.consul A"),
    *("_web._tcp.consul SRV", "_web._primary.dc1.consul SRV", "web.service.consul ANY"),
    *("web.service.consul MX", "service.consul A", "web.consul A", "consul A", "db.example A"),
    *(f"{NODE}.node.consul A", f"{NODE}.node.dc1.consul A", f"{NODE}.node.consul AAAA"),
    *(f"{NODE}.node.consul SRV", "unknown.node.consul A", "7f000002.addr.dc1.consul A"),
    *(f"{1:032x}.addr.dc1.consul AAAA", "web.service.a.b.consul A", "unknown.query.consul A"),
    *("many.service.consul A +tcp", "many.service.consul SRV +tcp"),
    *("twin.service.consul A", "twin.service.consul SRV +noadditional"),
    "many.service.consul A +bufsize=4096",
]
DIFFERENT = {
    "twin.service.consul SRV": "Additional records",
    "consul SOA": "SOA",
    "explicit.service.consul SRV": "SRV, if `Address` repeats the node's",
    "7f000002.addr.dc1.consul AAAA": "An `addr` name with the other address type",
    "abc.addr.dc1.consul A": "A malformed `addr` name",
    f"{NODE}.node.consul TXT": "TXT, NS, PTR",
    "consul NS": "TXT, NS, PTR",
    "1.0.0.127.in-addr.arpa PTR": "TXT, NS, PTR",
    "web.service.consul SOA": "SOA",
}
"""Each query whose answers differ, and its row in the manual."""


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Host, Host]]:
    """Start the agent and Consul."""
    folder = tmp_path_factory.mktemp("dns")
    with running() as member, Host(folder, member.url) as agent, Host(folder) as consul:
        for host in (agent, consul):
            host.define(services=SERVICES)
            host.start()
            host.put("agent/service/maintenance/paused?enable=true")
        checks = len(SERVICES) + 2  # Those of the node and of the maintenance.
        block_until("the catalog", lambda: len(consul.get("health/state/any")) == checks)
        yield agent, consul


def dig(host: Host, query: str) -> tuple[list[str], list[str], list[str]]:
    """Return the response code with the flags, the answers, and the additional addresses."""
    program, libraries = unpacked("dig", "usr/bin/dig")
    server = "@127.0.0.1", "-p", str(host.dns_port)
    output = run(program, "-r", *server, "+ignore", *query.split(), env=libraries)

    def section(name: str) -> list[str]:
        lines = output.partition(f";; {name} SECTION:\n")[2].partition("\n\n")[0].splitlines()
        return sorted(" ".join(line.lower().split()) for line in lines)

    header = re.findall(r"(?:status|;; flags): ([\w ]+)", output)
    return header, section("ANSWER"), [r for r in section("ADDITIONAL") if " txt " not in r]


@pytest.mark.parametrize("query", SAME)
def test_the_answers_are_the_same(hosts: tuple[Host, Host], query: str) -> None:
    ours, theirs = (dig(host, query) for host in hosts)
    assert ours == theirs


@pytest.mark.parametrize("kind", ["A", "SRV"])
@pytest.mark.parametrize("option", ["+noedns", "+bufsize=512", "+bufsize=1232"])
def test_truncation_keeps_as_many_records(hosts: tuple[Host, Host], kind: str, option: str) -> None:
    ours, theirs = (dig(host, f"many.service.consul {kind} {option}") for host in hosts)
    assert (ours[0], *map(len, ours)) == (theirs[0], *map(len, theirs))
    assert set(ours[1]) < set(dig(hosts[1], f"many.service.consul {kind} +tcp")[1])


@pytest.mark.parametrize("query", DIFFERENT)
def test_the_manual_lists_each_difference(hosts: tuple[Host, Host], query: str) -> None:
    ours, theirs = (dig(host, query) for host in hosts)
    assert ours != theirs
    assert f"\n| {DIFFERENT[query]} | " in (ROOT / "tests/compat/consul/README.md").read_text()
