"""Find services without a healthy instance, and instances that crash or flap."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.api.monitoring import crash_loops
from coordinator.api.monitoring.crash_loops import STABLE_MS
from coordinator.api.monitoring.domain_events import CHANGES_MAX, EXPIRY, resolved
from coordinator.api.monitoring.formatting import because, coordctl, counted, in_namespace, span
from coordinator.api.monitoring.processes import process_of, ttl_of
from coordinator.api.monitoring.thresholds import RECENT_MS, UNAVAILABLE_MS
from coordinator.api.monitoring.vanishing_scan import VanishingScan, vanished_resolution
from coordinator.domains.services import model
from coordinator.domains.services.model import DEFAULT_STATUSES
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator.wire.addresses import with_port
from coordinator_sdk.protocol.monitoring import FindingProcess
from coordinator_sdk.protocol.services import _FAILED, CRITICAL, DRAINING, MAINTENANCE, STATUSES

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.monitoring.object_scan import Name
    from coordinator.node.node import Node
    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.keyspace.records import Events
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.monitoring import ClusterFinding
    from coordinator_sdk.protocol.services import Instance

UNAVAILABLE: Final = "service_unavailable"
VANISHED: Final = "service_vanished"
CRASHED: Final = "instance_crashed"
FLAPPING: Final = "instance_flapping"
STARTING_MS: Final = 40_000
"""Replaces `UNAVAILABLE_MS` while all critical instances are younger, and may still be starting."""
TOGETHER_MS: Final = 2000
"""Instances that register within this time have been started together."""
INSTANCES_PER_UNIT: Final = 8
OPERATIONS: Final = frozenset(("services.deregister", "services.probed", "services.set_status"))

_INSTANCE_KIND: Final = systemkey.kind_of(model.instance_key("", "", ""))
_REGISTER: Final = "services.register"
_EXPIRED: Final = "its session expired"
_ON_PURPOSE: Final = (DRAINING, MAINTENANCE)


@dataclass(slots=True)
class _Failures:
    """A series of failures of one instance, each within `STABLE_MS` of the one before."""

    first_ms: int
    last_ms: int = 0
    count: int = 0
    reason: str = ""
    process: FindingProcess | None = None


class _Crashes(NamedTuple):
    """The crashes in a service that have not been made up for.

    Attributes:
        replaceable_ms: An instance that has registered since this time replaces a crashed one.
        what: Describes the latest.
    """

    first_ms: int
    replaceable_ms: int
    total: int
    last_ms: int
    what: str
    process: FindingProcess | None


class ServiceScan(VanishingScan):
    """Checks the instances of each service, and follows their changes of status."""

    domain = model.DOMAIN
    records = model.DOMAIN, "instance"
    noun = "service"
    operations = OPERATIONS | {EXPIRY, _REGISTER}
    vanished_kind = VANISHED
    departure = "services.deregister"

    def __init__(self, node: Node) -> None:
        self._failures: dict[Name, dict[str, _Failures]] = {}
        self._crashes: dict[Name, _Crashes] = {}
        self._crash_loops = crash_loops.CrashLoops()
        self._served_until_ms: dict[Name, int] = {}
        """When an instance of a service last stopped taking traffic."""
        super().__init__(node)

    # ------------------------------------------------------------- changes

    def observe(self, operation: str, events: Events) -> None:
        """Record the instances that have failed or left."""
        now_ms = self.node.machine.clock_ms
        super().observe(operation, events)
        for space, event in events[:CHANGES_MAX]:
            if space != SYSTEM or systemkey.kind_of(event.kv.key) != _INSTANCE_KIND:
                continue
            if event.prev_kv is None:
                continue
            if operation == _REGISTER:
                if _is_restart(event.prev_kv, event.kv):
                    self._record_exit(model.instance_view(event.prev_kv), crash_loops.REPLACED)
                continue
            before = model.instance_view(event.prev_kv)
            after = model.instance_view(event.kv) if event.kv.version else None
            service = before.namespace, before.service
            has_expired = after is None and operation == EXPIRY
            self.watch(*service)
            if after is None:
                exit = crash_loops.EXPIRED if has_expired else crash_loops.DEREGISTERED
                self._record_exit(before, exit)
                if before.status not in _ON_PURPOSE and (has_expired or _failure_of(before)):
                    self._record_crash(before, has_expired)
            if before.status not in DEFAULT_STATUSES:
                continue
            if after is None or after.status not in DEFAULT_STATUSES:
                self._served_until_ms[service] = now_ms
            if has_expired:
                self._record_failure(before, now_ms, _EXPIRED)
            elif after is not None and after.status == CRITICAL and not _failure_of(after):
                self._record_failure(before, now_ms, after.status_reason)

    def _record_exit(self, instance: Instance, exit: crash_loops.Exit) -> None:
        if instance.session and instance.status not in _ON_PURPOSE:
            process = process_of(self.node, instance.session)
            service = instance.namespace, instance.service
            times = instance.registered_ms, self.node.machine.clock_ms
            self._crash_loops.record(service, instance.instance, exit, *times, process)
            self.watch(*service)

    def _record_crash(self, instance: Instance, has_expired: bool) -> None:
        service, now_ms = (instance.namespace, instance.service), self.node.machine.clock_ms
        # A supervisor starts the replacement before the session expires. An instance that started
        # together with the crashed one is no replacement.
        silent_ms = now_ms - (ttl_of(self.node, instance.session) if has_expired else 0)
        replaceable_ms = min(now_ms, max(silent_ms, instance.registered_ms + TOGETHER_MS))
        start = now_ms, replaceable_ms, 1
        if known := self._crashes.get(service):
            start = known.first_ms, known.replaceable_ms, known.total + 1
        cause = because(_failure_of(instance) or _EXPIRED)
        what = f"Instance {_located(instance)} of service {_named(service)} has crashed{cause}"
        process = process_of(self.node, instance.session)
        self._crashes[service] = _Crashes(*start, now_ms, what, process)

    def _record_failure(self, instance: Instance, now_ms: int, reason: str) -> None:
        of_service = self._failures.setdefault((instance.namespace, instance.service), {})
        failures = of_service.get(instance.instance)
        if failures is None or now_ms - failures.last_ms >= STABLE_MS:
            failures = of_service[instance.instance] = _Failures(now_ms)
        failures.last_ms, failures.reason = now_ms, reason
        failures.count += 1
        failures.process = process_of(self.node, instance.session)

    def describe_last(self, value: bytes) -> str | None:
        """Name an instance, unless it had been taken out of service."""
        instance = model.decode_instance(value)
        return None if instance.status in _ON_PURPOSE else _located(instance)

    def failure_of(self, operation: str, value: bytes) -> str:
        """Return the reason of an instance that an exception has deregistered."""
        return _failure_of(model.decode_instance(value)) if operation == self.departure else ""

    # ------------------------------------------------------------- checks

    def examine(self, namespace: str, name: str) -> Steps[list[ClusterFinding]]:
        """Return the problems of a service."""
        service = namespace, name
        health = yield from self._check_health(service)
        flapping = (
            (yield from self._check_stability(service)) if service in self._failures else None
        )
        crash_loop = self._check_exits(service) if service in self._crash_loops else None
        crash = (yield from self._check_crashes(service)) if service in self._crashes else None
        findings = health, flapping or crash_loop or (None if health else crash)
        return [finding for finding in findings if finding is not None]

    def _instances(self, service: Name) -> Iterator[list[Instance]]:
        """Yield the instances in units of work; the first is small, because it often suffices."""
        (start, end), limit = model.instances(*service), 1
        while chunk := self.view.scan(start, end, limit):
            yield [model.instance_view(each) for each in chunk]
            start, limit = chunk[-1].key + b"\0", INSTANCES_PER_UNIT

    def _check_health(self, service: Name) -> Steps[ClusterFinding | None]:
        statuses = Counter[str]()
        newest: Instance | None = None
        registered_ms = self.now_ms
        for instances in self._instances(service):
            for instance in instances:
                if instance.status in DEFAULT_STATUSES:
                    self._served_until_ms.pop(service, None)
                    return None
                statuses[instance.status] += 1
                if instance.status == CRITICAL:
                    registered_ms = min(registered_ms, instance.registered_ms)
                newest = max(newest or instance, instance, key=_relevance)
            yield
        if newest is None:
            self._served_until_ms.pop(service, None)
            return self._vanished(service)
        changed_ms = self.node.keyspace.times.clock_of(newest.revision) or self.now_ms
        since_ms = self._served_until_ms.setdefault(service, changed_ms)
        self.watch(*service)
        is_starting = CRITICAL in statuses and self.now_ms - registered_ms < STARTING_MS
        if self.now_ms - since_ms < (STARTING_MS if is_starting else UNAVAILABLE_MS):
            return None
        return self._unavailable(service, since_ms, statuses, newest)

    def _unavailable(
        self, service: Name, since_ms: int, statuses: Counter[str], newest: Instance
    ) -> ClusterFinding:
        counts = ", ".join(
            f"{statuses[status]:,} {_worded(status)}" for status in STATUSES if status in statuses
        )
        advice = "Fix what makes the instances critical, or start new ones."
        if newest.status != CRITICAL:
            advice = "If it is needed, return an instance to service, or start a new one."
        elif newest.status_after_probe:
            advice += " If they are healthy, check that the cluster's leader can reach them."
        return self.finding(
            UNAVAILABLE,
            service,
            since_ms,
            f"Service {_named(service)} has no healthy instances ({counts}). Instance "
            f"{_located(newest)} is {_worded(newest.status)}{because(newest.status_reason)}",
            f"{advice} List them with their reasons",
            coordctl("service show", *service),
            process_of(self.node, newest.session),
        )

    def _check_crashes(self, service: Name) -> Steps[ClusterFinding | None]:
        crashes, remaining, replaced = self._crashes[service], 0, 0
        for instances in self._instances(service):
            remaining += len(instances)
            replaced += sum(each.registered_ms >= crashes.replaceable_ms for each in instances)
            yield
        missing = crashes.total - replaced
        # A service without any instance is reported as vanished.
        if missing <= 0 or not remaining or self.now_ms - crashes.last_ms >= RECENT_MS:
            if self._crashes.get(service) is crashes:
                del self._crashes[service]
            return None
        self.watch(*service)
        return self.finding(
            CRASHED,
            service,
            crashes.first_ms,
            f"{crashes.what}. The service has lost {counted(missing, 'instance')}, and has "
            f"{remaining:,} left",
            "The process has ended, is hung, or cannot reach the cluster. Restart it, and check "
            "that it registers",
            coordctl("service show", *service),
            crashes.process,
        )

    def _vanished(self, service: Name) -> ClusterFinding | None:
        if (vanishing := self.reportable_vanishing(service)) is None:
            return None
        cause = f"The session of its last instance, {vanishing.last}, expired"
        if vanishing.failure:
            cause = f"Its last instance, {vanishing.last}, left because {vanishing.failure}"
        return self.finding(
            VANISHED,
            service,
            vanishing.since_ms,
            f"Service {_named(service)} has no instances left. {cause}",
            "The process has crashed, is hung, or cannot reach the cluster. Restart it, and check "
            "that it registers",
            coordctl("service show", *service),
            vanishing.process,
        )

    def _check_stability(self, service: Name) -> Steps[ClusterFinding | None]:
        of_service = self._failures.get(service, {})
        flapping: list[tuple[int, str, _Failures]] = []
        for number, instance in enumerate(list(of_service), 1):
            failures = of_service.get(instance)
            if failures is None or self.now_ms - failures.last_ms >= STABLE_MS:
                of_service.pop(instance, None)
            elif failures.count > 1 and self._is_flapping(service, instance, failures):
                flapping.append((-failures.count, instance, failures))
            if number % INSTANCES_PER_UNIT == 0:
                yield
        if of_service:
            self.watch(*service)
        elif self._failures.get(service) is of_service:
            del self._failures[service]
        if not flapping:
            return None
        _, instance, failures = min(flapping)
        others = len(flapping) - 1
        also = f", like {counted(others, 'other instance')}" if others else ""
        return self.finding(
            FLAPPING,
            service,
            min(each.first_ms for _, _, each in flapping),
            f"Instance {instance!r} of service {_named(service)} is flapping{also}. It has failed "
            f"{failures.count:,} times in {span(self.now_ms - failures.first_ms)}"
            f"{because(failures.reason)}",
            "Check the instance's log and what its health check depends on. To take it out of "
            "service meanwhile, run",
            coordctl("service maintenance", *service, instance, flags=("--reason", "flapping")),
            failures.process,
        )

    def _check_exits(self, service: Name) -> ClusterFinding | None:
        self.watch(*service)
        if (loop := self._crash_loops.of(service, self.now_ms)) is None:
            return None
        return self.finding(
            FLAPPING,
            service,
            loop.first_ms,
            f"Service {_named(service)} is in a crash loop: its instances have exited soon after "
            f"starting {loop.count:,} times in {span(self.now_ms - loop.first_ms)}. The latest, "
            f"{loop.instance!r}, {loop.exit.text}",
            "Check the service's log for the reason that it exits. List its instances",
            coordctl("service show", *service),
            loop.process,
        )

    def _is_flapping(self, service: Name, instance: str, failures: _Failures) -> bool:
        """Return whether an instance has recovered twice, and no operator has dealt with it."""
        record = self.view.get(model.instance_key(*service, instance))
        status = None if record is None else model.instance_view(record).status
        if status is None:  # Only one that expired is expected to return.
            return failures.count > 2 and failures.reason == _EXPIRED
        if status in _ON_PURPOSE:
            return False
        return failures.count > 2 or status in DEFAULT_STATUSES


def _failure_of(instance: Instance) -> str:
    """Return the reason that an SDK sets before it deregisters an instance after an exception."""
    reason = instance.sources.process_reason if instance.sources else ""
    return reason if reason.startswith(_FAILED) else ""


def _is_restart(before: KeyValue, after: KeyValue) -> bool:
    """Return whether a registration comes from a new server, not from another of its workers."""
    if before.lease == after.lease:
        return False
    old, new = (model.decode_instance(each.value).sources for each in (before, after))
    if not (old and new and old.incarnation and new.incarnation):
        return False
    return set(old.incarnation).isdisjoint(new.incarnation)


def _relevance(instance: Instance) -> tuple[bool, int]:
    """Rank the unhealthy instances of a service: the latest critical one explains most."""
    return instance.status == CRITICAL, instance.revision


def _worded(status: str) -> str:
    return "in maintenance" if status == MAINTENANCE else status


def _named(service: Name) -> str:
    return f"{service[1]!r}{in_namespace(service[0])}"


def _located(instance: Instance) -> str:
    """Name an instance with its address, unless its ID already contains that."""
    address = instance.address
    if address and instance.port:
        address = with_port(address, instance.port)
    return repr(instance.instance) + ("" if address in instance.instance else f" at {address}")


RESOLUTIONS: Final = {
    UNAVAILABLE: resolved("service {name} had no healthy instances for {duration}"),
    VANISHED: vanished_resolution("service", "instances"),
    CRASHED: resolved("a crash in service {name} was reported for {duration}"),
    FLAPPING: resolved("instances of service {name} were unstable for {duration}"),
}
