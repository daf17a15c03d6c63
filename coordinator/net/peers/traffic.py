"""Count the bytes and frames between members, for metrics."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.metrics import Metrics, Sample


@dataclass(slots=True)
class Traffic:
    """Counters of the traffic with one other member, summed over all its links so far.

    Snapshots have their own connections and are not counted.

    Attributes:
        frames_sent: Frames handed to the transport.
        bytes_sent: Bytes of their bodies.
        frames_received: Complete frames received.
        bytes_received: Bytes of their bodies.
        dropped: Frames that were not sent, because the link was down or its buffer was full.
    """

    frames_sent: int = 0
    bytes_sent: int = 0
    frames_received: int = 0
    bytes_received: int = 0
    dropped: int = 0


@dataclass(frozen=True, slots=True)
class LinkState:
    """The state of one link, for metrics.

    Attributes:
        member: The other member.
        is_up: Whether frames can be sent to it.
        traffic: The counters for this member.
        round_trip_s: The smoothed TCP round trip time; None while the link is down, or if the
            operating system does not report it.
    """

    member: int
    is_up: bool
    traffic: Traffic
    round_trip_s: float | None


def register(metrics: Metrics, own: int, links: Callable[[], list[LinkState]]) -> None:
    """Register the metrics of links, under etcd's names where they mean the same.

    Args:
        metrics: The registry.
        own: Id of this member.
        links: Returns the state of its links.
    """
    metrics.section = "Other members"
    local = ("Local", f"{own:x}")

    def counted(label: str, field: str) -> list[Sample]:
        return [(((label, f"{link.member:x}"),), getattr(link.traffic, field)) for link in links()]

    metrics.gauge(
        "etcd_network_active_peers",
        "Whether the link to a member is up.",
        lambda: [((local, ("Remote", f"{link.member:x}")), float(link.is_up)) for link in links()],
        ("Local", "Remote"),
    )
    metrics.gauge(
        "coordinator_peer_round_trip_seconds",
        "Smoothed TCP round-trip time to a member (Linux only).",
        lambda: [
            ((("To", f"{link.member:x}"),), link.round_trip_s)
            for link in links()
            if link.round_trip_s is not None
        ],
        ("To",),
    )
    for name, help, label, field in _COUNTERS:
        metrics.counter(name, help, partial(counted, label, field), (label,))


_COUNTERS: Final = (
    (
        "etcd_network_peer_sent_bytes_total",
        "Bytes sent to a member, excluding snapshots.",
        "To",
        "bytes_sent",
    ),
    (
        "etcd_network_peer_received_bytes_total",
        "Bytes received from a member.",
        "From",
        "bytes_received",
    ),
    (
        "etcd_network_peer_sent_failures_total",
        "Frames dropped because the link was down or congested.",
        "To",
        "dropped",
    ),
    ("coordinator_peer_sent_frames_total", "Frames sent to a member.", "To", "frames_sent"),
    (
        "coordinator_peer_received_frames_total",
        "Frames received from a member.",
        "From",
        "frames_received",
    ),
)
"""Name, help, label of the other member, field of `Traffic`."""
