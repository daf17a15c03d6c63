"""Messages built from the protobuf table. An input is a message type, and an encoded message."""

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from google.protobuf.message import DecodeError

from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.compat.etcd_v3.messages import message_json, translate
from coordinator.net.grpc.classes import encoded
from coordinator_sdk.errors import InvalidRequest
from tests.fuzz import Parse
from tests.fuzz.etcd_messages import KINDS, filled, kind_of

TRANSLATIONS: dict[str, Callable[[Any], object]] = {
    "PutRequest": translate.put_of,
    "RangeRequest": translate.range_of,
    "DeleteRangeRequest": translate.delete_of,
    "TxnRequest": translate.txn_of,
    "WatchRequest": lambda request: translate.watch_of(request.create_request),
}
SEEDS = [bytes([number]) + encoded(filled(kind())) for number, kind in enumerate(KINDS)]
FAULTS: dict[str, bytes] = {}


def parse(data: bytes) -> bool:
    """A message survives the trip through JSON, and a request is translated or refused."""
    kind = kind_of(data)
    try:
        message = kind.FromString(data[1:])
    except DecodeError:
        return False
    if translation := TRANSLATIONS.get(kind.DESCRIPTOR.name):
        with contextlib.suppress(StatusError, InvalidRequest):
            translation(message)
    message.DiscardUnknownFields()
    assert message_json.from_json(kind, message_json.to_json(message), ops_max=len(data)) == message
    return True


@contextlib.contextmanager
def target(folder: Path) -> Iterator[Parse]:
    yield parse
