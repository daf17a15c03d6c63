"""The addresses on which a member listens for clients."""

from __future__ import annotations

import errno
import socket

import pytest

from coordinator.config import resolve
from coordinator.server.server import listen
from coordinator_sdk.testing import free_port

OPEN = {"insecure-open": "true"}


def speaks_ipv6() -> bool:
    """Whether this machine has IPv6, which Python may know without it."""
    try:
        with socket.socket(socket.AF_INET6) as one:
            one.bind(("::1", 0))
    except OSError:
        return False
    return True


@pytest.mark.skipif(not speaks_ipv6(), reason="this machine has no IPv6")
def test_the_ipv6_wildcard_also_listens_on_ipv4() -> None:
    """[::] accepts IPv6 and IPv4 clients, but leaves IPv4 to an IPv4 address in the same list."""
    port = free_port()
    both = f"http://[::]:{port},http://127.0.0.1:{port}"
    for urls, hosts in ((f"http://[::]:{port}", {"::", "0.0.0.0"}), (both, {"::", "127.0.0.1"})):
        bound = listen(resolve({"listen-client-urls": urls, **OPEN}, {}))
        assert {one.getsockname()[:2] for one, _ in bound} == {(host, port) for host in hosts}
        for one, _ in bound:
            one.listen()
            host = "::1" if one.family == socket.AF_INET6 else "127.0.0.1"
            socket.create_connection((host, port)).close()
            one.close()


def test_the_ipv6_wildcard_falls_back_to_ipv4(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a machine without IPv6, [::] listens on every IPv4 address."""
    real = socket.socket

    def ipv4_alone(family: int, kind: int, protocol: int) -> socket.socket:
        if family == socket.AF_INET6:
            raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
        return real(family, kind, protocol)

    port = free_port()
    monkeypatch.setattr("coordinator.net.peers.listening.socket.socket", ipv4_alone)
    (bound,) = listen(resolve({"listen-client-urls": f"http://[::]:{port}", **OPEN}, {}))
    with bound[0]:
        assert bound[0].getsockname() == ("0.0.0.0", port)
