"""The records, keys and API views of latches. Pure.

=========================================  =======================================================
``(ns, latches, latch, name)``              its count, and whether it is open; changes only
                                            when it is created, opens or is reset
``(ns, latches, count, name)``              how many have arrived
``(ns, latches, arrival, name, party)``     one arrival
=========================================  =======================================================

Nothing is attached to a session: an arrival is a fact, and stays when its process ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from coordinator.wire import systemkey
from coordinator.wire.records import record_encoder
from coordinator_sdk.errors import LimitDiffers
from coordinator_sdk.protocol.latches import LatchArrival, LatchInfo, LatchList, LatchState

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.state.domain import ListableRecords, Records

DOMAIN = "latches"


class LatchRecord(Struct, array_like=True):
    """A latch, as it is stored.

    Attributes:
        count: How many arrivals open it; 0 after a reset, until somebody arrives.
        parties: The names of those that have to arrive, sorted; empty if anybody may.
        is_open: Whether all have arrived.
        opened: The revision at which it last opened, even if it was reset since.
        expire_after_ms: How long it is kept after its last arrival; 0 for no limit.
    """

    count: int = 0
    parties: list[str] = []
    is_open: bool = False
    opened: int = 0
    expire_after_ms: int = 0

    def after_reset(self) -> LatchRecord:
        """Return the record that is left after a reset."""
        return LatchRecord(opened=self.opened)


class Arrival(Struct, array_like=True):
    """The record of an arrival."""

    since_ms: int


encode = msgspec.msgpack.Encoder().encode
encode_latch = record_encoder(LatchRecord, 4)
decode_latch = msgspec.msgpack.Decoder(LatchRecord).decode
decode_count = msgspec.msgpack.Decoder(int).decode
decode_arrival = msgspec.msgpack.Decoder(Arrival).decode


def latch_key(namespace: str, name: str) -> bytes:
    """Return the key of a latch."""
    return systemkey.pack(namespace, DOMAIN, "latch", name)


def count_key(namespace: str, name: str) -> bytes:
    """Return the key of the number of arrivals."""
    return systemkey.pack(namespace, DOMAIN, "count", name)


def arrival_key(namespace: str, name: str, party: str) -> bytes:
    """Return the key of an arrival."""
    return systemkey.pack(namespace, DOMAIN, "arrival", name, party)


def arrivals(namespace: str, name: str) -> tuple[bytes, bytes]:
    """Return the range of the arrivals at a latch."""
    return systemkey.children(namespace, DOMAIN, "arrival", name)


def latches(kind: str, namespace: str, prefix: str, after: str = "") -> tuple[bytes, bytes]:
    """Return the range of every ``latch`` or ``count`` whose name has a prefix.

    With ``after``, only of names that sort after it.
    """
    return systemkey.text_prefix(namespace, DOMAIN, kind, prefix=prefix, after=after)


def find(records: Records, namespace: str, name: str) -> LatchRecord:
    """Read a latch; its count is 0 if nobody has arrived yet."""
    record = records.get(latch_key(namespace, name))
    return LatchRecord() if record is None else decode_latch(record.value)


def arrived(records: Records, namespace: str, name: str) -> int:
    """Return the number of arrivals."""
    record = records.get(count_key(namespace, name))
    return 0 if record is None else decode_count(record.value)


def has_arrived(records: Records, namespace: str, name: str, party: str) -> bool:
    """Return whether a party has arrived."""
    return records.get(arrival_key(namespace, name, party)) is not None


def check_same(latch: LatchRecord, name: str, count: int, parties: list[str]) -> None:
    """Check that a request names the count and the parties that the latch has.

    Raises:
        LimitDiffers: It does not.
    """
    if latch.count != count:
        raise LimitDiffers(
            f"latch {name!r} is for {latch.count} arrivals, not for {count}: name the same number "
            "everywhere, or reset it",
            name=name,
            limit=latch.count,
        )
    if latch.parties != sorted(parties):
        whom = ", ".join(latch.parties) or "anybody"
        raise LimitDiffers(
            f"latch {name!r} is for {whom}: name the same everywhere, or reset it",
            name=name,
            limit=latch.count,
        )


def state(
    records: Records, namespace: str, name: str, count: int, parties: list[str]
) -> LatchState:
    """Return whether a latch is open.

    Raises:
        LimitDiffers: ``count`` is not 0, and the latch has another count or other parties.
    """
    latch = find(records, namespace, name)
    if count and latch.count:
        check_same(latch, name, count, parties)
    return LatchState(latch.is_open, latch.opened)


def show(records: Records, namespace: str, name: str) -> LatchInfo:
    """Return a latch with its arrivals; its count is 0 if it has none."""
    latch = find(records, namespace, name)
    info = _summary(records, namespace, name, latch)
    for record in records.scan(*arrivals(namespace, name)):
        party = str(systemkey.unpack(record.key)[4])
        since_ms = decode_arrival(record.value).since_ms
        info.arrivals.append(LatchArrival(party, record.create_revision, since_ms))
    present = {arrival.party for arrival in info.arrivals}
    info.missing = [party for party in latch.parties if party not in present]
    return info


def latch_list(records: ListableRecords, request: LatchList) -> Iterator[list[LatchInfo]]:
    """Yield every latch that has arrivals, by name, without the list of arrivals."""
    for chunk in records.chunks(*latches("latch", request.namespace, request.prefix, request.page)):
        infos = []
        for record in chunk:
            latch = decode_latch(record.value)
            if latch.count:
                name = str(systemkey.unpack(record.key)[3])
                infos.append(_summary(records, request.namespace, name, latch))
        yield infos


def _summary(records: Records, namespace: str, name: str, latch: LatchRecord) -> LatchInfo:
    opened = latch.opened if latch.is_open else 0
    info = LatchInfo(namespace, name, latch.count, arrived(records, namespace, name), opened)
    info.expire_after_ms = latch.expire_after_ms
    return info
