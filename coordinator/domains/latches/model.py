"""Latches as they lie in the keyspace, and as the API shows them. Pure.

=========================================  =======================================================
``(ns, latches, latch, name)``              for how many it is, and whether it is open; changes only
                                            when it is made, opens or is reset
``(ns, latches, count, name)``              how many have arrived
``(ns, latches, arrival, name, party)``     who has arrived
=========================================  =======================================================

Nothing hangs on a session: an arrival is a fact, and stays when its process ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from coordinator.wire import systemkey
from coordinator_sdk.errors import LimitDiffers
from coordinator_sdk.protocol.latches import LatchArrival, LatchInfo, LatchList, LatchState

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.replica.domain import ListableRecords, Records

DOMAIN = "latches"


class LatchRecord(Struct, array_like=True):
    """A latch, as it is stored.

    Attributes:
        count: For how many arrivals it waits; 0 after a reset, until somebody arrives.
        parties: Their names, sorted; empty for anybody.
        is_open: Whether all have arrived.
        opened: The revision at which it has opened last, also before a reset.
    """

    count: int = 0
    parties: list[str] = []
    is_open: bool = False
    opened: int = 0

    def made_anew(self) -> LatchRecord:
        """Give what is kept when the arrivals are forgotten."""
        return LatchRecord(opened=self.opened)


class Arrival(Struct, array_like=True):
    """The record of an arrival."""

    since_ms: int


encode = msgspec.msgpack.Encoder().encode
decode_latch = msgspec.msgpack.Decoder(LatchRecord).decode
decode_count = msgspec.msgpack.Decoder(int).decode
decode_arrival = msgspec.msgpack.Decoder(Arrival).decode


def latch_key(namespace: str, name: str) -> bytes:
    """Give the key of a latch."""
    return systemkey.pack(namespace, DOMAIN, "latch", name)


def count_key(namespace: str, name: str) -> bytes:
    """Give the key of how many have arrived."""
    return systemkey.pack(namespace, DOMAIN, "count", name)


def arrival_key(namespace: str, name: str, party: str) -> bytes:
    """Give the key of an arrival."""
    return systemkey.pack(namespace, DOMAIN, "arrival", name, party)


def arrivals(namespace: str, name: str) -> tuple[bytes, bytes]:
    """Give the range of the arrivals at a latch."""
    return systemkey.children(namespace, DOMAIN, "arrival", name)


def latches(kind: str, namespace: str, prefix: str, after: str = "") -> tuple[bytes, bytes]:
    """Give the range of every ``latch`` or ``count`` whose name has a prefix.

    With ``after``, only of names that come later than that one.
    """
    return systemkey.text_prefix(namespace, DOMAIN, kind, prefix=prefix, after=after)


def find(records: Records, namespace: str, name: str) -> LatchRecord:
    """Read a latch; one at which nobody has arrived is for no number yet."""
    record = records.get(latch_key(namespace, name))
    return LatchRecord() if record is None else decode_latch(record.value)


def arrived(records: Records, namespace: str, name: str) -> int:
    """Tell how many have arrived."""
    record = records.get(count_key(namespace, name))
    return 0 if record is None else decode_count(record.value)


def has_arrived(records: Records, namespace: str, name: str, party: str) -> bool:
    """Tell whether somebody has arrived."""
    return records.get(arrival_key(namespace, name, party)) is not None


def check_same(latch: LatchRecord, name: str, count: int, parties: list[str]) -> None:
    """Refuse whoever takes a latch for another one.

    Raises:
        LimitDiffers: It is for another number, or for others.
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
    """Tell whether a latch is open.

    Raises:
        LimitDiffers: It is not the one that a ``count`` above 0 is for.
    """
    latch = find(records, namespace, name)
    if count and latch.count:
        check_same(latch, name, count, parties)
    return LatchState(latch.is_open, latch.opened)


def show(records: Records, namespace: str, name: str) -> LatchInfo:
    """Show a latch with those who have arrived. One at which nobody has is for no number."""
    latch = find(records, namespace, name)
    info = _summary(records, namespace, name, latch)
    for record in records.scan(*arrivals(namespace, name)):
        party = str(systemkey.unpack(record.key)[4])
        since_ms = decode_arrival(record.value).since_ms
        info.arrivals.append(LatchArrival(party, record.create_revision, since_ms))
    present = {arrival.party for arrival in info.arrivals}
    info.missing = [party for party in latch.parties if party not in present]
    return info


def listed(records: ListableRecords, request: LatchList) -> Iterator[list[LatchInfo]]:
    """Show every latch at which somebody has arrived, by name, without who."""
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
    return LatchInfo(namespace, name, latch.count, arrived(records, namespace, name), opened)
