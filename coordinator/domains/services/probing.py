"""The leader task for services: it probes the instances that have a probe.

The leader does it because only it can propose the results, and because it is replaced within
seconds if it fails. Only changes of status reach the log, so no status changes without a leader.

The reason for a failure includes the start of the response, up to `REASON_CHARACTERS`, unless the
response is HTML or the probe has headers. It ends with the name of the member that probed, because
the fault may lie in that member's network. A new leader that also sees a failure writes nothing.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from heapq import heappop, heappush
from typing import TYPE_CHECKING, Final
from zlib import crc32

from coordinator.api.leader_tasks import RETRY_MS, RangeScan, is_current_leader
from coordinator.api.reading import NowView
from coordinator.domains.services import model
from coordinator.domains.services.commands import ServiceProbed, record_probe
from coordinator.net.lookups import dial_timeout
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.services import Instance, ProbeOptions

_log = logging.getLogger("coordinator.services")

PROBES_PER_LANE: Final = 64
"""Most probes in flight in each of the two lanes."""
KEYS_PER_TICK: Final = 500
REASON_CHARACTERS: Final = 200

Ask = Callable[["Instance", "ProbeOptions"], Awaitable[str]]
"""Probes an instance; returns why it fails, or an empty string if it passes."""


@dataclass(slots=True, eq=False)
class _Lane:
    """A heap of instances by the time of their next probe, and the probes in flight.

    Instances whose last probe was slow have a lane of their own, so that they delay no others.
    """

    due: list[tuple[int, bytes]] = field(default_factory=list)
    tasks: set[asyncio.Task[None]] = field(default_factory=set)


@dataclass(slots=True)
class _ProbeFailures:
    """The consecutive results of an instance, with the same address, port and probe."""

    target: object = None
    count: int = 0
    successes: int = 0


class Prober:
    """Probes instances while its member leads, and proposes their changes of status.

    Args:
        node: The member.
        ask: Probes one instance; None if the operator allows no probes.
    """

    def __init__(self, node: Node, ask: Ask | None) -> None:
        self._node = node
        self._ask = ask
        self._failures: dict[bytes, _ProbeFailures] = {}
        """An entry for every probed instance, failing or not, by its probe key."""
        self._lanes = _Lane(), _Lane()  # The second is for instances whose probes are slow.
        self._is_leading = False
        self._scan = RangeScan(KEYS_PER_TICK)
        self._has_found_all = False
        self._has_warned = False

    def tick(self) -> None:
        """Start the probes that are due; to be called often."""
        leads = is_current_leader(self._node)
        if leads != self._is_leading:
            self._is_leading = leads
            self._reset()
        if not leads:
            return
        if self._ask is None:
            self._warn_if_needed()
            return
        self._find_new(self._node.replica.now_ms)
        for lane in self._lanes:
            self._start_due(lane)

    def _reset(self) -> None:
        """Cancel all probes and drop all state, as this member has gained or lost leadership."""
        for lane in self._lanes:
            for task in lane.tasks:
                task.cancel()
        self._lanes = _Lane(), _Lane()
        self._failures = {}
        self._scan = RangeScan(KEYS_PER_TICK)
        self._has_found_all = self._has_warned = False

    def _warn_if_needed(self) -> None:
        if not self._has_warned and NowView(self._node.keyspace).scan(*model.all_probes(), limit=1):
            self._has_warned = True
            _log.warning(
                "instances have probes, but the leader runs without --probe-networks, so they are "
                "not probed and keep their current status"
            )

    def _find_new(self, now_ms: int) -> None:
        """Scan the next page of probe keys, and schedule the new instances."""
        for record in self._scan.next_page(NowView(self._node.keyspace), *model.all_probes()):
            if record.key not in self._failures:
                self._failures[record.key] = _ProbeFailures()
                # A new leader finds all instances at once, so it spreads their first probes.
                try:
                    stored = None if self._has_found_all else self._read(record.key)
                    at_ms = now_ms if stored is None else _next_ms(record.key, stored[1], now_ms)
                except Exception as error:
                    self._retry_later(record.key, error)
                else:
                    heappush(self._lanes[0].due, (at_ms, record.key))
        self._has_found_all |= self._scan.is_complete

    def _retry_later(self, key: bytes, error: BaseException) -> None:
        """Report an instance that could not be probed; it keeps its status meanwhile."""
        self._node.containment.report("Probing an instance", error, key, is_retried=True, log=_log)
        heappush(self._lanes[0].due, (self._node.replica.now_ms + RETRY_MS, key))

    def _read(self, key: bytes) -> tuple[KeyValue, Instance, ProbeOptions] | None:
        """Read the instance of a probe key; None if it is gone or has no probe any more."""
        names = [str(part) for part in systemkey.unpack(key)[3:]]
        view = NowView(self._node.keyspace)
        record, indexed = view.get(model.instance_key(*names)), view.get(key)
        instance = None if record is None else model.instance_view(record)
        if record is None or instance is None or instance.probe is None:
            return None
        options = model.decode_probe_options(b"" if indexed is None else indexed.value)
        return record, instance, options

    def _start_due(self, lane: _Lane) -> None:
        now_ms = self._node.replica.now_ms
        while lane.due and lane.due[0][0] <= now_ms and len(lane.tasks) < PROBES_PER_LANE:
            key = heappop(lane.due)[1]
            try:
                stored = self._read(key)
            except Exception as error:
                self._retry_later(key, error)
                continue
            if stored is None:
                del self._failures[key]
                continue
            task = asyncio.create_task(self._probe(key, *stored), name="probe")
            lane.tasks.add(task)
            task.add_done_callback(partial(self._on_probe_done, lane, key))

    def _on_probe_done(self, lane: _Lane, key: bytes, task: asyncio.Task[None]) -> None:
        lane.tasks.discard(task)
        if lane in self._lanes and not self._node.is_stopping:
            if not task.cancelled() and (error := task.exception()) is not None:
                self._retry_later(key, error)
            self._start_due(lane)

    async def _probe(
        self, key: bytes, record: KeyValue, instance: Instance, options: ProbeOptions
    ) -> None:
        probe, failures, replica = instance.probe, self._failures[key], self._node.replica
        assert probe is not None
        assert self._ask is not None
        next_ms, hangs = _next_ms(key, instance, replica.now_ms), False
        timeout_s = probe.every_ms / 2000  # Half the interval.
        now = asyncio.get_running_loop().time
        slow_at = now() + timeout_s
        try:
            async with dial_timeout(timeout_s):
                reason = await self._ask(instance, options)
        except TimeoutError:
            reason, hangs = f"no answer within {timeout_s:g} s", True
        except Exception as error:  # No response may end the probing of an instance.
            reason = f"{type(error).__name__}: {error}"[:REASON_CHARACTERS]
        if reason:
            reason = f"{reason} (probed by member {self._node.name!r})"
        if self._failures.get(key) is not failures:  # Leadership has changed meanwhile.
            return
        target = _target(instance, options)
        # A result applies to one revision, so an update of tags or weight would discard it.
        latest = self._read(key)
        if latest and _is_same_registration(latest[0], record) and _target(*latest[1:]) == target:
            record, instance, _ = latest
        if failures.target != target:
            failures.target, failures.count, failures.successes = target, 0, 0
        failures.count = failures.count + 1 if reason else 0
        failures.successes = 0 if reason else failures.successes + 1
        if failures.successes >= options.successes or failures.count >= probe.failures:
            if record_probe(instance, reason, self._node.machine.format):
                names = instance.namespace, instance.service, instance.instance
                replica.propose_internal(
                    ServiceProbed(*names, record.mod_revision, reason), "probe"
                )
        elif hangs:  # Retry at once, to detect a hang as quickly as a refused connection.
            next_ms = replica.now_ms
        is_slow = hangs or now() > slow_at  # A slow lookup is no failure, but occupies the lane.
        heappush(self._lanes[is_slow].due, (next_ms, key))


def _is_same_registration(one: KeyValue, other: KeyValue) -> bool:
    return (one.create_revision, one.lease) == (other.create_revision, other.lease)


def _target(instance: Instance, options: ProbeOptions) -> object:
    """Return everything that determines how an instance is probed."""
    return instance.address, instance.port, instance.probe, options


def _next_ms(key: bytes, instance: Instance, now_ms: int) -> int:
    """Return the next probe time; each instance has its own phase, to spread the load."""
    assert instance.probe is not None
    every_ms = instance.probe.every_ms
    return now_ms + every_ms - (now_ms - crc32(key)) % every_ms
