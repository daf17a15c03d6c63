"""Keep tallies up to date: count the existing records once, then follow the revisions."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.api.reading import NowView, in_turns
from coordinator.node.clients.time_budget import time_budget
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.api.reading import View
    from coordinator.api.totals.tally import Tally
    from coordinator.node.node import Node
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.keyspace.records import Events

_TASK: Final = "Counting records for metrics"
CHANGES_PER_STEP: Final = 20
"""How many changes of one revision are processed between two checks of the time budget."""
REFINE_STEPS_MAX: Final = 20
"""How many unfinished steps of `Tally.refine` one scrape runs; the next scrape continues."""


class TallyFollower:
    """Feeds the changes of a member's records to its tallies.

    Attributes:
        tallies: The tallies.
        taken: How many changes it has processed.
    """

    def __init__(self, node: Node, tallies: Sequence[Tally]) -> None:
        self._node = node
        self.tallies = tallies
        self.taken = 0
        self._subscribers: dict[tuple[bytes, bytes], list[tuple[Tally, str]]] = {}
        """The interested tallies by domain and kind, encoded as in keys."""
        for tally in tallies:
            for kind in (*tally.kinds, *tally.followed):
                place = _part(tally.domain), _part(kind)
                self._subscribers.setdefault(place, []).append((tally, kind))
        self._keyspace: Keyspace | None = None
        """The keyspace being counted; installing a snapshot replaces it."""
        self._revision = 0
        """The last fully processed revision, and the position in the next one."""
        self._position = 0
        self._touched: dict[Tally, None] = {}
        """The tallies that have received changes of the next revision."""
        self._is_scheduled = False
        self._needs_recount = False
        """Whether a tally has failed to follow a change, so that its counts may be wrong."""
        self._count_lock = asyncio.Lock()
        node.on_tick.append(self._tick)

    async def catch_up(self) -> None:
        """Bring the tallies up to date; the first call counts all records.

        A record that makes a tally raise is reported and left out of that tally.
        """
        try:
            async with self._count_lock:
                while self._needs_recount or self._keyspace is not self._node.keyspace:
                    await self._count()
            while not self.follow():
                await self._node.turns.next()
            await self._refine()
        except Exception as error:
            self._reset(error)

    async def _refine(self) -> None:
        """Run the tallies' `Tally.refine`, for at most `REFINE_STEPS_MAX` unfinished steps."""
        left = REFINE_STEPS_MAX
        for tally in self.tallies:
            try:
                while left and not tally.refine(NowView(self._node.keyspace)):
                    left -= 1
                    await self._node.turns.next()
            except Exception as error:
                self._node.containment.report(_TASK, error)

    async def _count(self) -> None:
        keyspace = self._node.keyspace
        self._keyspace, self._needs_recount = None, False
        self._touched.clear()
        for tally in self.tallies:
            tally.clear()
        keyspace.log.hold(self, keyspace.revision)
        try:
            revision, _ = await in_turns(self._node, self._count_steps)
        except BaseException:
            keyspace.log.release(self)
            raise
        keyspace.log.hold(self, revision)
        self._keyspace, self._revision, self._position = keyspace, revision, 0

    def _count_steps(self, view: View) -> Steps[bool]:
        """Scan the record kinds that are counted, and skip all others."""
        start = b""
        while first := view.scan(start, b"\xff", limit=1):
            place = systemkey.unpack(first[0].key)[:3]
            start, end = systemkey.children(*place)
            _, domain, kind, *_ = first[0].key.split(b"\0", 3)
            wanted = [
                (tally, name)
                for tally, name in self._subscribers.get((domain, kind), ())
                if name in tally.kinds
            ]
            for records in view.chunks(start, end) if wanted else ():
                for tally, name in wanted:
                    for record in records:
                        try:
                            tally.add(name, record)
                        except Exception as error:
                            self._node.containment.report(_TASK, error, record.key)
                yield
            start = end
            yield
        return True

    def _tick(self) -> None:
        if self._keyspace is not self._node.keyspace:
            self._keyspace = None  # Do not keep a replaced keyspace in memory.
        elif not self._is_scheduled:
            self._follow_in_turns()

    def _reset(self, error: Exception) -> None:
        """Report an error, and have the next scrape recount, as the tallies can't be trusted."""
        self._node.containment.report(_TASK, error)
        if self._keyspace is not None:
            self._keyspace.log.release(self)
            self._keyspace = None

    def _follow_in_turns(self) -> None:
        """Process changes, turn by turn, until caught up; the log retains them until then."""
        try:
            self._is_scheduled = not self.follow()
        except Exception as error:
            self._is_scheduled = False
            self._reset(error)
        if self._is_scheduled:
            self._node.turns.soon(self._follow_in_turns)

    def follow(self) -> bool:
        """Process one turn's worth of changes; return whether the tallies have caught up."""
        keyspace = self._keyspace
        if keyspace is None:
            return True
        log, last = keyspace.log, keyspace.revision
        is_spent = time_budget()
        while self._revision < last:
            events = log.events(self._revision + 1)
            if events is None:
                skipped = log.following(self._revision) - 1
                assert skipped > self._revision, "the log holds what is still to be counted"
                self._revision = skipped
            elif len(events) == 1 and events[0][0] != SYSTEM:  # Most of what busy clients write.
                self._revision += 1
            else:
                self._step(events)
            if is_spent():
                break
        log.hold(self, self._revision)
        return self._revision == last

    def _step(self, events: Events) -> None:
        """Process the next few changes of the next revision."""
        start = self._position
        self._position = min(len(events), start + CHANGES_PER_STEP)
        self._apply(events[start : self._position])
        if self._position == len(events):
            for tally in self._touched:
                tally.end_revision()
            self._touched.clear()
            self._revision, self._position = self._revision + 1, 0

    def _apply(self, events: Events) -> None:
        self.taken += len(events)
        for space, event in events:
            if space != SYSTEM:
                continue
            _, domain, kind, *_ = event.kv.key.split(b"\0", 3)
            for tally, name in self._subscribers.get((domain, kind), ()):
                self._touched[tally] = None
                try:
                    tally.change(name, event.prev_kv, event.kv if event.kv.version else None)
                except Exception as error:
                    self._node.containment.report(_TASK, error, event.kv.key)
                    self._needs_recount = True


def _part(text: str) -> bytes:
    """Encode a domain or kind as it appears between the zero bytes of a system key."""
    return systemkey.pack(text)[:-1]
