"""The interface through which the checker drives a core. Messages cross it as encoded bytes."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import NamedTuple, Protocol

from tests.raft.checker.model import Disk, Record, State

TICK_MS = 100


class Limits(NamedTuple):
    """The settings that a run varies. The defaults are the product's."""

    election_ticks: int = 10
    message_bytes: int = 1 << 20
    inflight_messages: int = 256
    uncommitted_bytes: int = 64 << 20


class Write(NamedTuple):
    """One write to the log.

    Attributes:
        hard_state: The term, vote and commit index, if the write carries them.
        snapshot: The index and term of a snapshot that replaces the log, before the records.
        needs_disk: If false, the engine stores nothing, and only keeps the write's place in line.
    """

    records: tuple[Record, ...]
    hard_state: tuple[int, int, int] | None
    snapshot: tuple[int, int] | None
    needs_disk: bool


class Output(NamedTuple):
    """The work of one turn.

    Attributes:
        batches: Committed entries to apply.
        reads: The identifier and read index of each answered read.
    """

    messages: list[bytes]
    writes: list[Write]
    batches: list[tuple[Record, ...]]
    reads: list[tuple[bytes, int]]


class Status(NamedTuple):
    term: int
    leader: int
    is_leader: bool
    commit: int
    voters: tuple[int, ...]


class Core(Protocol):
    """A core, with the part of its engine that decides when it is called.

    A request that the core refuses, such as a proposal at a follower, does nothing.
    """

    def status(self) -> Status: ...

    def turn(self) -> Output:
        """Return the work that the calls since the last turn have caused."""

    def receive(self, data: bytes) -> None: ...

    def offer_snapshot(self, data: bytes) -> bool:
        """Receive a MSG_SNAP. If the core takes it, the batches handed out so far are dropped."""

    def snapshot_sent(self, member: int, is_delivered: bool) -> None: ...

    def unreachable(self, member: int) -> None: ...

    def tick(self) -> None:
        """Let `TICK_MS` pass."""

    def campaign(self) -> None: ...

    def suspect_leader(self) -> None:
        """Report evidence, which may be false, that the leader's process has ended."""

    def bar(self, is_barred: bool) -> None:
        """Forbid or allow campaigns."""

    def resign(self) -> None: ...

    def transfer(self, successor: int) -> None: ...

    def propose(self, payloads: tuple[bytes, ...]) -> None: ...

    def propose_change(self, data: bytes) -> None: ...

    def read(self, identifier: bytes) -> None: ...

    def written(self) -> None:
        """Report that the oldest unfinished write has finished."""

    def applied(self, record: Record, state: State, is_refused: bool) -> None:
        """Report one applied entry, and the state after it."""

    def batch_applied(self) -> None:
        """Report that the oldest unfinished batch is applied."""

    def trim(self, index: int) -> None:
        """Drop the entries up to an applied index."""


Start = Callable[[int, Disk, Limits, random.Random], Core]
"""Starts the core of a member from its disk."""
