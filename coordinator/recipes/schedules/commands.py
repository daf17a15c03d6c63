"""The commands that change a schedule, as the state machine applies them. Pure.

The leader works out which planned times have come and which one is next, because zone tables and
clocks differ between members. Its proposal counts only if it names the planned time that is in the
record: so each planned time is handled once, whichever member leads and however often it proposes.
"""

from __future__ import annotations

from typing import ClassVar, Final

from msgspec import Struct, structs

from coordinator.recipes.schedules import model
from coordinator.recipes.schedules.model import CONFIRMS, WORKERS, ScheduleRecord
from coordinator.state import growth
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.grants.grant_records import decode_holder
from coordinator.state.permissions.rules import Requester, allowed, listing, or_own, or_own_ticket
from coordinator.state.quotas.kinds import Accounting, objects, overhead, size_with
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import AlreadyExists, NotFound
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.requests import OVERLOOKED
from coordinator_sdk.protocol.schedules import (
    LOST,
    MISSED,
    RUNNING,
    SKIP,
    SKIPPED,
    STOPPED,
    WAITING,
    ScheduleBegin,
    ScheduleCancel,
    ScheduledRunInfo,
    ScheduleFinish,
    ScheduleGet,
    ScheduleJoin,
    ScheduleList,
    SchedulePause,
    ScheduleRemove,
    ScheduleResult,
    ScheduleResume,
    ScheduleRun,
    ScheduleRunResult,
    ScheduleSet,
    ScheduleTicket,
)
from coordinator_sdk.protocol.tickets import GRANTED, TicketState

OPEN_MAX: Final = 100
"""Most open (waiting or running) runs of a schedule; further planned times are skipped."""

FORGOTTEN_MAX: Final = 100
"""Most past runs that are deleted when a new one is recorded."""

OFFER_MS: Final = 500
"""How long a worker has to confirm a run before it is offered to the next one, by default.

Losing an offer costs a live worker only its place in the queue, so the time can be short. Each
lapsed offer adds this much again, so that slow workers do not pass a run around forever.
"""
OFFER_MS_MAX: Final = 30_000

USAGE_KIND: Final = "schedules"

PASSED_OVER: Final = "the cluster was unavailable, and a later planned time has come"


class ScheduleDue(Struct, array_like=True, tag="schedules.due"):
    """Proposed by the leader: a planned time has come, or the next one has been computed.

    Attributes:
        planned_since: That field of the record that the leader has read.
        planned_ms: The next planned time in that record.
        run_ms: The latest planned time that has come; 0 if none has.
        is_late: Whether it came too long ago for a run.
        next_ms: The new next planned time.
        passed: How many planned times before ``run_ms`` have not been handled.
        passed_ms: The last of them, in ascending order; these get records of their own.
    """

    fields_since: ClassVar = {"passed": OVERLOOKED, "passed_ms": OVERLOOKED}

    namespace: str
    name: str
    planned_since: int
    planned_ms: int
    run_ms: int
    is_late: bool
    next_ms: int
    passed: int = 0
    passed_ms: list[int] = []


class ScheduleMiss(Struct, array_like=True, tag="schedules.miss"):
    """Proposed by the leader: a run has waited too long to begin."""

    namespace: str
    name: str
    planned_ms: int


