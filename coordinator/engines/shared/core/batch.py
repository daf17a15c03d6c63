"""The format of a shared log's batches. Fields are only appended, so old batches stay readable."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec import Struct

from coordinator.engines.shared.core.ports import LogRefused

COMMANDS_MAX: Final = 1024
"""Most commands in one batch."""
RENEWALS_MAX: Final = 4096
"""Most leases that one batch renews."""
MESSAGE_BYTES_MAX: Final = 64 << 10
"""Limit on a batch's messages together."""
PLACE: Final = "log_place"
"""The metadata key under which a state database stores its `LogPlace`."""


class BatchContents(Struct, array_like=True):
    """The contents of a batch: what one replica writes at one position of the log.

    Replicas of all releases must interpret a batch alike. So a field added later may take effect
    only once the cluster format shows that all replicas know it.

    Attributes:
        member: Id of the replica that wrote it.
        wall_ms: The writer's wall clock.
        commands: Encoded commands, which are valid in any term.
        renewals: Leases whose TTL restarts.
        messages: Messages to the other replicas; they change no state.
        term: ``duties``, ``expiries`` and ``duty_replica`` are ignored in any other term.
        duties: Encoded commands that only the replica on duty proposes.
        duty_replica: Id of the replica that is on duty from here on, in a new term; 0 for no
            change.
        applied_position: How far the writer had applied the log when it found the leases expired.
        expiries: Expired leases, each with the command that ends it. Ignored for a lease that was
            renewed after ``applied_position``.
        is_leaving: Whether the writer is stopping. If it was on duty, a new term begins.
        is_hello: Whether the writer has just started; the others then write, so it learns of them.
    """

    member: int
    wall_ms: int
    commands: list[bytes] = []
    renewals: list[int] = []
    messages: list[bytes] = []
    term: int = 0
    duties: list[bytes] = []
    duty_replica: int = 0
    applied_position: int = 0
    expiries: list[tuple[int, bytes]] = []
    is_leaving: bool = False
    is_hello: bool = False


class LogPlace(Struct, array_like=True, frozen=True):
    """A cursor into the shared log: how far a state has read it.

    Attributes:
        position: The last batch that is fully applied.
        index: The index of the last entry up to that batch.
        name: That batch's name. If the log has another one there, it was rewound.
        term: The current term; it rises whenever the duties change hands.
        duty_replica: The replica on duty; 0 for none.
    """

    position: int = 0
    index: int = 1
    name: str = ""
    term: int = 1
    duty_replica: int = 0


encode_batch: Final = msgspec.msgpack.Encoder().encode
_decode_batch: Final = msgspec.msgpack.Decoder(BatchContents).decode


def decode_batch(data: bytes) -> BatchContents:
    """Decode a batch.

    Raises:
        LogRefused: Something else writes to this log.
    """
    try:
        return _decode_batch(data)
    except msgspec.MsgspecError as error:
        raise LogRefused(f"the shared log contains an unreadable batch: {error}") from error


def metadata_of(place: LogPlace) -> dict[str, object]:
    """Return a place as metadata for the state database, to be added to `Machine.meta`."""
    return {PLACE: msgspec.msgpack.encode(place)}


def place_of(metadata: dict[str, Any]) -> LogPlace:
    """Return the place in a database's or snapshot's metadata; the log's start if it has none."""
    return (
        msgspec.msgpack.decode(metadata[PLACE], type=LogPlace) if PLACE in metadata else LogPlace()
    )
