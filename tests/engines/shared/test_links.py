"""Messages that replicas send to each other through the shared log."""

import msgspec
import pytest

from coordinator.engines.shared.core.batch import MESSAGE_BYTES_MAX
from coordinator.engines.shared.links import FRAME_BYTES_MAX, PART_BYTES, SILENT_MS, LogLinks


class Replica:
    """The messages of one replica.

    Attributes:
        sent: What lies in the log.
        news: Who was linked and lost.
    """

    def __init__(self, own: int, members: list[int]) -> None:
        self.sent: list[bytes] = []
        self.news: list[tuple[str, int]] = []
        self.links = LogLinks(
            own,
            self.sent.append,
            on_linked=lambda member: self.news.append(("linked", member)),
            on_lost=lambda member: self.news.append(("lost", member)),
        )
        self.links.tick(0, members)


def test_a_message_is_read_only_by_its_recipients():
    """A message for several replicas is stored in the log once; other replicas do not see it."""
    sender = Replica(1, [1, 2, 3, 4])
    for member in (2, 3):
        assert sender.links.send(member, b"same")
    assert sender.links.send(2, b"other")
    assert sender.links.has_queued
    sender.links.flush()
    assert not sender.links.has_queued
    assert len(sender.sent) == 2
    for own, expected in ((2, [b"same", b"other"]), (3, [b"same", None]), (4, [None, None])):
        links = Replica(own, [1]).links
        assert [links.read(1, message) for message in sender.sent] == expected


def test_the_same_frame_twice_arrives_twice():
    """Equal frames are not deduplicated: two equal signals are two signals."""
    sender = Replica(1, [2])
    assert sender.links.send(2, b"tick")
    assert sender.links.send(2, b"tick")
    sender.links.flush()
    assert len(sender.sent) == 2


def test_a_large_frame_is_split_into_messages() -> None:
    """Each message fits into a batch; a frame that lost a message is dropped, and the next frame
    arrives."""
    sender = Replica(1, [2, 3])
    large = bytes(range(256)) * (PART_BYTES // 100)
    assert all(sender.links.send(member, frame) for frame in (large, b"next") for member in (2, 3))
    sender.links.flush()
    assert max(map(len, sender.sent)) <= MESSAGE_BYTES_MAX
    frames = [Replica(2, [1]).links.read(1, message) for message in sender.sent[:1]]
    assert frames == [None]
    whole, torn = Replica(2, [1]).links, Replica(3, [1]).links
    assert [whole.read(1, message) for message in sender.sent][-2:] == [large, b"next"]
    assert [torn.read(1, message) for message in sender.sent[1:]][-2:] == [None, b"next"]


def test_oversized_frames_and_a_full_queue_are_refused():
    """A frame is refused if it is too large, or if too many bytes are waiting already."""
    links = Replica(1, [2]).links
    assert not links.send(2, bytes(FRAME_BYTES_MAX + 1))
    sent = 0
    while links.send(2, bytes([sent]) * FRAME_BYTES_MAX):
        sent += 1
    assert links.waiting_bytes(2) == sent * FRAME_BYTES_MAX > 0
    links.flush()
    assert not links.send(2, bytes(FRAME_BYTES_MAX))
    links.on_batch_sent()
    assert links.send(2, bytes(FRAME_BYTES_MAX))


def test_a_silent_replica_is_lost_until_it_sends_again():
    """A new replica counts as linked; one that is silent for too long counts as lost."""
    replica = Replica(1, [1, 2, 3])
    assert replica.news == [("linked", 2), ("linked", 3)]
    replica.links.tick(SILENT_MS, [1, 2, 3])
    replica.links.read(3, msgspec.msgpack.encode([[1], b""]))
    replica.links.tick(SILENT_MS + 1, [1, 2, 3])
    replica.links.tick(SILENT_MS + 2, [1, 2, 3])
    assert replica.news[2:] == [("lost", 2)]
    assert not replica.links.send(2, b"anybody there?")
    replica.links.read(2, msgspec.msgpack.encode([[3], b""]))
    assert replica.links.is_linked(2)
    replica.links.tick(SILENT_MS + 3, [1, 2])
    assert replica.news[3:] == [("linked", 2), ("lost", 3)]


def test_links_return_after_an_outage_in_which_all_were_lost():
    links = Replica(1, [1, 2]).links
    links.tick(SILENT_MS + 1, [1, 2])
    links.on_batch_read(2)
    assert links.send(2, b"again")


def test_a_malformed_message_is_blamed_on_its_sender():
    """Undecodable bytes are reported as an error of their sender."""
    with pytest.raises(ValueError, match="unreadable message"):
        Replica(1, []).links.read(2, b"\xff")