class OpenSchedule:
    """A schedule while one entry changes it; `save` writes the changes.

    Raises:
        NotFound: There is no such schedule.
    """

    def __init__(self, txn: DomainTxn, namespace: str, name: str) -> None:
        stored = txn.get(model.schedule_key(namespace, name))
        if stored is None:
            raise NotFound(f"there is no schedule {name!r}: define it first", name=name)
        self.txn, self.namespace, self.name = txn, namespace, name
        self.record = model.decode(stored.value)
        self._stored = stored.value
        self._due_ms = self.record.due_ms()
        self._passed_ms: list[int] = []
        # The worker's session may have ended; `on_lease_end` can come in a later entry.
        if self.record.is_running and self.holder() is None:
            self.end_run(STOPPED, "the worker was lost")
        elif self.record.is_offered and self.holder() is None:
            self.offer_to_next()

    def holder(self) -> KeyValue | None:
        """Read the holder record: that of the running worker, or the cluster's between runs."""
        return self.txn.get(WORKERS.holder_key(self.namespace, self.name))

    def save(self) -> None:
        """Write the schedule and move its ``due`` key, if they have changed."""
        txn, record = self.txn, self.record
        if (value := model.encode(record)) != self._stored:
            txn.put(model.schedule_key(self.namespace, self.name), value)
        due_ms = record.due_ms()
        if due_ms != self._due_ms:
            if self._due_ms is not None:
                txn.delete(model.due_key(self._due_ms, self.namespace, self.name))
            if due_ms is not None:
                txn.put(model.due_key(due_ms, self.namespace, self.name), b"")

    # ------------------------------------------------------------- planned times

    def plan_run(self, planned_ms: int) -> None:
        """Open a run, or record it as skipped because of earlier runs."""
        record = self.record
        open_max = 1 if record.overlap != SKIP and growth.is_reserve_used(self.txn) else OPEN_MAX
        if record.overlap == SKIP and record.is_running or len(record.open) >= open_max:
            self._record_run(ScheduledRunInfo(planned_ms, SKIPPED))
            return
        if record.overlap == SKIP:
            # An offer stays, and is now for the new run: its worker may be about to confirm.
            give_up = self._give_up if record.is_offered else self.miss
            for waiting_ms in record.open[:]:
                give_up(waiting_ms)
        self._record_run(ScheduledRunInfo(planned_ms, WAITING))
        record.open.append(planned_ms)
        if len(record.open) == 1 and not record.is_offered:
            self._open_next()

    def miss(self, planned_ms: int) -> None:
        """Give up a waiting run that can no longer begin in time."""
        self._give_up(planned_ms)
        if not self.record.open:
            self._close("the run was missed")

    def _give_up(self, planned_ms: int) -> None:
        record, run = self.record, self._run(planned_ms)
        was_tried = record.tried > 0 and planned_ms == record.open[0]
        run.state = LOST if was_tried else MISSED
        run.text = run.text or "no worker was ready in time"
        run.ended_ms = self.txn.meta.clock_ms
        self._put(run)
        if was_tried:
            record.tried = 0
        else:
            self._count_missed(1)
        record.open.remove(planned_ms)

    def skip_if_paused(self) -> None:
        """If the schedule is paused, skip its planned runs that have not begun."""
        if self._skip_waiting() and not self.record.open:
            self._close("the schedule was paused")

    def _skip_waiting(self) -> bool:
        record = self.record
        if not record.is_paused or self.txn.format < features.SCHEDULE_ACCOUNTING:
            return False
        # Manual runs have odd times, and also run during a pause.
        skipped = [planned_ms for planned_ms in record.not_begun if planned_ms % 2 == 0]
        for planned_ms in skipped:
            run = ScheduledRunInfo(planned_ms, SKIPPED, text="the schedule was paused")
            run.ended_ms = self.txn.meta.clock_ms
            self._put(run)
            record.open.remove(planned_ms)
        return bool(skipped)

    def record_missed(self, planned_ms: int) -> None:
        """Record a planned time that passed without a leader, too long ago for a run."""
        run = ScheduledRunInfo(planned_ms, MISSED, text="the cluster was away")
        run.ended_ms = self.txn.meta.clock_ms
        self._record_run(run)
        self._count_missed(1)

    def record_passed(self, count: int, last_ms: list[int]) -> None:
        """Record planned times that passed without a leader; the first record counts the rest.

        They are not marked as handled: if the leader's clock was ahead, they have yet to come, and
        their runs then replace these records.
        """
        times = count - len(last_ms) + 1
        for planned_ms in last_ms:
            self._put(ScheduledRunInfo(planned_ms, MISSED, text=PASSED_OVER, times=times))
            times = 1
        self._passed_ms = last_ms
        self._count_missed(count)

    def _count_missed(self, count: int) -> None:
        if self.txn.format >= features.SCHEDULE_ACCOUNTING:
            self.record.missed += count

    # ------------------------------------------------------------- offers

    def assign(self, held: KeyValue) -> None:
        """Offer the first open run to a new holder, or begin it if that worker does not confirm."""
        if decode_holder(held.value).value.startswith(CONFIRMS):
            self.record.is_offered = True
            self.start_offer_timer(held)
        else:
            self.begin_run(held)

    def start_offer_timer(self, held: KeyValue) -> None:
        """Limit the time in which the holder may confirm."""
        needed_ms = int(decode_holder(held.value).value.removeprefix(CONFIRMS) or OFFER_MS)
        duration_ms = min(needed_ms + OFFER_MS * self.record.lapsed_offers, OFFER_MS_MAX)
        self.txn.set_timer(model.offer_key(self.namespace, self.name), duration_ms)

    def offer_to_next(self, reason: str = "") -> None:
        """End the offer without using a try; the holder is notified of the ``reason``, if any."""
        self._end_offer(reason)
        self._open_next()

    def _end_offer(self, reason: str = "") -> None:
        if not self.record.is_offered:
            return
        self.record.is_offered = False
        self.txn.cancel_timer(model.offer_key(self.namespace, self.name))
        if reason and (held := self.holder()) is not None:
            WORKERS.dismiss(self.txn, self.namespace, self.name, held, reason)

    def _close(self, reason: str = "") -> None:
        self._end_offer(reason)
        self.record.lapsed_offers = 0
        WORKERS.close(self.txn, self.namespace, self.name)

    # ------------------------------------------------------------- runs

    def begin_run(self, held: KeyValue) -> None:
        """Record that a worker starts the first open run, which counts as a try."""
        record, holder = self.record, decode_holder(held.value)
        self._end_offer()
        record.lapsed_offers = 0
        run = self.first_run()
        run.state, run.text, run.ended_ms = RUNNING, "", 0
        run.tries += 1
        run.token, run.started_ms = held.create_revision, self.txn.meta.clock_ms
        run.owner, run.application = holder.owner, holder.application
        run.host, run.pid = holder.host, holder.pid
        self._put(run)
        record.tried, record.is_running = run.tries, True

    def end_run(self, state: str, text: str, *, has_begun: bool = True) -> None:
        """End the current run, and begin the next open one.

        Args:
            state: How it ended; after ``stopped`` another worker takes over, if a try is left.
            text: Its error, or why it ended.
            has_begun: Whether the worker started the work; if not, this does not count as a try.
        """
        record = self.record
        run = self._run(record.open[0])
        run.text = text
        record.is_running = False
        if not has_begun:
            run.tries -= 1
        if state == STOPPED and run.tries < record.tries:
            run.state, record.tried = WAITING, run.tries
        else:
            run.state = LOST if state == STOPPED else state
            run.ended_ms = self.txn.meta.clock_ms
            record.open.pop(0)
            record.tried = 0
        self._put(run)
        self._open_next()

    def _open_next(self) -> None:
        self._skip_waiting()
        if not self.record.open:
            self._close()
            return
        held = WORKERS.open(self.txn, self.namespace, self.name)
        if held is not None:
            self.assign(held)

    # ------------------------------------------------------------- history

    def first_run(self) -> ScheduledRunInfo:
        """Read the first open run."""
        return self._run(self.record.open[0])

    def _run(self, planned_ms: int) -> ScheduledRunInfo:
        stored = self.txn.get(model.run_key(self.namespace, self.name, planned_ms))
        assert stored is not None, "a run that is open is never forgotten"
        return model.decode_run(stored.value)

    def _put(self, run: ScheduledRunInfo) -> None:
        key = model.run_key(self.namespace, self.name, run.planned_ms)
        self.txn.put(key, model.encode_run(run))

    def _record_run(self, run: ScheduledRunInfo) -> None:
        """Record a new planned time, and delete the runs in excess of ``keep``.

        Deleted first are runs in the future, left by a clock that was ahead; then skipped runs;
        then the oldest. Those that this entry has recorded stay.
        """
        record = self.record
        kept = [*record.open, run.planned_ms]
        stored = self.txn.scan(
            *model.runs(self.namespace, self.name), limit=record.keep + len(kept) + FORGOTTEN_MAX
        )
        runs = [model.decode_run(old.value) for old in stored]
        ended = [old for old in runs if old.planned_ms not in kept]
        ended.sort(key=lambda old: (old.planned_ms < run.planned_ms, old.state != SKIPPED))
        excess = len(ended) + 1 - record.keep
        if self.txn.quota_refusal(self.namespace, USAGE_KIND):  # Past runs yield to new ones.
            excess = max(excess, FORGOTTEN_MAX)
        elif growth.is_quota_used(self.txn):
            excess = max(excess, 1 + len(self._passed_ms))
        for old in ended[: max(0, excess)]:
            if old.planned_ms not in self._passed_ms:
                self.txn.delete(model.run_key(self.namespace, self.name, old.planned_ms))
        self._put(run)


