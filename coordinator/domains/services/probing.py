"""The leader's part in services: it asks the instances that are to be probed.

The leader does it, as it alone can tell the cluster what follows, and there is another one within
seconds if it goes. Only changes reach the log.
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

from coordinator.api.duties import RangeScan, is_on_duty
from coordinator.api.reading import NowView
from coordinator.domains.services import model
from coordinator.domains.services.commands import ServiceProbed
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.kv import KeyValue
    from coordinator_sdk.protocol.services import Instance

_log = logging.getLogger("coordinator.services")

AT_ONCE: Final = 64
"""So many instances are asked at a time, and as many more that did not answer the last time."""
FOUND_PER_TICK: Final = 500
REASON_CHARACTERS: Final = 200

Ask = Callable[["Instance"], Awaitable[str]]
"""Asks an instance; gives why it does not work, or nothing if it does."""


@dataclass(slots=True, eq=False)
class _Lane:
    """Instances that wait for their turn, and those that are being asked.

    Those that hang have a lane of their own, so that they hold up nobody else.
    """

    due: list[tuple[int, bytes]] = field(default_factory=list)
    tasks: set[asyncio.Task[None]] = field(default_factory=set)


@dataclass(slots=True)
class _ProbeFailures:
    """How often an instance has failed in a row, at one place."""

    place: object = None
    count: int = 0


class Prober:
    """Asks instances whether they work, while its member leads, and proposes what follows.

    Args:
        node: The member.
        ask: How it asks; None if its operator allows no probes.
    """

    def __init__(self, node: Node, ask: Ask | None) -> None:
        self._node = node
        self._ask = ask
        self._failures: dict[bytes, _ProbeFailures] = {}
        """Of every instance that is probed, by the key that says so."""
        self._lanes = _Lane(), _Lane()
        self._leads = False
        self._scan = RangeScan(FOUND_PER_TICK)
        self._has_found_all = False
        self._has_warned = False

    def tick(self) -> None:
        """Begin with what is due; to be called often."""
        leads = is_on_duty(self._node)
        if leads != self._leads:
            self._leads = leads
            self._forget()
        if not leads:
            return
        if self._ask is None:
            self._warn()
            return
        self._find(self._node.replica.now_ms)
        for lane in self._lanes:
            self._begin_due(lane)

    def _forget(self) -> None:
        """Begin anew, or leave it to another member."""
        for lane in self._lanes:
            for task in lane.tasks:
                task.cancel()
        self._lanes = _Lane(), _Lane()
        self._failures = {}
        self._scan = RangeScan(FOUND_PER_TICK)
        self._has_found_all = self._has_warned = False

    def _warn(self) -> None:
        if not self._has_warned and NowView(self._node.keyspace).scan(*model.all_probes(), limit=1):
            self._has_warned = True
            _log.warning(
                "there are instances to be probed, and this member leads without --probe-networks: "
                "their status stays as it is"
            )

    def _find(self, now_ms: int) -> None:
        """Look for instances that have come, some of all at a time."""
        for record in self._scan.next_page(NowView(self._node.keyspace), *model.all_probes()):
            if record.key not in self._failures:
                self._failures[record.key] = _ProbeFailures()
                # Whoever begins to lead has all of them at once.
                stored = None if self._has_found_all else self._read(record.key)
                at_ms = now_ms if stored is None else _next_ms(record.key, stored[1], now_ms)
                heappush(self._lanes[0].due, (at_ms, record.key))
        self._has_found_all |= self._scan.is_complete

    def _read(self, key: bytes) -> tuple[KeyValue, Instance] | None:
        """Read the instance that a key is about, if it is still to be probed."""
        names = [str(part) for part in systemkey.unpack(key)[3:]]
        record = NowView(self._node.keyspace).get(model.instance_key(*names))
        instance = None if record is None else model.instance_view(record)
        if record is None or instance is None or instance.probe is None:
            return None
        return record, instance

    def _begin_due(self, lane: _Lane) -> None:
        """Ask those whose time has come, as many as may be asked at once."""
        now_ms = self._node.replica.now_ms
        while lane.due and lane.due[0][0] <= now_ms and len(lane.tasks) < AT_ONCE:
            key = heappop(lane.due)[1]
            stored = self._read(key)
            if stored is None:
                del self._failures[key]
                continue
            task = asyncio.create_task(self._probe(key, *stored), name="probe")
            lane.tasks.add(task)
            task.add_done_callback(partial(self._ended, lane))

    def _ended(self, lane: _Lane, task: asyncio.Task[None]) -> None:
        lane.tasks.discard(task)
        if lane in self._lanes and not self._node.is_stopping:
            self._begin_due(lane)

    async def _probe(self, key: bytes, record: KeyValue, instance: Instance) -> None:
        probe, failures, replica = instance.probe, self._failures[key], self._node.replica
        assert probe is not None
        assert self._ask is not None
        next_ms, hangs = _next_ms(key, instance, replica.now_ms), False
        patience_s = probe.every_ms / 2000
        try:
            async with asyncio.timeout(patience_s):
                reason = await self._ask(instance)
        except TimeoutError:
            reason, hangs = f"no answer within {patience_s:g} s", True
        except Exception as error:  # Whatever an instance sends, it is asked again.
            reason = f"{type(error).__name__}: {error}"[:REASON_CHARACTERS]
        if self._failures.get(key) is not failures:  # Another member leads, or has done so.
            return
        place = instance.address, instance.port, probe
        if not reason or failures.place != place:
            failures.place, failures.count = place, 0
        failures.count += bool(reason)
        if not reason or failures.count >= probe.failures:
            if model.take_in_probe(instance, reason):
                names = instance.namespace, instance.service, instance.instance
                replica.propose_internal(
                    ServiceProbed(*names, record.mod_revision, reason), "probe"
                )
        elif hangs:  # It is noticed as soon as one that refuses to answer.
            next_ms = replica.now_ms
        heappush(self._lanes[hangs].due, (next_ms, key))


def _next_ms(key: bytes, instance: Instance, now_ms: int) -> int:
    """Give the next time of an instance: each has its own, so that they are spread."""
    assert instance.probe is not None
    every_ms = instance.probe.every_ms
    return now_ms + every_ms - (now_ms - crc32(key)) % every_ms
