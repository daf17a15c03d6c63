"""The JSON mapping of etcd's gateway. An input is a message type, and a request body."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.compat.etcd_v3.messages import message_json
from coordinator.net.grpc.classes import encoded
from tests.fuzz import Parse
from tests.fuzz.etcd_messages import KINDS, filled, kind_of

_RANGE = bytes([[kind.DESCRIPTOR.name for kind in KINDS].index("RangeRequest")])
SEEDS = [
    *(bytes([number]) + message_json.to_json(filled(kind())) for number, kind in enumerate(KINDS)),
    _RANGE + rb'{"key": [1, 2], "rangeEnd": "YQ\n==", "limit": " 5", "sort_order": 2} null {}',
    _RANGE + rb'{"revision": "null", "unknown": [1.5e3, "\ud800\u00e9", {"a": false}]}',
]
FAULTS: dict[str, bytes] = {}


def parse(data: bytes) -> bool:
    """A body yields messages that can be encoded, or an error that can be sent."""
    kind = kind_of(data)
    try:
        for message in message_json.messages(kind, data[1:]):
            encoded(message)
            assert message_json.from_json(kind, message_json.to_json(message)) == message
    except StatusError as error:
        message_json.encode(error.message)
        return False
    return True


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    yield parse
