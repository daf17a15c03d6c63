"""What a leader does (Raft thesis §3.5, §3.6, §3.10, §6.2)."""

from collections.abc import Callable

from coordinator.raft.core import Handler, Raft
from coordinator.raft.errors import InvariantBroken, ProposalDropped
from coordinator.raft.messages import NO_ONE, all_normal
from coordinator.raft.progress import PROBE, REPLICATE, SNAPSHOT, FollowerProgress
from coordinator.raft.reads import confirm_reads, release_pending_reads
from coordinator.raft.replication import (
    broadcast_append,
    broadcast_heartbeat,
    maybe_send_append,
    send_append,
    send_timeout_now,
)
from coordinator.wire.raft import Entry, EntryType, Message, decode_conf_change

ProgressHandler = Callable[[Raft, Message, FollowerProgress], None]


def with_progress(handler: ProgressHandler) -> Handler:
    """Return a handler that looks up the sender's progress, and ignores non-members."""

    def handle(raft: Raft, message: Message) -> None:
        progress = raft.tracker.progress.get(message.from_)
        if progress is None:
            raft.logger.debug("%x no progress available for %x", raft.id, message.from_)
            return
        handler(raft, message, progress)

    return handle


def on_beat(raft: Raft, _message: Message) -> None:
    """Send heartbeats."""
    broadcast_heartbeat(raft)


def on_check_quorum(raft: Raft, _message: Message) -> None:
    """Step down if no quorum has been heard from since the last check."""
    if not raft.tracker.quorum_active():
        raft.logger.warning("%x stepped down: quorum is not active", raft.id)
        raft.become_follower(raft.term, NO_ONE)
    for member, progress in raft.tracker.progress.items():
        if member != raft.id:
            progress.recent_active = False


def on_proposal(raft: Raft, message: Message) -> None:
    """Append entries and send them out."""
    entries = message.entries
    if not entries:
        raise InvariantBroken(f"member {raft.id:x} received an empty proposal")
    if raft.id not in raft.tracker.progress:
        # This member has been removed, and only leads on until the removal is known.
        raise ProposalDropped
    if raft.lead_transferee != NO_ONE:
        raft.logger.debug("%x transfer in progress; dropping proposal", raft.id)
        raise ProposalDropped
    if not all_normal(entries):
        entries = [
            _admit_conf_change(raft, entry, raft.log.last_index + 1 + offset)
            for offset, entry in enumerate(entries)
        ]
    if not raft.append_entries(entries):
        raise ProposalDropped
    broadcast_append(raft)


def _admit_conf_change(raft: Raft, entry: Entry, index: int) -> Entry:
    """Return the entry, or an empty one in its place if it is a change that does not fit.

    Best effort: what counts is the configuration at the time the change is applied, which may
    differ from the one in force now. But at most one change is under way at any time.
    """
    change = decode_conf_change(entry)
    if change is None:
        return entry
    wants_leave = not change.as_v2().changes
    is_joint = raft.tracker.config.is_joint
    refusal = ""
    if raft.pending_conf_index > raft.log.applied:
        refusal = f"possible unapplied conf change at index {raft.pending_conf_index}"
    elif is_joint and not wants_leave:
        refusal = "must transition out of joint config first"
    elif not is_joint and wants_leave:
        refusal = "not in joint state; refusing empty conf change"
    if refusal and not raft.config.disable_conf_change_validation:
        raft.logger.info("%x ignoring conf change %s: %s", raft.id, change, refusal)
        return Entry(type=EntryType.NORMAL)
    raft.pending_conf_index = index
    return entry


