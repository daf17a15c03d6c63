"""Answer changes that a client sends again after its connection broke.

When such a change is refused before it reaches the log, the first attempt may still have been
applied. The client then gets an error that says that the outcome is unknown.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.replica.effects import refused_retry
from coordinator_sdk.errors import NotApplied

if TYPE_CHECKING:
    from coordinator.api.connection import Connection
    from coordinator_sdk.errors import CoordinatorError


def was_decided(connection: Connection, id: int) -> bool:
    """Return whether this member knows a change's outcome and may return it to the caller."""
    machine, caller = connection.node.machine, connection.caller
    if not caller.actor and machine.auth.enabled:
        return False
    return machine.requests.has(caller.client, id)


def retry_error(connection: Connection, id: int, error: CoordinatorError) -> CoordinatorError:
    """Return the error for request ``id``, which ``error`` refused before it reached the log."""
    if id < connection.first_id and isinstance(error, NotApplied):
        return refused_retry(error)
    return error
