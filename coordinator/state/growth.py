"""How far the state may grow, in terms of the cluster's quota. Pure.

* What creates lasting data is refused once the quota is used up.
* If messages take most of the quota, other writes may still use a small part of the reserve.
* What finishes accepted work, such as settling a message, may use a *reserve* above the quota.
  If the quota was lowered below the live records, the reserve lies above those.
* The outcome of a job is never refused. A job starts only if there is room for it instead.
* What ends with a session is not refused for the quota. Each user has a *share* for it instead.

`coordinator.state.machine.bounds` enforces the reserve and the shares for all commands.

A deletion or release is refused only if its ``reason`` would take more space than it frees. While
the reserve is used up, a schedule keeps one unfinished run and skips further runs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.wire import features
from coordinator.wire.etcd_texts import NO_SPACE
from coordinator_sdk.errors import NoSpace

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn

RESERVE_QUOTA_SHARE: Final = 2
"""The reserve is the quota divided by this."""
RESERVE_BYTES_MIN: Final = 2 << 20
"""More than the one request by which a write may exceed the quota."""
BESIDE_MESSAGES_RESERVE_SHARE: Final = 8
"""Other writes may exceed a quota that messages have filled by the reserve divided by this."""
SESSION_QUOTA_SHARE: Final = 4
"""The records of one user's sessions may use the quota divided by this."""
SESSION_BYTES_MIN: Final = 256 << 10


def reserve_bytes(quota_bytes: int) -> int:
    """Return the size of the reserve above a quota."""
    return max(quota_bytes // RESERVE_QUOTA_SHARE, RESERVE_BYTES_MIN)


def room_bytes(quota_bytes: int) -> int:
    """Return by how much other writes may exceed a quota that messages have filled."""
    return reserve_bytes(quota_bytes) // BESIDE_MESSAGES_RESERVE_SHARE


def has_room_beside_messages(
    quota_bytes: int, live_bytes: int, message_bytes: int, progress_bytes: int
) -> bool:
    """Return whether writes other than publishing may go on although the quota is used up."""
    # The progress of consumer groups counts as messages, up to the end of the reserve.
    reserve_end = quota_bytes + reserve_bytes(quota_bytes)
    message_bytes += min(progress_bytes, max(0, reserve_end - message_bytes))
    if 2 * message_bytes <= quota_bytes:
        return False
    # Messages alone exceed the quota after a large last one, or after the quota was lowered.
    excess_bytes = max(0, message_bytes - quota_bytes)
    return live_bytes - excess_bytes < quota_bytes + room_bytes(quota_bytes)


def session_bytes(quota_bytes: int, *, is_root: bool) -> int:
    """Return how many bytes the records of one user's sessions may have."""
    return max(quota_bytes if is_root else quota_bytes // SESSION_QUOTA_SHARE, SESSION_BYTES_MIN)


def is_reserve_used(txn: DomainTxn) -> bool:
    """Return whether live records have used up both the quota and the reserve."""
    end = txn.reserve_start_bytes + reserve_bytes(txn.quota_bytes)
    return txn.format >= features.GROWTH_BOUNDS and txn.live_bytes >= end


def has_room_to_reserve(txn: DomainTxn, reserved_bytes: int) -> bool:
    """Return whether the quota and the reserve have room beyond the bytes reserved so far."""
    end = txn.quota_bytes + reserve_bytes(txn.quota_bytes)
    return txn.format < features.GROWTH_BOUNDS or txn.live_bytes + reserved_bytes < end


def is_quota_used(txn: DomainTxn) -> bool:
    """Return whether new data is refused."""
    return txn.format >= features.GROWTH_BOUNDS and txn.refuses_growth


def require_space(txn: DomainTxn) -> None:
    """Refuse a command that is about to create lasting data, if the quota is used up.

    This is for commands that only sometimes do; others declare ``is_consuming``.

    Raises:
        NoSpace: The quota is used up.
    """
    if is_quota_used(txn):
        raise no_space()


def no_space() -> NoSpace:
    """Return the error for a quota that is used up."""
    return NoSpace(NO_SPACE, limit="quota")
