"""The time that Raft's trips and syncs take, at their cost on this machine."""

from __future__ import annotations

import socket
import time
from contextlib import closing
from pathlib import Path

from tests.bench.measure import Figures, disk_sync, latencies
from tests.bench.peers.plan import Placement
from tests.bench.peers.relay import HOST, Relay, unbuffered

PROBES = 9


def limit_ms(placement: Placement, *, trip_ms: float, local_ms: float, sync_ms: float) -> float:
    """Add up the waits of a row.

    A commit needs the client's trip to its member, and the leader's trip to a follower.
    The two members sync at the same time, so only one sync counts.
    A follower adds a trip: it forwards the request, and then learns of the commit.
    A read needs one trip between members, and no sync.
    """
    if not placement.commits:
        return local_ms + trip_ms
    trips = 1 if placement.at_leader else 2
    return placement.commits * (local_ms + trips * trip_ms + sync_ms)


def measure_limit(placement: Placement, directory: Path) -> Figures:
    """Measure the cost of each wait, and return these costs with the limit."""
    with socket.create_server((HOST, 0)) as listener:
        port = listener.getsockname()[1]
        with closing(Relay([port], placement.round_trip_ms)) as relay:
            costs = {
                "trip_ms": _round_trip_ms(listener, relay.ports[0]),
                "local_ms": _round_trip_ms(listener, port),
                "sync_ms": disk_sync(directory)["p50_ms"],
            }
    return {"p50_ms": limit_ms(placement, **costs), **costs}


def _round_trip_ms(listener: socket.socket, port: int) -> float:
    taken = []
    with (
        unbuffered(socket.create_connection((HOST, port))) as near,
        unbuffered(listener.accept()[0]) as far,
    ):
        for _ in range(PROBES):
            began = time.perf_counter()
            near.sendall(b"?")
            far.sendall(far.recv(1))
            near.recv(1)
            taken.append(time.perf_counter() - began)
    return latencies(taken)["p50_ms"]
