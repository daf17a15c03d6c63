"""The commands that change a latch, as the state machine applies them. Pure.

Latches use the permissions of locks.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.recipes.latches import model
from coordinator.recipes.latches.model import Arrival, LatchRecord
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.permissions.rules import allowed, listing
from coordinator.state.quotas.kinds import Accounting, objects, overhead, parts, size_with
from coordinator.wire import systemkey
from coordinator_sdk.protocol.latches import (
    COUNT_MAX,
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
    has_new_expiry = command.expire_after_ms not in (0, latch.expire_after_ms)
    if has_new_expiry:
        latch.expire_after_ms = command.expire_after_ms
    if arrived in (1, latch.count) or has_new_expiry:  # Waiters watch it: write it rarely.
        txn.put(model.latch_key(namespace, name), model.encode_latch(latch))
    if latch.expire_after_ms:
        txn.set_timer(model.latch_key(namespace, name), latch.expire_after_ms)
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
    txn.put(key, model.encode_latch(latch.after_reset()))
    txn.set_timer(key, OPENING_KEPT_MS)
    return LatchResult(txn.revision)


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Reset a latch that has expired, or delete the record that a reset has left."""
    record = txn.get(key)
    if record is None:
        return
    latch = model.decode_latch(record.value)
    if not latch.count:
        txn.delete(key)
    elif latch.expire_after_ms:
        namespace, _, _, name = map(str, systemkey.unpack(key))
        apply_reset(txn, LatchReset(namespace, name))


def on_return(txn: DomainTxn, record: KeyValue) -> None:
    """Restart the timer of a latch that a restore has brought back."""
    if systemkey.unpack(record.key)[2] == "latch":
        expire_after_ms = model.decode_latch(record.value).expire_after_ms
        txn.set_timer(record.key, expire_after_ms or OPENING_KEPT_MS)


def _latch_bytes(record: KeyValue) -> int:
    """Count a latch, unless it was reset and only its record is left."""
    return size_with(record, len(record.value)) if model.decode_latch(record.value).count else 0


DOMAIN = Domain(
    model.DOMAIN,
    commands={
        LatchArrive: DomainCommand(apply_arrive, allowed("lock:acquire"), is_consuming=True),
        LatchReset: DomainCommand(apply_reset, allowed("lock:force-release")),
    },
    queries={
        LatchFollow: allowed("lock:acquire", "lock:read"),
        LatchGet: allowed("lock:read"),
        LatchList: listing("lock:read", "latches"),
    },
    on_timer=on_timer,
    on_return=on_return,
    timer_work={"latch": COUNT_MAX},
    accounting=Accounting(
        kinds={
            "latch": objects("latches", _latch_bytes),
            "arrival": parts("latches"),
            "count": overhead("latches"),
        },
        essential=(LatchReset,),
    ),
)
