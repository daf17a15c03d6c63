"""Checks that a latch opens exactly when all have arrived, and that no waiter misses it."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING

from coordinator.recipes.latches.model import LatchRecord, decode_latch
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.latches import LatchArrive

if TYPE_CHECKING:
    from tests.simulation.record import Record


@dataclass
class LatchWait:
    """Somebody who has waited for a latch that was closed at first.

    Attributes:
        first: The revision at which it first looked.
        last: The one at which it last did.
        has_passed: Whether it went on then.
    """

    name: str
    first: int
    last: int
    has_passed: bool = False


def check_latches(record: Record) -> list[str]:
    """Follow every latch through the history, and compare what clients were told."""
    found: list[str] = []
    latches: dict[str, LatchRecord] = {}
    parties: defaultdict[str, set[str]] = defaultdict(set)
    openings: defaultdict[str, list[int]] = defaultdict(list)
    numbers: defaultdict[str, list[tuple[int, int]]] = defaultdict(lambda: [(0, 0)])
    for revision in record.revisions:
        changed: dict[str, None] = {}
        for space, event in revision.events:
            parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
            if parts[1:2] != ("latches",):
                continue
            kind, name, is_there = parts[2], str(parts[3]), bool(event.kv.version)
            changed[name] = None
            if kind == "latch":
                latches[name] = decode_latch(event.kv.value) if is_there else LatchRecord()
            elif kind == "arrival":
                (parties[name].add if is_there else parties[name].discard)(str(parts[4]))
        for name in changed:
            latch, arrived = latches[name], len(parties[name])
            numbers[name].append((revision.number, arrived))
            if latch.is_open != (0 < latch.count == arrived):
                found.append(
                    f"revision {revision.number}: latch {name} is "
                    f"{'open' if latch.is_open else 'closed'} with {arrived} of {latch.count}"
                )
            if latch.is_open:
                openings[name].append(revision.number)
    for ack in record.answered:
        if type(ack.body) is LatchArrive:
            at = bisect_right(numbers[ack.body.name], (ack.result.revision, ack.body.count))
            if numbers[ack.body.name][at - 1][1] != ack.result.arrived:
                found.append(f"{ack.body.name}: somebody was told {ack.result}")
    for wait in record.latch_waits:
        opened = openings[wait.name]
        has_opened = bisect_right(opened, wait.last) > bisect_right(opened, wait.first)
        if has_opened != wait.has_passed:
            found.append(f"whoever waited for latch {wait.name} has not gone on with it: {wait}")
    return found