# ----------------------------------------------------------------- commands of users


def apply_set(txn: DomainTxn, command: ScheduleSet) -> ScheduleResult:
    """Define a schedule, or change it."""
    namespace, name = command.namespace, command.name
    fields = "every", "zone", "overlap", "late_ms", "tries", "keep"
    settings = {field: getattr(command, field) for field in fields}
    if txn.get(model.schedule_key(namespace, name)) is None:
        record = ScheduleRecord(**settings, planned_since=txn.revision)
        txn.put(model.schedule_key(namespace, name), model.encode(record))
        txn.put(model.due_key(0, namespace, name), b"")  # Due at once, for the leader to plan it.
        WORKERS.close(txn, namespace, name)
        return ScheduleResult(txn.revision)
    schedule = OpenSchedule(txn, namespace, name)
    before = schedule.record
    schedule.record = structs.replace(before, **settings)
    changed = schedule.record != before
    if (before.every, before.zone) != (command.every, command.zone):
        _replan(schedule)
    schedule.save()
    return ScheduleResult(txn.revision if changed else txn.revision - 1, changed)


def _replan(schedule: OpenSchedule) -> None:
    """Have the leader work out the next planned time."""
    schedule.record.planned_since = schedule.txn.revision
    schedule.record.next_ms = 0
    schedule.record.begins_span = True


