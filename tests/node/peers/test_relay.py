"""Data that domains relay between members, bypassing the log."""

from __future__ import annotations

import pytest

from coordinator.node.peers import relay
from coordinator.node.peers.relay import Relay
from coordinator.wire.peer import Relayed, decode_frame


class Links:
    """Links that take everything, with so much waiting on each."""

    def __init__(self, **waiting: int) -> None:
        self.waiting = {int(member[1:]): size for member, size in waiting.items()}
        self.sent: list[tuple[int, list[Relayed]]] = []

    def is_stopped(self, member: int) -> bool:
        return False

    def is_linked(self, member: int) -> bool:
        return member in self.waiting

    def waiting_bytes(self, member: int) -> int:
        return self.waiting.get(member, 0)

    def send(self, member: int, frame: bytes) -> bool:
        if member in self.waiting:
            self.sent.append((member, decode_frame(frame).relayed))
        return member in self.waiting


class Numbers:
    """A domain whose members send each other numbers."""

    def __init__(self) -> None:
        self.taken: list[tuple[int, int]] = []
        self.linked = self.lost = lambda member: None

    def receive(self, member: int, data: bytes) -> None:
        self.taken.append((member, int(data)))


def test_nothing_is_relayed_over_a_congested_link() -> None:
    """Nothing is added to a link with a large backlog; the members that were missed are counted."""
    links = Links(m2=0, m3=relay.WAITING_BYTES_MAX, m4=relay.WAITING_BYTES_MAX - 1)
    missed = Relay(links).send((2, 3, 4, 5), "topics", b"x")
    assert links.sent == [(2, [Relayed("topics", b"x")]), (4, [Relayed("topics", b"x")])]
    assert missed == 2


def test_malformed_or_unknown_relayed_data_is_harmless(caplog: pytest.LogCaptureFixture) -> None:
    """Unreadable data is logged; data for a domain without a receiver here is ignored."""
    made, numbers = Relay(Links()), Numbers()
    made.receivers["numbers"] = numbers
    for relayed in (Relayed("other", b"1"), Relayed("numbers", b"x"), Relayed("numbers", b"7")):
        made.take(2, relayed)
    assert numbers.taken == [(2, 7)]
    assert "member 0000000000000002" in caplog.text
