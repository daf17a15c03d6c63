"""What lies in a shared log. Fields are only ever appended: old batches stay readable."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec import Struct

from coordinator.sharedlog.ports import BATCH_BYTES_MAX, LogRefused

COMMANDS_MAX: Final = 1024
"""So many commands one batch may have."""
COMMAND_BYTES_MAX: Final = BATCH_BYTES_MAX - (128 << 10)
"""What they may take together, and so the largest one: the rest is for what goes with them."""
RENEWALS_MAX: Final = 4096
"""So many leases one batch may renew."""
MESSAGE_BYTES_MAX: Final = 64 << 10
"""What the letters of one batch may take together."""
PLACE: Final = "log_place"
"""The fact of a state database that tells how far the state has read a shared log."""


class BatchContents(Struct, array_like=True):
    """A batch of one replica: all of it has one place in the log.

    All replicas have to do the same with it, of whatever release they are. So a field that comes
    later may only change what it does once the format of the cluster tells that all know it.

    Attributes:
        member: Id of the replica that wrote it.
        wall_ms: Its wall clock.
        commands: Commands that count in any case, as data of log entries.
        renewals: Leases that get their full TTL again.
        messages: What other replicas are told; it changes no state.
        term: The term in which ``duties``, ``expiries`` and ``duty_replica`` count; void in any other.
        duties: Commands of the one who does the chores.
        duty_replica: Id of the replica that does them from here on, in a new term; 0 for no change.
        applied_position: Up to which position the writer had applied the log when it found leases due.
        expiries: Leases whose time is over, with the command that ends each: void for a lease that
            was renewed behind ``applied_position``.
        is_leaving: Whether the writer says goodbye. If it did the chores, a new term begins.
        is_hello: Whether the writer has just begun: all others answer, so that it knows them.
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
    """How far a state has read a shared log.

    Attributes:
        position: The last batch that is applied whole.
        index: Of the last entry up to there.
        name: That batch's name: the log must still have it there.
        term: The current term: it changes with who does the chores.
        duty_replica: Who does them; 0 for nobody.
    """

    position: int = 0
    index: int = 1
    name: str = ""
    term: int = 1
    duty_replica: int = 0


encode_batch: Final = msgspec.msgpack.Encoder().encode
_decode_batch: Final = msgspec.msgpack.Decoder(BatchContents).decode


def decode_batch(data: bytes) -> BatchContents:
    """Read a batch.

    Raises:
        LogRefused: Something else writes to this log.
    """
    try:
        return _decode_batch(data)
    except msgspec.MsgspecError as error:
        raise LogRefused(f"the log holds what no replica has written: {error}") from error


def facts_of(place: LogPlace) -> dict[str, object]:
    """Give the facts to keep with a state in its database: add them to `Machine.meta`."""
    return {PLACE: msgspec.msgpack.encode(place)}


def place_of(facts: dict[str, Any]) -> LogPlace:
    """Find the place among the facts of a state database or snapshot; the beginning if none is."""
    return msgspec.msgpack.decode(facts[PLACE], type=LogPlace) if PLACE in facts else LogPlace()
