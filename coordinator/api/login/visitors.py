"""Keep visitors, whose only permissions are ``topic:read``, out of the log.

Visitors are an application's end users, so they are many and not trusted. Even a refused command
would cost a log entry and a place in the table of retries. A member therefore refuses their changes
itself, and does not register their clients.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NoReturn

from coordinator.api.login.authorization import authorize
from coordinator.state.permissions.rights import KeyIntervals, Rights, rights_of
from coordinator.state.permissions.user_topics import TOPIC_READ
from coordinator.wire import systemkey
from coordinator_sdk.errors import PermissionDenied, Unauthenticated
from coordinator_sdk.protocol.auth import PERMISSION_DENIED

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node


def is_visitor(node: Node, caller: Caller) -> bool:
    """Return whether a caller is a visitor, by the state that this member has applied."""
    auth = node.machine.auth
    if not auth.enabled:
        return False
    try:
        # The credential's age is ignored: a visitor remains one after its credential has expired.
        return rights_of(auth, caller.actor, auth.revision, caller.scope, 0).is_visitor
    except (PermissionDenied, Unauthenticated):
        return False


def refuse_change(node: Node, caller: Caller, request: Any) -> NoReturn:
    """Refuse a visitor's change, even one that other users need no permission for.

    Raises:
        Unauthenticated: The caller has to log in.
        PermissionDenied: In every other case.
    """
    authorize(node, caller, request)
    raise read_only("change anything")


def read_only(attempt: str) -> PermissionDenied:
    """Return the error for something that only visitors are refused."""
    return PermissionDenied(
        f"{PERMISSION_DENIED}: a user who has only topic:read cannot {attempt}", missing=[]
    )


def visible_ranges(
    rights: Rights, namespace: str, domain: str, kind: str
) -> list[tuple[bytes, bytes]]:
    """Return the key ranges of one kind of record for a visitor's topics, sorted and disjoint."""
    place = namespace, domain, kind
    ranges = [
        systemkey.text_prefix(*place, prefix=pattern[:-1])
        if pattern.endswith("*")
        else (systemkey.pack(*place, pattern), systemkey.children(*place, pattern)[1])
        for pattern in rights.patterns(TOPIC_READ, namespace)
    ]
    return [(start, end) for start, end in KeyIntervals(ranges) if end is not None]
