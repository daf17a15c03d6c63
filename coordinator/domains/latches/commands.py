"""The commands that change a latch, as the state machine applies them. Pure.

Latches use the permissions of locks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.domains.latches import model
from coordinator.domains.latches.model import Arrival, LatchRecord
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.permissions.rules import allowed, listing
from coordinator.wire import systemkey
from coordinator_sdk.protocol.latches import (
    LatchArrive,
    LatchArriveResult,
    LatchFollow,
    LatchGet,
    LatchList,
    LatchReset,
    LatchResult,
)

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue

OPENING_KEPT_MS = 60_000
"""How long a reset latch remembers that it had opened, for waiters that learn of it late."""


def apply_arrive(txn: DomainTxn, command: LatchArrive) -> LatchArriveResult:
    """Record an arrival, and open the latch if it is the last one.

    Raises:
        LimitDiffers: The latch has another count, or other parties.
    """
    namespace, name = command.namespace, command.name
    latch, arrived = model.find(txn, namespace, name), model.arrived(txn, namespace, name)
    if not latch.count:  # New or reset: the first arrival defines it.
        latch = LatchRecord(command.count, sorted(command.parties), opened=latch.opened)
    model.check_same(latch, name, command.count, command.parties)
    if latch.is_open or model.has_arrived(txn, namespace, name, command.party):
        return LatchArriveResult(txn.revision - 1, arrived, latch.count)
    arrived += 1
    key = model.arrival_key(namespace, name, command.party)
    txn.put(key, model.encode(Arrival(txn.meta.clock_ms)))
    txn.put(model.count_key(namespace, name), model.encode(arrived))
    if arrived == latch.count:
        latch.is_open, latch.opened = True, txn.revision
    if arrived in (1, latch.count):  # Waiters watch this record: write it only twice.
        txn.put(model.latch_key(namespace, name), model.encode(latch))
    return LatchArriveResult(txn.revision, arrived, latch.count)


def apply_reset(txn: DomainTxn, command: LatchReset) -> LatchResult:
    """Delete the arrivals, which closes the latch."""
    namespace, name = command.namespace, command.name
    latch = model.find(txn, namespace, name)
    if not latch.count:
        return LatchResult(txn.revision - 1, changed=False)
    for record in txn.scan(*model.arrivals(namespace, name)):
        txn.delete(record.key)
    txn.delete(model.count_key(namespace, name))
    key = model.latch_key(namespace, name)
    txn.put(key, model.encode(latch.after_reset()))
    txn.set_timer(key, OPENING_KEPT_MS)
    return LatchResult(txn.revision)


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Delete the record of a latch that was reset, unless it is in use again."""
    record = txn.get(key)
    if record is not None and not model.decode_latch(record.value).count:
        txn.delete(key)


def on_return(txn: DomainTxn, record: KeyValue) -> None:
    """Restart the deletion timer of a latch that a restore has brought back."""
    if systemkey.unpack(record.key)[2] == "latch":
        txn.set_timer(record.key, OPENING_KEPT_MS)


DOMAIN = Domain(
    model.DOMAIN,
    commands={
        LatchArrive: DomainCommand(
            apply_arrive, allowed("lock:acquire"), is_consuming=True, since=3
        ),
        LatchReset: DomainCommand(apply_reset, allowed("lock:force-release"), since=3),
    },
    queries={
        LatchFollow: allowed("lock:acquire", "lock:read"),
        LatchGet: allowed("lock:read"),
        LatchList: listing("lock:read", "latches"),
    },
    on_timer=on_timer,
    on_return=on_return,
)
