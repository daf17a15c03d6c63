"""The fast path of a leader without other members: it commits whatever it has stored.

The general path takes the same entries through a `Ready` for storage, the leader's response to
itself, a commit, and a second `Ready`. With no other member and nothing in flight, the result is
known in advance. Any other case falls back to the general path, even halfway through.
"""

from collections.abc import Sequence

from coordinator.raft.core import LEADER, MSG_APP_RESP, Raft
from coordinator.raft.messages import LOCAL_APPEND
from coordinator.wire.raft import Entry, EntryType, Message, MessageType

NORMAL = EntryType.NORMAL


def append(raft: Raft, payloads: Sequence[bytes]) -> list[Entry]:
    """Append commands and hand them out for storage.

    Returns:
        The entries; empty if they must be appended by the general path.
    """
    log = raft.log
    last, term = log.last_index, raft.term
    if (
        not raft.is_alone
        or raft.state is not LEADER
        # Everything is durable, committed and applied, and the last of it belongs to this term.
        or log.applied != last
        or log.last_term != term
    ):
        return []
    unstable = log.unstable
    entries = [Entry(term, index, NORMAL, data) for index, data in enumerate(payloads, last + 1)]
    unstable.entries = entries.copy()
    log.last_index = last = last + len(entries)
    unstable.offset_in_progress = last + 1
    return entries


def commit(raft: Raft, entries: list[Entry]) -> bool:
    """Commit entries of `append` that are durable, and hand them out to be applied.

    Returns:
        Whether they were committed. If not, the leader has noted that they are durable, and
        continues on the general path.
    """
    log = raft.log
    unstable = log.unstable
    last = entries[-1]
    index = last.index
    if log.last_index == index and raft.state is LEADER and raft.term == last.term:
        # Nothing has been appended since, so nobody can have joined either.
        unstable.entries = []
        unstable.offset = index + 1
        own = raft.tracker.progress[raft.id]
        own.match, own.next = index, index + 1
        log.committed = log.applying = index
        return True
    raft.step(Message(MSG_APP_RESP, raft.id, raft.id, last.term, index=index))
    raft.step(
        Message(
            MessageType.MSG_STORAGE_APPEND_RESP,
            raft.id,
            LOCAL_APPEND,
            last.term,
            log_term=last.term,
            index=index,
        )
    )
    return False
