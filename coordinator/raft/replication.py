"""How a leader sends entries, snapshots and heartbeats (Raft thesis §3.5, §5, §10.2)."""

from coordinator.raft.core import Raft
from coordinator.raft.errors import (
    InvariantBroken,
    RaftStorageError,
    SnapshotTemporarilyUnavailable,
)
from coordinator.raft.messages import payloads_size
from coordinator.raft.progress import REPLICATE, SNAPSHOT, FollowerProgress
from coordinator.wire.raft import Entry, Message, MessageType

MSG_APP = MessageType.MSG_APP


def maybe_send_append(
    raft: Raft, to: int, progress: FollowerProgress, *, if_empty: bool, with_entries: bool = True
) -> bool:
    """Send the next entries to a follower, if its window has room. Returns whether a message left.

    Args:
        raft: The leader.
        to: The follower.
        progress: The follower's progress.
        if_empty: Whether to send a message without entries, which conveys the commit index.
        with_entries: False sends an empty message even if the follower lacks entries.
    """
    if progress.flow_paused or progress.state is SNAPSHOT:
        return False
    log = raft.log
    prev = progress.next - 1
    if prev == log.last_index and not if_empty:
        return False
    entries: list[Entry] = []
    try:
        prev_term = log.last_term if prev == log.last_index else log.term(prev)
        # While the window is full, only empty messages go out. If everything in it has been lost,
        # one of them gets through in the end, and its answer empties the window.
        if (
            with_entries
            and prev < log.last_index
            and (progress.state is not REPLICATE or not progress.inflights.full())
        ):
            entries = log.slice(prev + 1, log.last_index + 1, raft.max_msg_size)
    except RaftStorageError:
        return _maybe_send_snapshot(raft, to, progress)
    if not entries and not if_empty:
        return False
    raft.msgs.append(
        Message(
            MSG_APP,
            to,
            raft.id,
            raft.term,
            log_term=prev_term,
            index=prev,
            entries=entries,
            commit=log.committed,
        )
    )
    size = payloads_size(entries) if progress.inflights.bytes_max and entries else 0
    progress.sent_entries(len(entries), size)
    progress.sent_commit = log.committed
    return True


def _maybe_send_snapshot(raft: Raft, to: int, progress: FollowerProgress) -> bool:
    """Send the latest snapshot to a follower, if that was recently active."""
    if not progress.recent_active:
        raft.logger.debug("%x sends no snapshot to %x: not recently active", raft.id, to)
        return False
    try:
        snapshot = raft.log.snapshot()
    except SnapshotTemporarilyUnavailable:
        raft.logger.debug("%x has no snapshot for %x yet", raft.id, to)
        return False
    index = snapshot.metadata.index
    if index == 0:
        raise InvariantBroken("an empty snapshot cannot be sent")
    progress.become_snapshot(index)
    raft.logger.debug("%x sent snapshot at %d to %x [%s]", raft.id, index, to, progress)
    raft.send(Message(MessageType.MSG_SNAP, to, snapshot=snapshot))
    return True


def send_append(raft: Raft, to: int) -> None:
    """Send the next entries to a follower, or at least the commit index."""
    maybe_send_append(raft, to, raft.tracker.progress[to], if_empty=True)


def broadcast_append(raft: Raft) -> None:
    """Send the next entries, or at least the commit index, to everyone else."""
    own = raft.id
    for member, progress in raft.tracker.progress.items():
        if member != own:
            maybe_send_append(raft, member, progress, if_empty=True)


def broadcast_new_entries(raft: Raft) -> None:
    """Send the next entries to everyone else who lacks any."""
    own = raft.id
    for member, progress in raft.tracker.progress.items():
        if member != own:
            maybe_send_append(raft, member, progress, if_empty=False)


def broadcast_heartbeat(raft: Raft) -> None:
    """Send a heartbeat to everyone else; it also asks them to confirm the reads waiting."""
    context = raft.read_only.heartbeat_context()
    own = raft.id
    for member, progress in raft.tracker.progress.items():
        if member == own:
            continue
        # A follower must not commit what it may not have: its log is known up to `match` only.
        commit = min(progress.match, raft.log.committed)
        raft.send(Message(MessageType.MSG_HEARTBEAT, member, commit=commit, context=context))
        progress.sent_commit = commit


def send_timeout_now(raft: Raft, to: int) -> None:
    """Tell the chosen successor to stand for election at once (Raft thesis §3.10)."""
    raft.read_only.forfeit_lease()
    raft.send(Message(MessageType.MSG_TIMEOUT_NOW, to))
