"""Permission rules: which permission a request needs, and the check for it. Pure.

Every command and every query has one rule. Those of the core stand in
`coordinator.access.core_rules`, those of a domain in its `Domain`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from coordinator.keyspace.records import SYSTEM
from coordinator.sessions import records

if TYPE_CHECKING:
    from coordinator.access.rights import Rights
    from coordinator.access.store import AuthStore
    from coordinator.keyspace.keyspace import Keyspace
    from coordinator.sessions.records import SessionRecord
    from coordinator_sdk.protocol.kv import Guard, KeyValue


class Requester(NamedTuple):
    """The caller whose request is checked, with its rights and the state.

    Attributes:
        actor: The user; empty for none.
        scope: What limits it; see `coordinator.access.rights`.
        rights: What it may do.
        auth: Users and roles.
        keyspace: The published state.
    """

    actor: str
    scope: str
    rights: Rights
    auth: AuthStore
    keyspace: Keyspace

    def get(self, key: bytes) -> KeyValue | None:
        """Read one system record."""
        return self.keyspace.get(SYSTEM, key)

    def owns(self, session: int) -> bool:
        """Tell whether a session is the requester's; one that does not exist is nobody else's."""
        record = self.session(session)
        return record is None or self.is_own(record.actor)

    def session(self, session: int) -> SessionRecord | None:
        """Give the record of a session; None if there is none."""
        record = self.get(records.key(session)) if 0 <= session < 1 << 63 else None
        return None if record is None else records.decode(record.value)

    def is_own(self, actor: str) -> bool:
        """Tell whether what a user made is the requester's."""
        return actor == self.actor or self.rights.is_root


@dataclass(frozen=True)
class Rule:
    """The permission that a request needs.

    Attributes:
        needs: For people, in one phrase.
        allows: Tells whether a requester may make a request; None if everybody may, even without
            having proved who it is.
        hide: Takes out of the result of a listing what the requester may not see; given the
            requester, the request and the result.
    """

    needs: str
    allows: Callable[[Requester, Any], bool] | None
    hide: Callable[[Requester, Any, Any], None] | None = None


OPEN = Rule("nothing", None)
"""For everybody, known or not."""
KNOWN = Rule("to be a user", lambda requester, request: True)
"""For every user."""


def allowed(
    *actions: str,
    on: str = "name",
    also_on: str = "",
    prefix_of: Callable[[str], str | None] | None = None,
    owners: Callable[[Requester, Any], Iterable[int]] | None = None,
    otherwise: str = "",
) -> Rule:
    """Make the rule of a request that one of some actions allows.

    Args:
        actions: The actions; one of them is enough.
        on: The field of the request that names what the action is on; empty if none does.
        also_on: The field that lists what else it is on; empty if none does.
        prefix_of: Tells what all names that such a field stands for begin with; None if it stands
            for one name.
        owners: The sessions that the request is about: they have to be the requester's.
        otherwise: The action that allows it, whosever the sessions are.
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
        needs += f" on it and all in `{also_on}`"
    if owners is not None:
        needs += ", own session"
    if otherwise:
        needs += f"; or `{otherwise}`"
    return Rule(needs, allows)


def all_if_empty(name: str) -> str | None:
    """Give the prefix of a name whose absence means all names; for `allowed`."""
    return None if name else ""


def listing(action: str, items: str, on: str = "name") -> Rule:
    """Make the rule of a listing, which shows what an action is allowed on.

    Args:
        action: The action.
        items: The field of the result that holds the list.
        on: The field of its items that names them.
    """

    def allows(requester: Requester, request: Any) -> bool:
        return requester.rights.may_some(action, request.namespace)

    def hide(requester: Requester, request: Any, result: Any) -> None:
        may, namespace = requester.rights.may, request.namespace
        listed = getattr(result, items)
        listed[:] = [item for item in listed if may(action, namespace, getattr(item, on))]

    return Rule(f"`{action}`; shows what it is allowed on", allows, hide)


def may_use_guard(requester: Requester, guard: Guard | None) -> bool:
    """Tell whether a requester may learn if a fencing token is valid: its owner and readers may."""
    if guard is None:
        return True
    if requester.session(guard.session) is not None and requester.owns(guard.session):
        return True
    action = f"{guard.kind.removesuffix('s')}:read"
    return requester.rights.may(action, guard.namespace, guard.name)
