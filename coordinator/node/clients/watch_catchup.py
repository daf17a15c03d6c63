"""Catches lagging watches up with past events, from memory and from the database."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import TYPE_CHECKING

from coordinator.storage.errors import VersionDamaged
from coordinator_sdk.errors import Internal

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator.node.persistence import Persistence
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.state.keyspace.watch import WatchHub
    from coordinator.state.keyspace.watcher import Fetch

CATCH_UP_EVENTS = 5000
"""Events sent to lagging watches in one turn."""
ROWS_MAX = 2000
"""Rows of the history that are read from the database at a time."""
ROWS_WITH_PREVIOUS_MAX = 64
"""The lower limit for watches that want previous values, which may be of any size."""


class WatchCatchup:
    """Sends past events to the lagging watches of a hub.

    Args:
        hub: The watches.
        persistence: Reads the history that is no longer in memory.
        keyspace: Returns the published state, which a snapshot may replace.
        soon: Calls a function when other long work has had its turn.
        on_failure: Called with an error after which the member must stop.
        on_damage: Called with the error of a damaged version, which ends only some watches.
    """

    def __init__(
        self,
        hub: WatchHub,
        persistence: Persistence,
        *,
        keyspace: Callable[[], Keyspace],
        soon: Callable[[Callable[[], object]], object],
        on_failure: Callable[[BaseException], None],
        on_damage: Callable[[VersionDamaged], None],
    ) -> None:
        self._hub = hub
        self._persistence = persistence
        self._keyspace = keyspace
        self._soon = soon
        self._on_failure = on_failure
        self._on_damage = on_damage
        self._task: asyncio.Task[None] | None = None
        self._is_scheduled = self._is_stopped = False
        self._fetches: deque[Fetch] = deque()
        """Parts of the history that the hub waits for."""

    def catch_up(self) -> None:
        """Send lagging watches the events in memory, and start reading the rest from disk.

        A large backlog continues in later turns by itself; calls in between do nothing.
        """
        if self._is_scheduled:
            return
        if self._hub.is_turn_used_up:
            self._continue_soon()
            return
        self._fetches += self._hub.catch_up(CATCH_UP_EVENTS)
        if self._fetches and self._task is None:
            self._task = task = asyncio.ensure_future(self._feed())
            task.add_done_callback(self._on_feed_done)
        if self._hub.has_unstalled_lagging:
            self._continue_soon()

    def _continue_soon(self) -> None:
        self._is_scheduled = True
        self._soon(self._continue)

    def _continue(self) -> None:
        self._is_scheduled = False
        if not self._is_stopped:
            self._hub.begin_turn()
            self.catch_up()

    def stop(self) -> None:
        """Stop sending events."""
        self._is_stopped = True
        if self._task is not None:
            self._task.cancel()

    async def _feed(self) -> None:
        """Read history from the database, and feed it to the watches that wait for it."""
        while self._fetches:
            fetch = self._fetches.popleft()
            # With prev_kv, each row may also load the value that it replaced.
            rows_max = ROWS_WITH_PREVIOUS_MAX if fetch.prev_kv else ROWS_MAX
            try:
                await self._answer(fetch, rows_max)
            except VersionDamaged as error:
                self._on_damage(error)
                # A previous value is older than the fetch, and a damaged revision may be anything.
                self._hub.end_damaged(fetch, min(max(error.revision, fetch.first), fetch.last))

    async def _answer(self, fetch: Fetch, rows_max: int) -> None:
        rows, last = await self._persistence.old_revisions(fetch.first, fetch.last, rows_max)
        # Below the compact revision, revisions may have lost some of their rows by now.
        keyspace = self._keyspace()
        kept = [row for row in rows if row[0] >= keyspace.compact_revision]
        try:
            past = keyspace.events_of_rows(kept, fetch.prev_kv)
            if past.missing:
                values = await self._persistence.old_values(past.missing)
                past.fill(values, self._keyspace().compact_revision)
            self._hub.feed(fetch, past.revisions, last)
        except Internal as error:  # A row cannot be found if its revision is damaged.
            raise VersionDamaged(key=None, revision=last) from error

    def _on_feed_done(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if not task.cancelled() and (error := task.exception()) is not None:
            self._on_failure(error)
        elif (self._fetches or self._hub.is_lagging) and not self._is_stopped:
            asyncio.get_running_loop().call_soon(self.catch_up)
