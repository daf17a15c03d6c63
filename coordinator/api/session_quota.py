"""Limit the leases and session records that each user may have in the replicated state.

They are counted in the applied state, so requests in flight may exceed a limit slightly. Both
functions are hooks for `Change.admit`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.api.admission.quotas import is_privileged
from coordinator.api.retries import was_decided
from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from coordinator.api.connection import Connection


def admit_lease(connection: Connection, id: int, request: Any) -> None:
    """Check that a caller may have one more lease or session; a retry always passes.

    Raises:
        Exhausted: The limit of the user, or that of all users, is reached.
    """
    if was_decided(connection, id):
        return
    node, caller, limits = connection.node, connection.caller, connection.limits
    leases = node.keyspace.leases
    is_over = bool(caller.actor) and leases.owned_by(caller.actor).leases >= limits.leases_per_user
    if not is_over and len(leases) < limits.leases:
        return
    if not is_privileged(node, caller):
        if is_over:
            raise Exhausted(
                f"leases: user {caller.actor!r} may have at most {limits.leases_per_user} leases "
                "and sessions; raise the limit with --max-leases-per-user",
                limit="leases_per_user",
            )
    elif len(leases) < limits.leases + limits.leases_reserve:
        return
    raise Exhausted(
        f"leases: the cluster has reached its limit of {limits.leases} leases and sessions; "
        "raise it with --max-leases",
        limit="leases",
    )


def admit_record(connection: Connection, id: int, request: Any) -> None:
    """Check that a user's sessions may have one more record; a retry always passes.

    A record is a lock or leadership held or waited for, or a registered instance.

    An instance with a probe uses two records, and a request that waits in a queue uses two or
    three.

    Raises:
        Exhausted: The user's limit is reached.
    """
    node, caller, most = connection.node, connection.caller, connection.limits.records_per_user
    if (
        caller.actor
        and node.keyspace.leases.owned_by(caller.actor).records >= most
        and not is_privileged(node, caller)
        and not was_decided(connection, id)
    ):
        raise Exhausted(
            f"records: the sessions of user {caller.actor!r} may have at most {most} grants, "
            "waiters and instances; raise the limit with --max-session-records-per-user",
            limit="session_records_per_user",
        )
