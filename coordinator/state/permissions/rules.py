"""Permission rules: which permission a request needs, and the check for it. Pure.

Every command and every query has one rule. The core's rules are in
`coordinator.state.permissions.core_rules`, a domain's rules in its `Domain`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coordinator.state.keyspace.records import SYSTEM
from coordinator.state.sessions import records
from coordinator.wire import features, systemkey

if TYPE_CHECKING:
    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.state.permissions.rights import Rights
    from coordinator.state.permissions.store import AuthStore
    from coordinator.state.sessions.records import SessionRecord
    from coordinator_sdk.protocol.kv import Guard, KeyValue

_GRANT_ACTIONS: Final = {
    **dict.fromkeys(("locks", "semaphores", "groups"), ("lock:read", "lock:acquire")),
    "elections": ("election:read", "election:campaign"),
    "jobs": ("job:read", "job:run"),
    "limits": ("limit:read", "limit:take"),
    "schedules": ("schedule:read", "schedule:serve"),
}
"""The actions that allow reading and taking a grant, by its domain."""


class Requester(NamedTuple):
    """The caller whose request is checked, with its rights and the state.

    Attributes:
        actor: The user; empty for none.
        scope: The role or API key that it is limited to; see
            `coordinator.state.permissions.rights`.
        rights: What it may do.
        auth: Users and roles.
        keyspace: The published state.
        format: The cluster's format; a rule may allow more only from a new format on.
    """

    actor: str
    scope: str
    rights: Rights
    auth: AuthStore
    keyspace: Keyspace
    format: int = 1

    def get(self, key: bytes) -> KeyValue | None:
        """Read one system record."""
        return self.keyspace.get(SYSTEM, key)

    def owns(self, session: int) -> bool:
        """Return whether a session is the requester's; True if the session does not exist."""
        record = self.session(session)
        return record is None or self.is_own(record.actor)

    def session(self, session: int) -> SessionRecord | None:
        """Return the record of a session; None if there is none."""
        record = self.get(records.key(session)) if 0 <= session < 1 << 63 else None
        return None if record is None else records.decode(record.value)

    def is_own(self, actor: str) -> bool:
        """Return whether what ``actor`` created is the requester's; root owns everything."""
        return actor == self.actor or self.rights.is_root


@dataclass(frozen=True)
class Rule:
    """The permission that a request needs.

    Attributes:
        needs: The permission in one human-readable phrase. Refusals quote it, and are stored for
            retries, so all members of one format must have the same text.
        allows: Returns whether a requester may make a request. None if everybody may, even without
            authentication.
        hide: Removes from a listing's result what the requester may not see. Called with the
            requester, the request and the result. It raises if nothing of the result may be seen.
        needs_before_10: The text of ``needs`` in refusals before format 10, if it was different.
    """

    needs: str
    allows: Callable[[Requester, Any], bool] | None
    hide: Callable[[Requester, Any, Any], None] | None = None
    needs_before_10: str = ""


OPEN = Rule("nothing", None)
"""Allows everybody, authenticated or not."""
KNOWN = Rule("authentication", lambda requester, request: True)
"""Allows every authenticated user."""


def allowed(
    *actions: str,
    on: str = "name",
    also_on: str = "",
    prefix_of: Callable[[str], str | None] | None = None,
    owners: Callable[[Requester, Any], Iterable[int]] | None = None,
    otherwise: str = "",
) -> Rule:
    """Return the rule of a request that needs one of these actions.

    Args:
        actions: The actions; one of them is enough.
        on: The request's field that names the action's object; empty if there is none.
        also_on: The field that lists further objects; empty if there is none.
        prefix_of: Returns the name prefix if the field ``on`` selects many names, None if it is a
            single name.
        owners: Returns the sessions that the request concerns; the requester must own them.
        otherwise: An action that allows the request whoever owns the sessions.
    """

    def allows(requester: Requester, request: Any) -> bool:
        rights = requester.rights
        namespace, name = getattr(request, "namespace", ""), getattr(request, on) if on else ""
        prefix = None if prefix_of is None else prefix_of(name)
        may, name = (rights.may, name) if prefix is None else (rights.may_all, prefix)
        if otherwise and may(otherwise, namespace, name):
            return True
        return (
            any(may(action, namespace, name) for action in actions)
            and (
                not also_on
                or all(
                    any(may(action, namespace, other) for action in actions)
                    for other in getattr(request, also_on)
                )
            )
            and (owners is None or all(map(requester.owns, owners(requester, request))))
            and may_use_guard(requester, getattr(request, "guard", None))
        )

    needs = " or ".join(f"`{action}`" for action in actions)
    if also_on:
        needs += f" (for every name, including `{also_on}`)"
    if owners is not None:
        needs += " and session ownership"
    if otherwise:
        needs += f"; or `{otherwise}`"
    return Rule(needs, allows)


