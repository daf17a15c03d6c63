"""The records, keys and API views of schedules. Pure.

==========================================  ====================================================
``(ns, schedules, schedule, name)``         a schedule and its state
``(ns, schedules, run, name, planned)``     a planned time and its run
``("", schedules, due, at, ns, name)``      index of the schedules by when they are next due,
                                            so that the leader need not read all schedules
``(ns, schedules, holder, name)``           the running worker; between runs, the cluster
``(ns, schedules, offer, name)``            key of the timer of an offer; no record
``(ns, schedules, waiter | ticket | …)``    the waiting workers, as with a lock
==========================================  ====================================================

A schedule is a lock that the cluster itself holds between runs. When a planned time has come, the
cluster grants it to the worker that has waited longest, and takes it back when the run ends. For
a worker that confirms its runs, the grant is an *offer*: the run starts only with the confirmation.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from coordinator.state.domain import DomainTxn, ListableRecords, Records
from coordinator.state.grants.grant_records import NOBODY, decode_holder
from coordinator.state.grants.grant_views import GrantView
from coordinator.state.grants.queue import ExclusiveQueue
from coordinator.state.grants.requests import Claim
from coordinator.wire import systemkey
from coordinator.wire.records import record_encoder
from coordinator_sdk.errors import NotFound
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.schedules import (
    ScheduledRunInfo,
    ScheduleInfo,
    ScheduleResult,
    ScheduleWorker,
)
from coordinator_sdk.protocol.tickets import RELEASED

DOMAIN: Final = "schedules"
CONFIRMS: Final = b"confirms"
"""The value in the waiter and holder records of a worker that confirms its runs. If the worker
needs more time than usual for that, the milliseconds follow in decimal."""
SPANS_MAX: Final = 8
"""Most spans of handled planned times; above that, the two closest are merged."""


class ScheduleRecord(Struct, array_like=True):
    """A schedule, as it is stored.

    Attributes:
        planned_since: The revision at which it was created, paused, resumed or given other times,
            whichever was last.
        next_ms: The next planned time; 0 if the leader still has to work it out.
        open: Planned times whose runs have not ended, in order; only the first may have begun.
        tried: How often the first of them has begun.
        is_running: Whether the first of them is running.
        spans: The planned times that were handled, as (first, last) of each unbroken series. If a
            leader's clock was ahead, they are not handled again once the clock is right.
        begins_span: Whether the next planned time begins a span of its own.
        is_offered: Whether a worker holds the grant, and has yet to confirm the start.
        lapsed_offers: How many offers in a row were not confirmed in time.
        missed: How many planned times were missed in all.
    """

    every: str
    zone: str
    overlap: str
    late_ms: int
    tries: int
    keep: int
    is_paused: bool = False
    planned_since: int = 0
    next_ms: int = 0
    open: list[int] = []
    tried: int = 0
    is_running: bool = False
    spans: list[tuple[int, int]] = []
    begins_span: bool = True
    is_offered: bool = False
    lapsed_offers: int = 0
    missed: int = 0

    @property
    def not_begun(self) -> list[int]:
        """Open planned times whose runs have never begun."""
        return self.open[1:] if self.tried else self.open

    def due_ms(self) -> int | None:
        """Return when the leader has to act on it next; None if nothing is pending."""
        times = [planned_ms + self.late_ms for planned_ms in self.not_begun]
        if not self.is_paused:
            times.append(self.next_ms)
        return min(times, default=None)

    def handled_until(self, planned_ms: int) -> int:
        """Return the end of the span that contains a planned time; 0 if it was not handled."""
        return max((last for first, last in self.spans if first <= planned_ms <= last), default=0)

    def unhandled(self, start_ms: int, end_ms: int) -> Iterator[tuple[int, int]]:
        """Yield the parts of a half-open range of times that no span covers, in order."""
        for first, last in sorted(self.spans):
            if start_ms < min(first, end_ms):
                yield start_ms, min(first, end_ms)
            start_ms = max(start_ms, last + 1)
        if start_ms < end_ms:
            yield start_ms, end_ms

    def mark_handled(self, planned_ms: int) -> None:
        """Add a planned time to the spans of handled times."""
        if self.begins_span or not self.spans:
            self.spans.append((planned_ms, planned_ms))
            self.begins_span = False
        else:
            self.spans[-1] = (self.spans[-1][0], planned_ms)
        if len(self.spans) > SPANS_MAX:
            former = sorted(self.spans[:-1])
            gaps = [after[0] - before[1] for before, after in pairwise(former)]
            at = gaps.index(min(gaps))
            before, after = former[at : at + 2]
            former[at : at + 2] = [(before[0], max(before[1], after[1]))]
            self.spans[:-1] = former


encode = record_encoder(ScheduleRecord, 14)
encode_run = record_encoder(ScheduledRunInfo, 12)
decode = msgspec.msgpack.Decoder(ScheduleRecord).decode
decode_run = msgspec.msgpack.Decoder(ScheduledRunInfo).decode


class WorkerQueue(ExclusiveQueue):
    """The workers of schedules: each waits for a lock, which it holds while it runs."""

    _waits_for_recovery = False  # The commands that start a run are refused instead.

    def close(self, txn: DomainTxn, namespace: str, name: str) -> None:
        """Let the cluster hold the lock, so that workers wait for the next planned time."""
        key = self.holder_key(namespace, name)
        txn.delete(key)
        txn.put(key, msgspec.msgpack.encode(replace(NOBODY, since_ms=txn.meta.clock_ms)))

    def open(self, txn: DomainTxn, namespace: str, name: str) -> KeyValue | None:
        """Free the lock; return the holder record of the first worker, if one was waiting."""
        txn.delete(self.holder_key(namespace, name))
        return self._grant_next_waiter(txn, namespace, name)

    def dismiss(
        self, txn: DomainTxn, namespace: str, name: str, held: KeyValue, reason: str
    ) -> None:
        """Record in a holder's ticket why it loses the grant; `open` or `close` must follow."""
        ticket = decode_holder(held.value).ticket
        self._end_ticket(txn, namespace, name, ticket, RELEASED, reason, held.lease)

    def check_holder(self, txn: DomainTxn, claim: Claim) -> KeyValue:
        """Check by its fencing token that a request is from the holder; return the holder record.

        Raises:
            NotHeld: It is not.
        """
        held, _ = self._require_holder(txn, claim)
        return held


