"""The roles that a team gets. Pure.

The actions are listed, not derived from all known ones: members of two releases must create the
same roles, so a change here needs a new format. The read-only role lacks ``topic:subscribe``,
which would also let it change consumer groups.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from coordinator_sdk.protocol.auth import Access, DomainPermission, KeyPermission
from coordinator_sdk.protocol.kv import prefix_end

_READ: Final = (
    *("service:read", "lock:read", "election:read", "job:read", "limit:read", "schedule:read"),
    "quota:read",
)
_USE: Final = (
    *_READ,
    *("service:register", "lock:acquire", "election:campaign", "topic:publish", "topic:subscribe"),
    *("job:run", "limit:take", "schedule:serve", "discovery:create", "discovery:join"),
)
_OPERATE: Final = (
    *_USE,
    *("service:operate", "lock:force-release", "election:operate", "topic:operate"),
    *("job:operate", "limit:operate", "schedule:operate"),
)


class TeamRole(NamedTuple):
    """One of the roles of a team.

    Attributes:
        suffix: What follows the namespace in its name. No suffix ends with another, so the roles of
            different namespaces have different names.
        actions: What it may do in the namespace.
        access: What it may do with the team's keys; whoever may write them may also open sessions.
    """

    suffix: str
    actions: tuple[str, ...]
    access: Access

    def on_keys(self, prefix: str) -> KeyPermission:
        """Return its permission on the keys with a prefix."""
        return KeyPermission(int(self.access), prefix.encode(), prefix_end(prefix.encode()))

    def in_namespace(self, namespace: str) -> list[DomainPermission]:
        """Return its permissions other than those on keys."""
        sessions = [] if self.access == Access.READ else [DomainPermission("session:open")]
        return [*sessions, *(DomainPermission(action, namespace) for action in self.actions)]


ROLES: Final = (
    TeamRole("-app", _USE, Access.READWRITE),
    TeamRole("-read", _READ, Access.READ),
    TeamRole("-operator", _OPERATE, Access.READWRITE),
)
