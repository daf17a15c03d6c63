"""The encoding of Raft's messages and entries."""

import msgspec
import pytest

from coordinator.wire.raft import (
    INT63_MAX,
    ConfState,
    Entry,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
    decode_message,
    encode_message,
)


@pytest.mark.parametrize("kind", MessageType)
def test_a_message_survives_encoding(kind):
    snapshot = Snapshot(b"", SnapshotMetadata(ConfState((1, 2), (3,)), 4, 5))
    entries = [Entry(6, 7, data=b"x")]
    message = Message(kind, 1, INT63_MAX, 2, 3, 4, entries, 5, 0, snapshot, True, 6, b"context")
    assert decode_message(encode_message(message)) == message


@pytest.mark.parametrize("fields", [[3, -1], [3, 1, INT63_MAX + 1], [2], [99], []])
def test_values_out_of_range_are_refused(fields):
    with pytest.raises(msgspec.DecodeError):
        decode_message(msgspec.msgpack.encode(fields))


def test_trailing_fields_may_be_missing_or_unknown():
    message = Message(MessageType.MSG_HEARTBEAT, 1, 2, 3)
    fields = msgspec.msgpack.decode(encode_message(message))
    assert len(fields) == 14
    for sent in (fields[:4], [*fields, "of a later release"]):
        assert decode_message(msgspec.msgpack.encode(sent)) == message
