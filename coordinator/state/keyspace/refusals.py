"""The errors of the keyspace, with the texts that etcd's clients match byte for byte.

Pure. Each function builds one error; ``field`` names the field of the request that is wrong.
"""

from __future__ import annotations

from coordinator.wire import etcd_texts as texts
from coordinator_sdk.errors import (
    Compacted,
    FutureRevision,
    Internal,
    InvalidRequest,
    LeaseNotFound,
)


def key_not_found(field: str = "key") -> InvalidRequest:
    """An operation needs the key to exist."""
    return InvalidRequest(texts.KEY_NOT_FOUND, field=field)


def future_revision(revision: int, current: int) -> FutureRevision:
    """A revision is above the current one."""
    return FutureRevision(
        texts.FUTURE_REVISION, field="revision", revision=revision, current_revision=current
    )


def damaged_history(revision: int) -> Compacted:
    """A stream has to pass a damaged version, whose key its reader may not be allowed to know."""
    return Compacted(
        f"this member's history is damaged at or before revision {revision}: use another member, "
        "or resume after that revision; the member's log names the key",
        compact_revision=revision + 1,
    )


def lost_in_failover(gap_end: int) -> Compacted:
    """A stream resumes after a revision that was skipped in a failover, or by a new cluster."""
    return Compacted(
        "the revision to resume after was lost in a failover, or belongs to an earlier cluster",
        compact_revision=gap_end,
    )


def compacted(compact_revision: int) -> Compacted:
    """A revision is below the compact revision."""
    return Compacted(texts.COMPACTED, compact_revision=compact_revision)


def lease_not_found(lease: int) -> LeaseNotFound:
    """No such lease."""
    return LeaseNotFound(texts.LEASE_NOT_FOUND, field="lease", lease=f"{lease:016x}")


def damaged(message: str) -> Internal:
    """Rows that contradict each other: the state database cannot be trusted."""
    return Internal(message)