def apply_pause_or_resume(
    txn: DomainTxn, command: SchedulePause | ScheduleResume
) -> ScheduleResult:
    """Let planned times pass without a run, or continue with the next planned time."""
    is_paused = isinstance(command, SchedulePause)
    schedule = OpenSchedule(txn, command.namespace, command.name)
    changed = schedule.record.is_paused != is_paused
    if changed:
        schedule.record.is_paused = is_paused
        _replan(schedule)
        schedule.skip_if_paused()
    schedule.save()
    return ScheduleResult(txn.revision if changed else txn.revision - 1, changed)


def apply_remove(txn: DomainTxn, command: ScheduleRemove) -> ScheduleResult:
    """Remove a schedule; its waiting workers stay, in case it is defined again."""
    namespace, name = command.namespace, command.name
    stored = txn.get(model.schedule_key(namespace, name))
    if stored is None:
        raise NotFound(f"there is no schedule {name!r}", name=name)
    record = model.decode(stored.value)
    if (due_ms := record.due_ms()) is not None:
        txn.delete(model.due_key(due_ms, namespace, name))
    if record.is_offered:
        txn.cancel_timer(model.offer_key(namespace, name))
    for run in txn.scan(*model.runs(namespace, name)):
        txn.delete(run.key)
    txn.delete(stored.key)
    txn.delete(WORKERS.holder_key(namespace, name))
    return ScheduleResult(txn.revision)


def apply_run(txn: DomainTxn, command: ScheduleRun) -> ScheduleRunResult:
    """Open a run that was not planned.

    Raises:
        AlreadyExists: A run is open, and the schedule skips overlapping runs.
    """
    schedule = OpenSchedule(txn, command.namespace, command.name)
    record = schedule.record
    if record.open and record.overlap == SKIP:
        doing = "goes on" if record.is_running else "waits for a worker"
        raise AlreadyExists(f"a run of {command.name!r} {doing} already", name=command.name)
    planned_ms = txn.meta.clock_ms | 1  # Odd, so unlike any planned time: those are whole seconds.
    while txn.get(model.run_key(command.namespace, command.name, planned_ms)) is not None:
        planned_ms += 2
    schedule.plan_run(planned_ms)
    schedule.save()
    return ScheduleRunResult(txn.revision, planned_ms)


# ----------------------------------------------------------------- commands of workers


def apply_join(txn: DomainTxn, command: ScheduleJoin) -> TicketState:
    """Queue a worker for the next run, or give it a run that is waiting."""
    namespace, name = command.namespace, command.name
    schedule = OpenSchedule(txn, namespace, name)
    schedule.skip_if_paused()  # The schedule may have been paused under an earlier format.
    record = schedule.record
    is_only_offer = record.is_offered and WORKERS.first_waiter(txn, namespace, name) is None
    state = WORKERS.acquire(txn, command, value=_worker_value(txn, command))
    held = schedule.holder()
    if is_only_offer and held is not None:
        schedule.start_offer_timer(held)  # The timer may have fired with no other worker waiting.
    elif state.state == GRANTED and held is not None:
        if not record.is_running and not record.is_offered:
            schedule.assign(held)
    schedule.save()
    return state


