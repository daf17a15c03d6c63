"""Apply the rules of `coordinator.state.permissions.core_rules` before a request is served.

Reads and streams are authorized here, against the state that they read. Commands are authorized by
the state machine when they are applied; before the log, only anonymous ones are refused.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

from coordinator.state.permissions import authorize as access
from coordinator.state.permissions.rules import Requester
from coordinator_sdk.errors import PermissionDenied, Unauthenticated
from coordinator_sdk.protocol.auth import INVALID_TOKEN, AuthStatus

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node
    from coordinator.state.permissions.rules import Rule

ResultT = TypeVar("ResultT")


def authorize(
    node: Node, caller: Caller, request: Any, rule: Rule | None = None
) -> Requester | None:
    """Check that a caller may make a request, against the state that this member has applied.

    ``rule`` is for a request that is not an operation.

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
    clock_ms = machine.clock_at(node.replica.wall_ms)
    return access.authorize(machine, caller, request, clock_ms, rule=rule)


def check_credential(node: Node, caller: Caller) -> None:
    """Check that a caller's credential, if it has one, is still valid; it needs no permission.

    Raises:
        Unauthenticated: A new password, a logout, a revocation or the deletion of its user has
            ended the credential.
    """
    if not caller.actor:
        return
    try:
        authorize(node, caller, AuthStatus())
    except PermissionDenied:
        # The user has no record. A certificate or another issuer still proves its name.
        if caller.is_login:
            raise Unauthenticated(INVALID_TOKEN) from None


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
