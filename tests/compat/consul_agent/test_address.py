"""Which address an agent advertises, and what it says about one that other hosts cannot use."""

import asyncio
import contextlib
import socket

import pytest

from coordinator.compat.consul_agent import address
from coordinator.compat.consul_agent.address import HostAddress, address_facing
from coordinator_sdk.errors import InvalidRequest
from tests.sdk.connection.slow_members import play


@pytest.fixture
def routes(monkeypatch):
    """For each host, the local addresses of the routes to it."""
    routes: dict[str, list[str]] = {}

    async def in_place(function, *arguments):
        return function(*arguments)

    monkeypatch.setattr(address, "_sources", lambda host: iter(routes.get(host, ())))
    monkeypatch.setattr(asyncio, "to_thread", in_place)
    return routes


def test_a_route_to_another_machine_is_preferred(routes):
    """Debian resolves a host's own name to 127.0.1.1."""
    routes.update({"m1": ["127.0.0.1"], "m2": ["::1", "10.0.0.1"]})
    assert address_facing(("http://gone:1", "http://m1:1", "http://m2:1")) == "10.0.0.1"
    assert address_facing(("http://m1:1",)) == "127.0.0.1"
    assert address_facing(("http://gone:1",)) == ""


def test_the_loopback_interface_is_found_by_its_route():
    assert address_facing(("http://127.0.0.1:1",)) == "127.0.0.1"
    assert address._is_assigned("127.0.0.1")


@pytest.mark.parametrize(
    ("value", "warns"),
    [*((each, True) for each in ("127.0.1.1", "::1", "0.0.0.0", "localhost")), ("web-1", False)],
)
async def test_an_address_that_other_hosts_cannot_use_is_reported(value, warns, caplog):
    await HostAddress(value).follow(lambda: None)
    assert ("--advertise" in caplog.text) is warns


def test_a_detected_address_follows_the_host(routes, caplog):
    async def scene(_):
        host, seen = HostAddress("127.0.0.1", ("http://m1:1",)), []
        following = asyncio.create_task(host.follow(lambda: seen.append(host.value)))
        for network in (
            {"127.0.0.1": ["127.0.0.1"], "m1": ["127.0.0.1"]},
            {"10.0.0.1": ["10.0.0.1"], "10.0.1.1": ["10.0.1.1"], "m1": ["10.0.0.1"]},
            {
                "10.0.0.1": ["10.0.0.1"],
                "10.0.1.1": ["10.0.1.1"],
                "m1": ["10.0.0.2"],
            },  # It still has the first address.
            {},
            {"10.0.0.1": ["10.0.0.3"], "10.0.0.3": ["10.0.0.3"], "m1": ["10.0.0.3"]},
        ):
            routes.clear()
            routes.update(network)
            await asyncio.sleep(60)
        following.cancel()
        await asyncio.wait([following])
        assert seen == ["10.0.0.1", "10.0.0.3"]

    play(scene)
    assert [record.levelname for record in caplog.records].count("ERROR") == 1


@pytest.mark.parametrize(
    ("hosts", "is_refused"),
    [("", False), ("own alias", False), ("m2", False), ("x y", False), ("own m2", True)],
    ids=["loopback", "own addresses", "behind NAT", "names of containers", "two hosts"],
)
async def test_loopback_is_refused_only_if_the_cluster_spans_hosts(
    routes, monkeypatch, hosts: str, is_refused: bool
):
    """Other hosts would call themselves. An address that was given is the operator's choice."""
    names = {"own": "10.0.0.1", "alias": "10.0.1.1", "m2": "10.0.0.2"}
    routes.update({"10.0.0.1": ["10.0.0.1"], "10.0.1.1": ["10.0.1.1"], "10.0.0.2": ["10.0.0.1"]})

    def resolve(host: str, port: int) -> list[tuple]:
        if host not in names:
            raise socket.gaierror
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (names[host], port))]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    members = tuple(f"http://{host}:1" for host in ("localhost", *hosts.split()))
    await HostAddress("127.0.0.1").check(members)
    detected = HostAddress("127.0.0.1", members[:1])
    with pytest.raises(InvalidRequest) if is_refused else contextlib.nullcontext():
        await detected.check(members)
    assert detected.value == "127.0.0.1"