def on_append_response(raft: Raft, message: Message) -> None:
    """Update the progress of a follower, or of the leader itself; commit and send what follows."""
    progress = raft.tracker.progress.get(message.from_)
    if progress is None:
        raft.logger.debug("%x no progress available for %x", raft.id, message.from_)
        return
    progress.recent_active = True
    if message.reject:
        _step_back(raft, message, progress)
        return
    index = message.index
    # A response without progress may still end a probe: after a follower was reported unreachable,
    # there may be nothing to send but an empty message.
    if not (progress.maybe_update(index) or (progress.match == index and progress.state == PROBE)):
        return
    state = progress.state
    if state == PROBE:
        progress.become_replicate()
    elif state == SNAPSHOT and progress.match + 1 >= raft.log.first_index():
        # The log goes on from here, whichever snapshot got the follower this far.
        raft.logger.debug("%x recovered from needing snapshot: %x", raft.id, message.from_)
        progress.become_probe()
        progress.become_replicate()
    elif state == REPLICATE:
        progress.inflights.free_to(index)

    sender = message.from_
    # An index that is committed already cannot help to commit a higher one.
    if index > raft.log.committed and raft.maybe_commit():
        release_pending_reads(raft)
        broadcast_append(raft)
    elif sender != raft.id and progress.can_bump_commit(raft.log.committed):
        # The next heartbeat would tell it as well, only later.
        send_append(raft, sender)
    if sender != raft.id:
        # There may be room for several messages now.
        while progress.next <= raft.log.last_index:
            if not maybe_send_append(raft, sender, progress, if_empty=False):
                break
    if sender == raft.lead_transferee and progress.match == raft.log.last_index:
        raft.logger.info("%x sent MSG_TIMEOUT_NOW to %x", raft.id, sender)
        send_timeout_now(raft, sender)


def _step_back(raft: Raft, message: Message, progress: FollowerProgress) -> None:
    """Try again further back, after a follower did not have the entry before those it was sent.

    The hint is the follower's guess where the logs agree, with the term of its entry there. Entries
    of ours with a higher term cannot agree with it, as terms never fall along a log. With both
    sides skipping whole terms, finding the place takes at most one round per term, however long the
    logs that have to go.
    """
    hint = message.reject_hint
    if message.log_term > 0:
        hint, _ = raft.log.find_conflict_by_term(hint, message.log_term)
    if progress.maybe_decrease(message.index, hint):
        raft.logger.debug("%x decreased progress of %x to [%s]", raft.id, message.from_, progress)
        if progress.state == REPLICATE:
            progress.become_probe()
        maybe_send_append(raft, message.from_, progress, if_empty=True)


def on_heartbeat_response(raft: Raft, message: Message, progress: FollowerProgress) -> None:
    """Mark a follower as active, resume sending to it, and count it for the pending reads."""
    progress.recent_active = True
    awaits_probe = progress.state == PROBE and progress.flow_paused
    progress.flow_paused = False
    if awaits_probe and not raft.config.repeats_probe_entries:
        maybe_send_append(raft, message.from_, progress, if_empty=True, with_entries=False)
        progress.flow_paused = True
    elif progress.match < raft.log.last_index or progress.state == PROBE:
        # Also with a full window: the message will be empty, and its answer shows what was lost.
        # And also when it has everything but is being probed: the answer ends the probing.
        maybe_send_append(raft, message.from_, progress, if_empty=True)
    if message.context:
        confirm_reads(raft, message)


def on_snapshot_status(_raft: Raft, message: Message, progress: FollowerProgress) -> None:
    """Resume probing after a snapshot was delivered, or failed."""
    if progress.state != SNAPSHOT:
        return
    if message.reject:
        # Clear it first, or probing would begin after a snapshot that never arrived.
        progress.pending_snapshot = 0
    progress.become_probe()
    # Send nothing until the follower has answered the snapshot or, if that failed, a heartbeat.
    progress.flow_paused = True


def on_unreachable(raft: Raft, message: Message, progress: FollowerProgress) -> None:
    """Probe a follower again: some of what was streamed to it is most likely lost."""
    if progress.state == REPLICATE:
        progress.become_probe()
    raft.logger.debug("%x failed to reach %x [%s]", raft.id, message.from_, progress)


def on_transfer_leader(raft: Raft, message: Message, progress: FollowerProgress) -> None:
    """Begin to hand leadership over: the successor catches up, then stands for election.

    Proposals are dropped meanwhile. The attempt ends after an election timeout.
    """
    successor = message.from_
    if progress.is_learner:
        raft.logger.debug("%x is a learner; not transferring leadership", successor)
        return
    if raft.lead_transferee != NO_ONE:
        if raft.lead_transferee == successor:
            return
        raft.lead_transferee = NO_ONE
    if successor == raft.id:
        return
    raft.logger.info("%x starts to transfer leadership to %x", raft.id, successor)
    raft.election_elapsed = 0
    raft.lead_transferee = successor
    if progress.match == raft.log.last_index:
        send_timeout_now(raft, successor)
    else:
        maybe_send_append(raft, successor, progress, if_empty=True)
