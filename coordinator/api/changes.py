"""Streams of a state followed by every change of it, resumable by revision.

The first item is the state at the published revision, unless the client names the last revision
that it has seen. Each later item is one revision's changes. Credit counts items. A stream that runs
out of credit leaves the watch hub, and rejoins at the next revision when it gets more; if that
revision is compacted by then, the stream ends with `Compacted`. So does one that resumes after a
revision that a failover lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from coordinator.api.reading import NowView, at_once, in_turns, joined
from coordinator_sdk.errors import Compacted, FutureRevision
from coordinator_sdk.protocol.kv import WatchCancelled, WatchEvents, WatchProgress

if TYPE_CHECKING:
    from msgspec import Struct

    from coordinator.api.connection import Connection
    from coordinator.api.reading import View
    from coordinator.state.keyspace.ranges import Steps
    from coordinator.state.keyspace.watcher import EncodedBatch
    from coordinator_sdk.protocol.kv import Event, Watch

_revision_of = attrgetter("kv.mod_revision")


@dataclass(frozen=True)
class ChangeSource:
    """Defines a stream of changes; `serve` opens one.

    Attributes:
        verb: What the `Compacted` error advises the client to do again, such as ``watch``.
        items: Yields the current items in batches, like `ListQuery.items`.
        state: Builds the stream's first item from the revision and those items.
        watch: Returns the watch that feeds the stream, given the request and the first revision.
        change: Builds the item for what one revision changed.
        sends_progress: Whether it answers progress requests, with an item that has no changes.
    """

    verb: str
    items: Callable[[View, Any], Iterator[list[Any]]]
    state: Callable[[int, list[Any]], Struct]
    watch: Callable[[Any, int], Watch]
    change: Callable[[int, Sequence[Event]], Struct]
    sends_progress: bool = False

    def serve(self, connection: Connection, id: int, request: Any) -> None:
        """Open a stream for a request, which has ``start_revision`` and ``credit``."""
        ChangeStream(self, connection, id, request).open()


class ChangeStream:
    """A stream that sends a state and then every change of it."""

    def __init__(self, source: ChangeSource, connection: Connection, id: int, request: Any) -> None:
        self.source = source
        self._connection = connection
        self._id = id
        self._request = request
        self._hub = connection.node.hub
        self._credit: int | None = request.credit or None
        self._next_revision = request.start_revision + 1
        self._is_watching = False
        self._is_closed = False
        self._is_sending_state = False

    @property
    def is_full(self) -> bool:
        """Whether changes must wait, because the client is slow or the state is not sent yet."""
        return self._connection.is_full or self._is_sending_state

    def open(self) -> None:
        """Answer the request, send the state if it is wanted, and start to watch.

        Raises:
            FutureRevision: The revision to resume after does not exist yet.
        """
        connection = self._connection
        view = NowView(connection.node.keyspace)
        if self._next_revision > view.revision + 1:
            raise FutureRevision(
                f"start_revision: {self._next_revision - 1} is in the future",
                field="start_revision",
            )
        connection.open_stream(self._id, self, self._request)
        connection.answer(self._id, view.revision, None)
        if self._next_revision > 1:  # The client resumes, and has the state.
            self._watch(is_opening=True)
            return
        gathered = at_once(connection.node, self._gather)
        if gathered is None:
            # Start watching now, so that the changes are retained until the state has been sent.
            self._next_revision = view.revision + 1
            self._watch()
            self._is_sending_state = True
            connection.spawn(self._id, self._send_state_in_turns())
        else:
            connection.send([self._id], self.source.state(*gathered))
            self._continue_after(view.revision)

    def _gather(self, view: View) -> Steps[list[Any]]:
        return joined(self.source.items(view, self._request))

    async def _send_state_in_turns(self) -> None:
        revision, items = await in_turns(self._connection.node, self._gather)
        if not self._is_closed:
            await self._connection.send_long([self._id], self.source.state(revision, items))
            self._is_sending_state = False
            self._continue_after(revision)
            if self._credit == 0 and self._is_watching:
                self._pause()
            elif self._hub.is_lagging:
                self._connection.node.catch_up()

    def _continue_after(self, revision: int) -> None:
        self._next_revision = revision + 1
        self._spend_credit()
        self._watch(is_opening=True)

    def _spend_credit(self) -> None:
        if self._credit is not None:
            self._credit -= 1

    def _watch(self, *, is_opening: bool = False) -> None:
        if self._credit == 0 or self._is_watching or self._is_closed or self._is_sending_state:
            return
        self._is_watching = True
        self._hub.watch(self, 0, self.source.watch(self._request, self._next_revision))
        if self._hub.is_lagging and not is_opening:
            self._connection.node.catch_up()
        elif self._hub.is_lagging:
            # The streams that a failover reopens in this turn then share one pass over the history.
            self._connection.node.soon(self._connection.node.catch_up)

    def deliver(self, ids: list[int], revision: int, batch: EncodedBatch) -> None:
        """Receive the changes of one or more revisions, or the end of the kept history."""
        item = batch.item
        try:
            if isinstance(item, WatchEvents):
                self._send_changes(batch, item.events, revision)
            elif isinstance(item, WatchProgress):
                self._connection.send([self._id], self.source.change(revision, []))
            elif isinstance(item, WatchCancelled):
                self._is_watching = False
                self._fail_compacted(item.compact_revision)
        except Exception as error:
            self._connection.fail_streams([self._id], error)

    def _send_changes(self, batch: EncodedBatch, events: list[Event], revision: int) -> None:
        """Send an item for each revision; it is built once for all streams that get the batch."""
        connection = self._connection
        for at, changed in groupby(events, _revision_of):
            if at < self._next_revision:
                continue  # Already part of the initial state.
            if self._credit == 0:
                break
            form = self.source.change, connection.codec.name, at
            encoded = batch.encoded(form, partial(self._encode_change, at, changed))
            connection.deliver([self._id], 0, encoded)
            self._next_revision = at + 1
            self._spend_credit()
        else:
            self._next_revision = max(self._next_revision, revision + 1)
        if self._credit == 0:
            self._pause()

    def _encode_change(self, revision: int, events: Iterator[Event], _: object) -> bytes:
        return self._connection.codec.encode_value(self.source.change(revision, list(events)))

    def _pause(self) -> None:
        self._hub.remove(self)
        self._is_watching = False

    def _fail_compacted(self, compact_revision: int) -> None:
        if not self._is_closed:
            self._is_closed = True
            error = Compacted(
                f"the changes before revision {compact_revision} have been compacted: "
                f"{self.source.verb} again",
                compact_revision=compact_revision,
            )
            self._connection.fail(self._id, error)

    def progress(self) -> int:
        """Send a progress item, which costs no credit; return the revision that it reports."""
        revision: int
        if self._is_sending_state:
            return 0
        if self._is_watching:
            revision = self._hub.request_progress(self, 0)
        else:
            revision = self._next_revision - 1
            self._connection.send([self._id], self.source.change(revision, []))
        return revision

    def credit(self, amount: int) -> None:
        """Allow that many more items to be sent."""
        if self._credit is not None:
            self._credit += amount
            self._watch()

    def cancel(self) -> None:
        """End the stream, as the client has cancelled it or is gone."""
        self._is_closed = True
        if self._is_watching:
            self._pause()
