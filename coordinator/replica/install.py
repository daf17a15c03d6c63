"""Switches a replica to the state machine of a snapshot. Pure.

The caller keeps this order:

1. Offer the snapshot to the consensus core. If it accepts, call `stop_applying` at once.
2. Record the snapshot durably in the log, and replace the state database with it.
3. Call `take_over`, and only then `Order.persisted` for the append that carried the snapshot.

Between 1 and 3 the replica answers from the old state, which is a valid past state.

A state that differs from the majority's is replaced without the consensus core. The log stays,
because it is intact and other members rely on it. `freeze` stops applying; `rebuild` switches to
another member's state, and skips the entries that this state contains.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.replica.effects import envelope_of, superseded
from coordinator_sdk.errors import OutcomeUnknown

if TYPE_CHECKING:
    from coordinator.replica.effects import Proposal
    from coordinator.replica.replica import Replica
    from coordinator.state.machine.machine import Machine
    from coordinator.state.machine.requests import Outcome
    from coordinator_sdk.errors import CoordinatorError


REBUILD: Final = b"rebuild"
"""Context of a MSG_SNAP that carries a state requested for a rebuild; the core must not see it."""


def stop_applying(replica: Replica) -> None:
    """Drop what is committed but not applied: the snapshot contains it.

    Call this in the same step in which the core accepted the snapshot. The core then has the
    snapshot's configuration, so no older configuration change may reach it; and it commits nothing
    more until the snapshot is installed.
    """
    # A half-applied large entry is abandoned: reads of the old state do not see it.
    replica.drop_slices()
    receipts = [replica._receipt] if replica._entries else []
    receipts += [receipt for _, receipt in replica._committed]
    replica._committed.clear()
    replica._entries = []
    for receipt in receipts:
        replica.order.applied(receipt)


def take_over(replica: Replica, machine: Machine) -> None:
    """Switch to the machine built from the snapshot that the core has accepted.

    Proposals whose entries the snapshot contains are answered from the machine's request table, or
    with `OutcomeUnknown` if they have no request id. Reads that waited for those entries are
    answered too. Notifying watchers is left to the caller.

    Args:
        replica: The replica; it does not lead.
        machine: Replaces the replica's machine; it is at a later index.
    """
    assert machine.index > replica.machine.index, (machine.index, replica.machine.index)
    assert not replica.has_committed, "nothing is applied once a snapshot was taken"
    _switch_to(replica, machine)


def freeze(replica: Replica, refusal: CoordinatorError) -> None:
    """Stop applying, and abandon a half-applied large entry.

    Args:
        replica: The replica.
        refusal: The error for the reads that are waiting.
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
    """Replace a diverged state with that of another member; the log stays as it is.

    Args:
        replica: The replica, frozen; it does not lead.
        machine: Replaces the replica's machine. It is at the same index, or at a later one that is
            committed here too.
    """
    index = machine.index
    assert replica.is_frozen, "nothing may be applied meanwhile"
    assert replica.machine.index <= index <= replica.standing.committed, index
    if replica._entries:
        replica._position = max(0, index + 1 - replica._entries[0].index)
    _switch_to(replica, machine)


def _switch_to(replica: Replica, machine: Machine) -> None:
    replica.is_frozen = False
    machine.on_fault = replica.machine.on_fault
    replica.machine = machine
    replica.order.continue_from(machine)
    replica.clock.stop_leading()
    replica.clock = replica.clock.for_machine(machine)
    replica.clock.set_time(replica.now_ms)
    for proposal in replica.order.claim_until(machine.index):
        if proposal.done is not None:
            replica.answer(proposal.done, _outcome(machine, proposal))
    replica._answer_reads(machine.index)


def _outcome(machine: Machine, proposal: Proposal) -> Outcome:
    """Return the outcome of a proposal whose index was skipped by a snapshot."""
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
    # The table keeps every outcome that a client may still ask for, so it was not applied.
    return machine.refusal(superseded())