def _worker_value(txn: DomainTxn, command: ScheduleJoin) -> bytes:
    """Return the value of a worker's record; see `CONFIRMS`."""
    if not command.confirms or txn.format < features.SCHEDULE_ACCOUNTING:
        return b""
    if command.offer_ms <= OFFER_MS:
        return CONFIRMS
    return b"%b%d" % (CONFIRMS, min(command.offer_ms, OFFER_MS_MAX))


def apply_begin(txn: DomainTxn, command: ScheduleBegin) -> ScheduledRunInfo:
    """Start the run that a worker was offered, and return it; repeating this changes nothing.

    Raises:
        NotHeld: The offer has ended.
    """
    schedule = _begun(txn, command)
    schedule.save()
    return schedule.first_run()


def _begun(txn: DomainTxn, claim: ScheduleBegin | ScheduleFinish) -> OpenSchedule:
    """Open the schedule for a request of its holder, which confirms an offer."""
    held = WORKERS.check_holder(txn, claim)
    schedule = OpenSchedule(txn, claim.namespace, claim.name)
    if schedule.record.is_offered:
        schedule.begin_run(held)
    return schedule


def apply_finish(txn: DomainTxn, command: ScheduleFinish) -> ScheduleResult:
    """End a run, which only its worker can do.

    Raises:
        NotHeld: The run is not this worker's any more.
    """
    schedule = _begun(txn, command)
    schedule.end_run(command.state, command.text)
    schedule.save()
    return ScheduleResult(txn.revision)


def apply_cancel(txn: DomainTxn, command: ScheduleCancel) -> ScheduleResult:
    """Withdraw a worker; a run that it was just granted goes to the next one."""
    held = txn.get(WORKERS.holder_key(command.namespace, command.name))
    if held is None or decode_holder(held.value).ticket != command.ticket:
        result: ScheduleResult = WORKERS.cancel(txn, command)  # type: ignore[assignment]
        return result
    schedule = OpenSchedule(txn, command.namespace, command.name)
    if schedule.record.is_offered:
        schedule.offer_to_next()
    else:
        schedule.end_run(STOPPED, "", has_begun=False)
    schedule.save()
    return ScheduleResult(txn.revision)


