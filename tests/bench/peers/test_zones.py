"""The rows across zones: their relay and their limit."""

from __future__ import annotations

import socket
from contextlib import closing
from unittest.mock import Mock

import pytest

from tests.bench.peers import relay as relaying
from tests.bench.peers.limit import limit_ms
from tests.bench.peers.plan import ZONES
from tests.bench.peers.relay import HOST, Relay


def test_the_relay_delivers_everything_before_it_closes() -> None:
    """Bytes pass in both directions, and the end of a connection does not overtake them."""
    with (
        socket.create_server((HOST, 0)) as listener,
        closing(Relay([listener.getsockname()[1]], 2)) as relay,
        socket.create_connection((HOST, relay.ports[0])) as near,
    ):
        with listener.accept()[0] as far:
            near.sendall(b"?")
            assert far.recv(1) == b"?"
            far.sendall(b"one")
            far.sendall(b"two")
        assert b"".join(iter(lambda: near.recv(10), b"")) == b"onetwo"


def test_the_delay_counts_from_the_arrival(monkeypatch: pytest.MonkeyPatch) -> None:
    """Data that has waited for the relay is delayed only by the rest of its trip."""
    relay = Relay([], 2000)
    relay.close()
    monkeypatch.setattr(relaying, "time", Mock(time=lambda: 7.75, perf_counter=lambda: 100.0))
    sender = Mock()
    arrival = relaying.TIMESPEC.pack(7, 500_000_000)
    sender.recvmsg.return_value = b"data", [(0, 0, arrival)], 0, None
    relay._other_end[sender] = Mock()
    relay._receive(sender)
    assert relay._deliver() == 0.75


@pytest.mark.parametrize(
    ("name", "expected"),
    [("publish_2ms_leader", 111), ("handover_2ms_follower", 211), ("lock_20ms_follower", 422)],
)
def test_the_limit_counts_trips_and_syncs(name: str, expected: int) -> None:
    """The digits are the trips between members, the client's trips and the syncs."""
    placement = ZONES[name].placement
    assert placement
    assert limit_ms(placement, trip_ms=100, local_ms=10, sync_ms=1) == expected