def or_own_grant(rule: Rule, domain: str) -> Rule:
    """Extend the rule of a release to the holder, who could as well end its session.

    Otherwise a grant whose permission was revoked would be held for as long as its process lives.
    """

    def sessions(requester: Requester, request: Any) -> list[int]:
        place = request.namespace, domain, "holder", request.name
        standby = request.namespace, domain, "standby", request.name  # Groups have these.
        owner = request.session, request.owner
        if requester.session(request.session) is None:
            return []
        keys = (systemkey.pack(*key) for key in (place, place + owner, standby + owner))
        records = map(requester.get, keys)
        return [held.lease for held in records if held and held.lease == request.session]

    return or_own(rule, sessions, "ownership of the grant")


def or_own_ticket(rule: Rule, sessions: Callable[[Requester, Any], list[int]]) -> Rule:
    """Like `or_own_grant`, for a cancellation; ``sessions`` returns those of its ticket."""
    return or_own(rule, sessions, "ticket ownership")


def or_own(rule: Rule, sessions: Callable[[Requester, Any], list[int]], needs: str) -> Rule:
    """Extend a rule to the owner of the sessions that hold what a request gives up."""

    def allows(requester: Requester, request: Any) -> bool:
        if rule.allows is None or rule.allows(requester, request):
            return True
        if requester.format < features.RELEASE_WITHOUT_PERMISSION:
            return False
        found = [requester.session(session) for session in sessions(requester, request)]
        return bool(found) and all(each and requester.is_own(each.actor) for each in found)

    return Rule(f"{rule.needs}; or {needs}", allows)


def all_if_empty(name: str) -> str | None:
    """A ``prefix_of`` for `allowed`, for requests in which an empty name selects all names."""
    return None if name else ""


def listing(action: str, items: str, on: str = "name", *, otherwise: str = "") -> Rule:
    """Return the rule of a listing that shows only the items on which an action is allowed.

    Args:
        action: The action.
        items: The field of the result that holds the list.
        on: The field of its items that names them.
        otherwise: Another action that is enough.
    """
    actions = (action, otherwise) if otherwise else (action,)

    def allows(requester: Requester, request: Any) -> bool:
        return any(requester.rights.may_some(each, request.namespace) for each in actions)

    def hide(requester: Requester, request: Any, result: Any) -> None:
        may, namespace = requester.rights.may, request.namespace
        listed = getattr(result, items)
        listed[:] = [
            item
            for item in listed
            if may(action, namespace, getattr(item, on))
            or (otherwise and may(otherwise, namespace, getattr(item, on)))
        ]

    needs = " or ".join(f"`{each}`" for each in actions)
    return Rule(f"{needs} (filtered)", allows, hide)


def may_use_guard(requester: Requester, guard: Guard | None) -> bool:
    """Return whether a requester may test a fencing token, which tells whether a grant is held.

    Readers of the grant may. With a session of their own, so may its holder, and those who may take
    it: a holder that has lost the grant must get `GuardFailed`.
    """
    if guard is None:
        return True
    may, kind = requester.rights.may, guard.kind.removesuffix("s")
    is_own = requester.owns(guard.session)
    if requester.format < features.USER_ISOLATION:
        is_live = requester.session(guard.session) is not None
        return (is_own and is_live) or may(f"{kind}:read", guard.namespace, guard.name)
    read, take = _GRANT_ACTIONS.get(guard.kind, (f"{kind}:read", f"{kind}:acquire"))
    return may(read, guard.namespace, guard.name) or (
        is_own and (may(take, guard.namespace, guard.name) or _is_holder(requester, guard))
    )


def may_read_grant(requester: Requester, domain: str, namespace: str, name: str) -> bool:
    """Return whether a requester may read a lock, a leadership or another grant."""
    actions = _GRANT_ACTIONS.get(domain)
    read = actions[0] if actions else f"{domain.removesuffix('s')}:read"
    return requester.rights.may(read, namespace, name)


def _is_holder(requester: Requester, guard: Guard) -> bool:
    """Return whether the session of a guard holds its grant, alone or with others."""
    if requester.session(guard.session) is None:
        return False
    place = guard.namespace, guard.kind, "holder", guard.name
    keys = systemkey.pack(*place), systemkey.pack(*place, guard.session, guard.owner)
    return any(
        held is not None and held.lease == guard.session for held in map(requester.get, keys)
    )
