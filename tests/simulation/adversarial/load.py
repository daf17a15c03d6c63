"""Writes, reads and watches, which arrive whether or not earlier ones have been answered."""

from __future__ import annotations

import random

from coordinator.node.node import Node
from coordinator.state.keyspace.records import USER
from coordinator.state.machine.requests import Outcome
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.kv import Delete, Event, Put, Txn, Watch
from tests.simulation.adversarial.calls import Calls, Done
from tests.simulation.adversarial.outcomes import Outcomes, Write
from tests.simulation.adversarial.steps import Steps
from tests.simulation.cluster import Host
from tests.simulation.record import Record

CLIENTS = (1, 2, 3)


class Load:
    """Makes single requests. Each method that takes a member must run inside that member.

    Attributes:
        errors: How many writes and reads have failed.
    """

    def __init__(
        self, rng: random.Random, record: Record, calls: Calls, outcomes: Outcomes, steps: Steps
    ) -> None:
        self.errors = 0
        self._rng = rng
        self._record = record
        self._calls = calls
        self._outcomes = outcomes
        self._steps = steps
        self._undecided: dict[bytes, Write] = {}
        self._watched: dict[Node, list[Event]] = {}

    def write(self, host: Host, node: Node) -> None:
        """Write with a request ID."""
        self._send(host, node, self._new_write(self._rng.choice(CLIENTS)))

    def write_without_id(self, host: Host, node: Node) -> None:
        """Write as an HTTP client does."""
        self._send(host, node, self._new_write(0))

    def write_and_delete(self, host: Host, node: Node) -> None:
        """Send a transaction, which some seeds apply in slices."""
        write = self._new_write(self._rng.choice((0, *CLIENTS)))
        write.body = Txn(success=[Put(b"key", write.name), Delete(b"key 0", b"key 9")])
        self._send(host, node, write)

    def write_batch(self, host: Host, node: Node) -> None:
        """Send several writes together, as the SDK does."""
        client = self._rng.choice(CLIENTS)
        for _ in range(self._rng.randint(2, 4)):
            self._send(host, node, self._new_write(client))

    def retry(self, host: Host, node: Node) -> None:
        """Repeat a write with an ID that has no definite answer, as after a lost connection."""
        if self._undecided:
            self._record.counts["retries"] += 1
            self._send(host, node, self._rng.choice(list(self._undecided.values())))

    def _new_write(self, client: int) -> Write:
        write = self._outcomes.new_write(client)
        write.body = Put(b"key %d" % self._rng.randrange(4), write.name)
        if client:
            self._undecided[write.name] = write
        return write

    def _send(self, host: Host, node: Node, write: Write) -> None:
        done = self._expect(host, write)
        is_retry = write.attempts > 1
        node.propose(
            write.body, done=done, client=write.client, sequence=write.sequence, in_doubt=is_retry
        )

    def _expect(self, host: Host, write: Write) -> Done:
        write.sent_at = self._record.now()
        write.attempts = attempt = write.attempts + 1

        def done(outcome: Outcome) -> None:
            self.errors += outcome.error is not None
            # A client that has retried no longer listens to its earlier connection.
            if attempt == write.attempts and self._outcomes.answered(write, outcome):
                self._undecided.pop(write.name, None)

        return self._calls.expect(host, write.name.decode(), done, times_out=not write.client)

    def read(self, host: Host, node: Node) -> None:
        """Read, and check that the state has every entry that was committed anywhere before."""
        committed, record = self._steps.committed, self._record
        revision = record.revisions[-1].number if record.revisions else 0
        check_leader = self._steps.begin_read(node.replica)

        def done(error: CoordinatorError | None) -> None:
            if error is not None:
                self.errors += 1
                return
            record.counts["reads"] += 1
            check_leader()
            machine = node.machine
            if machine.index < committed or node.revision < revision:
                record.violate(f"{host.name} reads at {machine.index}, after commit {committed}")
            if machine.differs_from or node.keyspace is not machine.keyspace:
                record.violate(f"{host.name} reads from a damaged or replaced state")

        node.read(self._calls.expect(host, "a read", done))

    def watch(self, host: Host, node: Node) -> None:
        """Watch the whole history, once for each process."""
        if node in self._watched or not node.is_ready():
            return
        seen = self._watched[node] = []
        node.hub.watch_local(
            Watch(b"k", b"l", start_revision=1),
            lambda revision, events: seen.extend(events),
            lambda revision: self._record.violate(f"{host.name} has lost its history"),
        )
        node.catch_up()

    def has_watched_all(self, node: Node) -> bool:
        """Return whether a member's watch, if it has one, has delivered exactly the history."""
        revisions = self._record.revisions
        history = [event.kv for each in revisions for space, event in each.events if space == USER]
        return node not in self._watched or [each.kv for each in self._watched[node]] == history