WORKERS = WorkerQueue(DOMAIN, ScheduleResult)
WORKERS_VIEW: GrantView[tuple[list[ScheduleWorker], int], ScheduleWorker] = GrantView(
    WORKERS,
    lambda namespace, name, holder, workers, ready: (workers, ready),
    ScheduleWorker,
    ScheduleWorker,
)


def schedule_key(namespace: str, name: str) -> bytes:
    """Return the key of a schedule."""
    return systemkey.pack(namespace, DOMAIN, "schedule", name)


def run_key(namespace: str, name: str, planned_ms: int) -> bytes:
    """Return the key of a planned time."""
    return systemkey.pack(namespace, DOMAIN, "run", name, planned_ms)


def runs(namespace: str, name: str) -> tuple[bytes, bytes]:
    """Return the range of the planned times of a schedule."""
    return systemkey.children(namespace, DOMAIN, "run", name)


def offer_key(namespace: str, name: str) -> bytes:
    """Return the key of the timer that ends an unconfirmed offer."""
    return systemkey.pack(namespace, DOMAIN, "offer", name)


def due_key(at_ms: int, namespace: str, name: str) -> bytes:
    """Return the key that marks a schedule as due at some time."""
    return systemkey.pack("", DOMAIN, "due", at_ms, namespace, name)


def due_until(at_ms: int) -> tuple[bytes, bytes]:
    """Return the range of the ``due`` keys up to and including some time."""
    return all_due()[0], systemkey.pack("", DOMAIN, "due", at_ms + 1)


def all_due() -> tuple[bytes, bytes]:
    """Return the range of all ``due`` keys."""
    return systemkey.children("", DOMAIN, "due")


def schedule_view(records: Records, namespace: str, name: str) -> ScheduleInfo:
    """Return a schedule with its workers and runs.

    Raises:
        NotFound: There is no such schedule.
    """
    record = records.get(schedule_key(namespace, name))
    if record is None:
        raise NotFound(f"there is no schedule {name!r}", name=name)
    info = _view(records, namespace, name, record)
    info.workers, info.ready = WORKERS_VIEW.show(records, namespace, name)
    info.runs = [decode_run(run.value) for run in records.scan(*runs(namespace, name))][::-1]
    return info


def schedule_list(
    records: ListableRecords, namespace: str, prefix: str, after: str = ""
) -> Iterator[list[ScheduleInfo]]:
    """Yield the schedules whose names begin with a prefix, with their last and running runs."""
    for chunk in records.chunks(*WORKERS.all_of("schedule", namespace, prefix, after)):
        yield [_summary(records, namespace, record) for record in chunk]


def _summary(records: Records, namespace: str, record: KeyValue) -> ScheduleInfo:
    name = str(systemkey.unpack(record.key)[3])
    info = _view(records, namespace, name, record)
    last = records.scan(*runs(namespace, name), limit=1, reverse=True)
    info.runs = [decode_run(run.value) for run in last]
    schedule = decode(record.value)
    if schedule.is_running and info.runs[0].planned_ms != schedule.open[0]:
        running = records.get(run_key(namespace, name, schedule.open[0]))
        assert running is not None, "a run that is open is never forgotten"
        info.runs.append(decode_run(running.value))
    return info


def _view(records: Records, namespace: str, name: str, record: KeyValue) -> ScheduleInfo:
    schedule = decode(record.value)
    return ScheduleInfo(
        namespace=namespace,
        name=name,
        every=schedule.every,
        zone=schedule.zone,
        overlap=schedule.overlap,
        late_ms=schedule.late_ms,
        tries=schedule.tries,
        keep=schedule.keep,
        paused=schedule.is_paused,
        next_ms=schedule.next_ms,
        ready=records.count(*WORKERS.waiters(namespace, name)),
        missed=schedule.missed,
    )
