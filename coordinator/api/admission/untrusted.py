"""Decide whom a member does not trust, and how much of such a caller's request it decodes.

While authentication is on, a caller is untrusted if it has no valid credential, has no permission
at all, or is a visitor. Every front end asks `size_refusal` before it decodes such a caller's
request, and charges the time and memory that the caller uses to its `untrusted_account`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.api.login.authorization import authorize
from coordinator.api.login.credentials.jwt import TOKEN_BYTES_MAX
from coordinator.api.login.visitors import is_visitor
from coordinator.api.reading import fresh
from coordinator.state.permissions.rights import rights_of
from coordinator_sdk.errors import (
    CoordinatorError,
    PermissionDenied,
    RequestTooLarge,
    Unauthenticated,
)
from coordinator_sdk.protocol.auth import INVALID_TOKEN, PERMISSION_DENIED, AuthStatus

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node

ANY_REQUEST_BYTES: Final = 4096
"""Any request up to this size is decoded, so that its refusal can name the missing permission."""
LOGIN_BYTES: Final = 32_768
"""Enough for the longest token."""
VISITOR_READ_BYTES: Final = 524_288
VISITOR_POSITIONS: Final = 8192

_LOGINS: Final = frozenset(("auth.login", "auth.reauthenticate"))
_VISITOR_READS: Final = frozenset(
    ("topics.subscribe", "topics.listen", "topics.read", "topics.last")
)
"""The operations of visitors that can be large, because they have positions or a filter."""
_REQUEST_SECONDS: Final = 0.0005
_BYTE_SECONDS: Final = 0.0000005
"""Estimates of the time for an HTTP request, and for each byte that is decoded."""


def untrusted_account(node: Node, caller: Caller) -> str:
    """Return the account that pays for an untrusted caller; empty if the caller is trusted.

    Without a user, each connection has an account, because its address may be that of a proxy.
    """
    auth = node.machine.auth
    if not auth.enabled:
        return ""
    if not caller.actor:
        return f"connection {caller.origin}"
    try:
        rights = rights_of(auth, caller.actor, auth.revision, caller.scope, 0)
        if rights and not rights.is_visitor:
            return ""
    except (PermissionDenied, Unauthenticated):
        pass
    return f"user {caller.actor}"


def is_kept_from_log(node: Node, caller: Caller) -> bool:
    """Return whether no change of a caller could be allowed, by the state applied here.

    A stored user without permissions can still change its password and release what it holds.
    """
    if not untrusted_account(node, caller):
        return False
    return caller.actor not in node.machine.auth.users or is_visitor(node, caller)


def size_refusal(
    node: Node, caller: Caller, kind: type[Any] | None, size: int
) -> CoordinatorError | None:
    """Return the error for a request that is too large to decode for its caller; else None.

    Unless the size is the only fault, the error has the class that a small request would get, so
    that a client whose token has expired logs in again and retries.

    Args:
        node: The member.
        caller: The sender.
        kind: The type of the request; None if it is none of our operations.
        size: Its size as it was sent, but after decompression.
    """
    if size <= ANY_REQUEST_BYTES or not untrusted_account(node, caller):
        return None
    operation = "" if kind is None else kind.__struct_config__.tag
    if operation == "auth.reauthenticate" and size > LOGIN_BYTES:
        return Unauthenticated(INVALID_TOKEN, reason=f"longer than {TOKEN_BYTES_MAX} bytes")
    if operation in _LOGINS:
        return too_large("a login", LOGIN_BYTES, "bytes") if size > LOGIN_BYTES else None
    try:
        authorize(node, caller, AuthStatus())
    except CoordinatorError as error:
        return error.with_traceback(None)
    if operation in _VISITOR_READS and is_visitor(node, caller):
        is_over = size > VISITOR_READ_BYTES
        return too_large("a visitor's request", VISITOR_READ_BYTES, "bytes") if is_over else None
    return PermissionDenied(
        f"{PERMISSION_DENIED}: no permission of this user allows such a request with more than "
        f"{ANY_REQUEST_BYTES} bytes",
        missing=[],
        limit=ANY_REQUEST_BYTES,
    )


def too_large(what: str, most: int, unit: str) -> RequestTooLarge:
    """Return the error for a request that exceeds a limit for untrusted callers."""
    message = f"request: {what} can have at most {most} {unit}"
    return RequestTooLarge(message, field="request", limit=most)


async def admit_size(node: Node, caller: Caller, kind: type[Any] | None, size: int) -> None:
    """Raise the `size_refusal`, unless a permission that this member had yet to apply lifts it."""
    if caller.actor and size_refusal(node, caller, kind, size) is not None:
        await fresh(node)
    if (error := size_refusal(node, caller, kind, size)) is not None:
        try:
            raise error
        finally:
            del error  # Its traceback would form a cycle that keeps the request.


async def wait_for_turn(node: Node, caller: Caller, size: int = 0) -> None:
    """Make an untrusted caller wait for its turn before ``size`` bytes of HTTP are decoded."""
    if account := untrusted_account(node, caller):
        await node.untrusted_turns.wait(account, _REQUEST_SECONDS + size * _BYTE_SECONDS)