def on_lease_end(txn: DomainTxn, record: KeyValue) -> None:
    """Remove a waiting worker whose session has ended, or stop the run of a running one."""
    namespace, _, kind, name, *_ = map(str, systemkey.unpack(record.key))
    if kind != "holder":
        WORKERS.on_lease_end(txn, record)
    elif txn.get(model.schedule_key(namespace, name)) is not None:
        OpenSchedule(txn, namespace, name).save()  # Opening it stops a run without a holder.


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Pass an unconfirmed offer on to the next worker, if there is one; or expire a ticket."""
    namespace, _, kind, name, *_ = map(str, systemkey.unpack(key))
    if kind != "offer":
        WORKERS.on_timer(txn, key)
    elif txn.get(model.schedule_key(namespace, name)) is not None:
        is_held = txn.get(WORKERS.holder_key(namespace, name)) is not None
        schedule = OpenSchedule(txn, namespace, name)
        if is_held and schedule.record.is_offered and WORKERS.first_waiter(txn, namespace, name):
            schedule.record.lapsed_offers += 1
            schedule.offer_to_next("the start of the run was not confirmed in time")
        schedule.save()


def on_removal(txn: DomainTxn, record: KeyValue) -> None:
    """Delete a schedule and its due time with its first record, so that no read finds half."""
    namespace, _, _, name, *_ = map(str, systemkey.unpack(record.key))
    stored = txn.delete(model.schedule_key(namespace, name))
    if stored is not None and (due_ms := model.decode(stored.value).due_ms()) is not None:
        txn.delete(model.due_key(due_ms, namespace, name))


# ----------------------------------------------------------------- commands of the leader


def apply_due(txn: DomainTxn, command: ScheduleDue) -> None:
    """Handle a planned time, if it is still the one in the record."""
    if txn.get(model.schedule_key(command.namespace, command.name)) is None:
        return
    schedule = OpenSchedule(txn, command.namespace, command.name)
    if _is_current(schedule.record, command):
        _handle_due(schedule, command)
    schedule.save()


def _handle_due(schedule: OpenSchedule, command: ScheduleDue) -> None:
    record, run_ms = schedule.record, command.run_ms
    if run_ms != command.planned_ms:
        record.begins_span = True  # The planned times in between were not handled.
    if command.passed and schedule.txn.format >= features.SCHEDULE_ACCOUNTING:
        schedule.record_passed(command.passed, command.passed_ms)
    if run_ms and not record.handled_until(run_ms):
        record.mark_handled(run_ms)
        if command.is_late:
            schedule.record_missed(run_ms)
        else:
            schedule.plan_run(run_ms)
    record.next_ms = command.next_ms


def _is_current(record: ScheduleRecord, command: ScheduleDue) -> bool:
    """Return whether the schedule is unchanged since the leader read it."""
    return (
        not record.is_paused
        and record.planned_since == command.planned_since
        and record.next_ms == command.planned_ms
    )


def apply_miss(txn: DomainTxn, command: ScheduleMiss) -> None:
    """Give up a run that has waited too long, unless it has begun since."""
    if txn.get(model.schedule_key(command.namespace, command.name)) is None:
        return
    schedule = OpenSchedule(txn, command.namespace, command.name)
    if command.planned_ms in schedule.record.not_begun:
        schedule.miss(command.planned_ms)
    schedule.save()


def _defined_bytes(record: KeyValue) -> int:
    """Count a schedule without its state, which changes with every run."""
    schedule = model.decode(record.value)
    return size_with(record, len(schedule.every) + len(schedule.zone))


def _running_sessions(requester: Requester, request: ScheduleFinish) -> list[int]:
    """Return the session of the worker whose run has begun; a mere offer does not count."""
    stored = requester.get(model.schedule_key(request.namespace, request.name))
    held = requester.get(WORKERS.holder_key(request.namespace, request.name))
    if stored is None or held is None or held.lease != request.session:
        return []
    return [held.lease] if model.decode(stored.value).is_running else []


_SERVE = allowed("schedule:serve", owners=WORKERS.sessions)
_OPERATE = allowed("schedule:operate")

DOMAIN = Domain(
    model.DOMAIN,
    commands={
        ScheduleSet: DomainCommand(
            apply_set, allowed("schedule:serve"), is_consuming=True, may_add_nothing=True
        ),
        ScheduleJoin: DomainCommand(apply_join, _SERVE, is_session_bound=True, is_exclusive=True),
        ScheduleBegin: DomainCommand(apply_begin, _SERVE, is_exclusive=True),
        ScheduleFinish: DomainCommand(
            apply_finish, or_own(_SERVE, _running_sessions, "ownership of the started run")
        ),
        ScheduleCancel: DomainCommand(apply_cancel, or_own_ticket(_SERVE, WORKERS.sessions)),
        ScheduleRun: DomainCommand(apply_run, _OPERATE, is_consuming=True),
        SchedulePause: DomainCommand(apply_pause_or_resume, _OPERATE),
        ScheduleResume: DomainCommand(apply_pause_or_resume, _OPERATE),
        ScheduleRemove: DomainCommand(apply_remove, _OPERATE),
        ScheduleDue: DomainCommand(apply_due, None),
        ScheduleMiss: DomainCommand(apply_miss, None),
    },
    queries={
        ScheduleTicket: allowed("schedule:serve", "schedule:read"),
        ScheduleGet: allowed("schedule:read", "schedule:serve"),
        ScheduleList: listing("schedule:read", "schedules"),
    },
    on_lease_end=on_lease_end,
    on_timer=on_timer,
    on_removal=on_removal,
    accounting=Accounting(
        kinds={
            "schedule": objects(USAGE_KIND, _defined_bytes),
            "run": overhead(USAGE_KIND),
            "due": overhead(USAGE_KIND, namespace_at=4),
        },
        essential=(
            *(ScheduleJoin, ScheduleBegin, ScheduleFinish, ScheduleCancel),
            *(SchedulePause, ScheduleResume, ScheduleRemove),
        ),
    ),
)
