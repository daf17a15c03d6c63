"""Switches a replica to the state machine of a snapshot. Pure.

The order, as the caller keeps it:

1. The consensus core is given the snapshot; if it takes it, `stop_applying` at once.
2. The snapshot is noted in the log, durably, and put in the place of the state database.
3. `take_over`, and only then `Order.persisted` for the append that carried the snapshot.

Between 1 and 3 the replica answers from the old state, which is a state the group has had.

A state that has turned out to be wrong is replaced without the consensus core: the log beneath it
is sound, other members count on what it holds, and it stays. From `freeze` on nothing is applied;
`rebuild` goes over to the state of another member, and entries that it contains are passed over.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.replica.effects import envelope_of, superseded
from coordinator_sdk.errors import OutcomeUnknown

if TYPE_CHECKING:
    from coordinator.replica.effects import Proposal
    from coordinator.replica.machine import Machine
    from coordinator.replica.replica import Replica
    from coordinator.replica.requests import Outcome
    from coordinator_sdk.errors import CoordinatorError


REBUILD: Final = b"rebuild"
"""Context of a MSG_SNAP that brings a state which was asked for: nothing for the core."""


def stop_applying(replica: Replica) -> None:
    """Drop what is committed but not applied: the snapshot contains it.

    To be called in the same step in which the core took the snapshot. It has the configuration of
    the snapshot by then, so a change of the configuration from before must not reach it any more;
    and it commits nothing further before the snapshot is in place.
    """
    # A large entry half way through is given up: the old state is not read past its revision.
    replica.drop_slices()
    receipts = [replica._receipt] if replica._entries else []
    receipts += [receipt for _, receipt in replica._committed]
    replica._committed.clear()
    replica._entries = []
    for receipt in receipts:
        replica.order.applied(receipt)


def take_over(replica: Replica, machine: Machine) -> None:
    """Go over to a machine that stands at the snapshot which the core has taken.

    Proposals that wait for an entry which the snapshot contains are answered by the machine's
    request table, or with `OutcomeUnknown` if they have no request id; reads that waited for it
    are answered. The caller tells whoever watches.

    Args:
        replica: The replica; it does not lead.
        machine: Takes the place of the replica's, at a later index.
    """
    assert machine.index > replica.machine.index, (machine.index, replica.machine.index)
    assert not replica.has_committed, "nothing is applied once a snapshot was taken"
    _go_over(replica, machine)


def freeze(replica: Replica, refusal: CoordinatorError) -> None:
    """Apply nothing any more; a large entry half way through is given up.

    Args:
        replica: The replica.
        refusal: What those are told who wait to read.
    """
    replica.is_frozen = True
    replica.drop_slices()
    waiting = [read.done for read in (*replica._asked_reads, *replica._reads)]
    waiting += [done for _, done, _ in replica._awaiting_apply]
    replica._asked_reads, replica._reads = [], []
    replica._awaiting_apply.clear()
    for done in waiting:
        done(refusal)


def rebuild(replica: Replica, machine: Machine) -> None:
    """Go over from a wrong state to that of another member; the log stays as it is.

    Args:
        replica: The replica, frozen; it does not lead.
        machine: Takes the place of the replica's, at the same index or a later one that is
            committed here too.
    """
    index = machine.index
    assert replica.is_frozen, "nothing may be applied meanwhile"
    assert replica.machine.index <= index <= replica.standing.committed, index
    if replica._entries:
        replica._position = max(0, index + 1 - replica._entries[0].index)
    _go_over(replica, machine)


def _go_over(replica: Replica, machine: Machine) -> None:
    replica.is_frozen = False
    machine.on_fault = replica.machine.on_fault
    replica.machine = machine
    replica.order.continue_from(machine)
    replica.clock.leave_office()
    replica.clock = replica.clock.anew(machine)
    replica.clock.set_time(replica.now_ms)
    for proposal in replica.order.claim_until(machine.index):
        if proposal.done is not None:
            replica.answer(proposal.done, _outcome(machine, proposal))
    replica._answer_reads(machine.index)


def _outcome(machine: Machine, proposal: Proposal) -> Outcome:
    """Tell what became of a proposal whose entry, or another in its place, was not seen here."""
    if not proposal.client:
        return machine.refusal(
            OutcomeUnknown(
                "this member fell behind and caught up by a snapshot: the change may have been "
                "applied; only a request id would tell"
            )
        )
    outcome = machine.earlier_outcome(envelope_of(proposal, machine.clock_ms))
    if outcome is not None:
        return outcome
    # The table keeps every outcome that its client may still ask for: there was none.
    return machine.refusal(superseded())
