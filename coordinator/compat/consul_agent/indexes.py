"""Consul's indexes, which the agent derives from the cluster's revisions.

A revision has 16 digits, but Lua prints only 14, so clients in nginx could not send it back.
"""

from typing import Final

INDEX_MAX: Final = 10**14 - 1
_PERIOD: Final = 9 * 10**13
"""Leaves room below `INDEX_MAX` for indexes that count on from the highest one."""


def index_at(revision: int) -> int:
    """Return the index of a revision; it can fall when a restore or failover skips revisions."""
    return revision and (revision - 1) % _PERIOD + 1
