"""The inputs and outputs of a replica: proposals, reads and effects."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct

from coordinator.raft import Append
from coordinator.state.keyspace.records import Events
from coordinator.state.machine.requests import Outcome
from coordinator.wire.command import FORMAT, Envelope
from coordinator.wire.raft import Message
from coordinator_sdk.errors import (
    CoordinatorError,
    NoLeader,
    NotApplied,
    OutcomeUnknown,
    Unauthenticated,
    Unavailable,
)

VALID_MS: Final = 8000
"""How long after it was sent a command may still be forwarded and proposed.

A caller learns that an outcome is unknown only after the last try was sent, so an abandoned command
is proposed at most this much later. The gap to the promised ten seconds allows for clock error.
"""

Done = Callable[[Outcome], None]
ReadDone = Callable[[CoordinatorError | None], None]
PlacedCallback = Callable[[int, int, CoordinatorError | None], None]
OnEvents = Callable[[int, Events], Iterator[None] | None]


class Proposal(Struct, gc=False):
    """A command on its way into the log; `Envelope` describes the fields that both have."""

    body: Any
    done: Done | None
    client: int = 0
    sequence: int = 0
    floor: int = 0
    actor: str = ""
    origin: str = ""
    cause: str = ""
    trace: str = ""
    since_ms: int = 0
    placed: PlacedCallback | None = None
    """Callback of a proposal that another member forwarded. It gets (index, term, None) once the
    command is proposed; otherwise (0, 0, error), with None as the error if another leader may
    accept it."""
    auth_revision: int = 0
    scope: str = ""
    in_doubt: bool = False
    """Whether an earlier try may be in the log. It has a request id, so it can be tried again."""
    until_ms: int = 0
    """Deadline for forwarding and proposing it, on this member's clock; 0 for none."""


def envelope_of(proposal: Proposal, clock_ms: int) -> Envelope[Any]:
    """Return the envelope of a proposal, stamped with the time in Unix milliseconds."""
    return envelopes_of([proposal], clock_ms)[0]


def envelopes_of(proposals: list[Proposal], clock_ms: int) -> list[Envelope[Any]]:
    """Like `envelope_of`, for several proposals."""
    return [
        Envelope(
            FORMAT,
            proposal.client,
            proposal.sequence,
            proposal.floor,
            proposal.actor,
            proposal.origin,
            proposal.cause,
            proposal.trace,
            clock_ms,
            proposal.body,
            proposal.auth_revision,
            proposal.scope,
        )
        for proposal in proposals
    ]


class Read(Struct, gc=False):
    """A waiting read. Unless ``applied`` is set, it waits only for the leader's confirmation."""

    applied: bool
    since_ms: int
    done: ReadDone


class Effects(Struct):
    """What one turn asks its caller to do: write ``appends`` in order, send ``messages``."""

    appends: list[Append]
    messages: list[Message]


def superseded() -> Unavailable:
    """Return the error for a proposal whose entry was overwritten by another leader."""
    return Unavailable("leadership changed before the commit; try again")


_until_ms_of = attrgetter("until_ms")


def refuse_late(proposals: list[Proposal], now_ms: int, refuse: Callable[..., None]) -> None:
    """Refuse the proposals whose deadline has passed, and remove them from the list."""
    if min(map(_until_ms_of, proposals)) >= now_ms:
        return
    late = [proposal for proposal in proposals if 0 < proposal.until_ms < now_ms]
    if late:
        proposals[:] = [each for each in proposals if not 0 < each.until_ms < now_ms]
        for proposal in late:
            refuse(proposal, too_late(proposal), is_final=False)


def too_late(proposal: Proposal) -> CoordinatorError:
    """Return the error for a proposal whose deadline has passed; its sender may retry."""
    if proposal.in_doubt:
        return OutcomeUnknown(
            "the cluster did not confirm the change in time: it may have been applied",
            ask_again=proposal.client != 0,  # Without an id, a retry would be a second change.
        )
    return Unavailable("the change was in flight for too long and was not applied; try again")


def refused_retry(error: NotApplied) -> OutcomeUnknown:
    """Return the error for a retry refused before the log: its first try may have been applied."""
    return OutcomeUnknown(
        f"an earlier attempt may have been applied; this one was rejected: {error.message}",
        refused=error.code,
        ask_again=not isinstance(error, Unauthenticated),
    )


def dropped() -> Unavailable:
    """Return the error for a proposal that the consensus core dropped."""
    return Unavailable("the member cannot accept proposals at the moment; try again")


def no_leader() -> NoLeader:
    """Return the error for a request that needs a leader while there is none."""
    return NoLeader("the cluster has no leader at the moment")
