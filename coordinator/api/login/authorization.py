"""Apply the rules of `coordinator.state.permissions.core_rules` before a request is served.

Reads and streams are authorized here, against the state that they read. Commands are authorized by
the state machine when they are applied; before the log, only anonymous ones are refused.
"""

from __future__ import annotations

import time
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

from coordinator.state.permissions import authorize as access
from coordinator.state.permissions.core_rules import BACKUP
from coordinator.state.permissions.refusals import refusal_of
from coordinator.state.permissions.rules import Requester
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.auth import AuthStatus

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node

ResultT = TypeVar("ResultT")


def authorize(node: Node, caller: Caller, request: Any) -> Requester | None:
    """Check that a caller may make a request, against the state that this member has applied.

    Returns:
        The caller's permissions, for `redact`; None if the request is open to everybody, or
        authentication is off.

    Raises:
        Unauthenticated: The caller has to log in.
        PermissionDenied: The caller has no permission.
    """
    machine = node.machine
    if not machine.auth.enabled:
        return None
    clock_ms = max(machine.clock_ms, time.time_ns() // 1_000_000)
    return access.authorize(machine, caller, request, clock_ms)


def check_credential(node: Node, caller: Caller) -> None:
    """Check that a caller's credential, if it has one, is still valid; it needs no permission.

    Raises:
        Unauthenticated: A new password, a logout or a revocation has ended the credential.
    """
    if caller.actor:
        with suppress(PermissionDenied):  # The user has neither a record nor a role rule.
            authorize(node, caller, AuthStatus())


def authorize_backup(node: Node, caller: Caller) -> None:
    """Check that a caller may download a backup.

    Raises:
        Unauthenticated: The caller has to log in.
        PermissionDenied: The caller has no permission.
    """
    # Any user may ask for `AuthStatus`, so this only finds the caller's rights.
    requester = authorize(node, caller, AuthStatus())
    assert BACKUP.allows is not None
    if requester is not None and not BACKUP.allows(requester, None):
        raise refusal_of(BACKUP, requester, None)


def redacted(node: Node, caller: Caller, request: Any, result: ResultT) -> ResultT:
    """Authorize a request, and remove from its result what the caller may not see.

    Raises:
        Unauthenticated: The caller has to log in.
        PermissionDenied: The caller has no permission for the request.
    """
    return redact(node, authorize(node, caller, request), request, result)


def redact(node: Node, requester: Requester | None, request: Any, result: ResultT) -> ResultT:
    """Remove from a result, in place, what the requester from `authorize` may not see."""
    if requester is not None and (hide := node.machine.rules[type(request)].hide) is not None:
        hide(requester, request, result)
    return result
