"""The commands that change a group, as the state machine applies them. Pure.

The commands are implemented in `coordinator.recipes.groups.membership`. Groups use the permissions
of locks.
"""

from __future__ import annotations

from coordinator.recipes.groups.membership import MEMBERS
from coordinator.state.domain import Domain, DomainCommand
from coordinator.state.permissions.rules import allowed, listing, or_own_grant, or_own_ticket
from coordinator.state.quotas.kinds import Accounting
from coordinator_sdk.protocol.groups import (
    GroupArrive,
    GroupFollow,
    GroupGet,
    GroupJoin,
    GroupLeave,
    GroupList,
    GroupRemove,
    GroupTicket,
)

MEMBER_WEIGHT = 8
"""Only one of a membership's five records is attached to the session. The others outlast it until
the rank is reassigned, and two of them have the name of a barrier."""

_OWN = allowed("lock:acquire", owners=MEMBERS.sessions)
_OWN_TICKET = allowed("lock:acquire", owners=MEMBERS.sessions, otherwise="lock:force-release")
_READ = allowed("lock:acquire", "lock:read")

DOMAIN = Domain(
    MEMBERS.domain,
    commands={
        GroupJoin: DomainCommand(
            MEMBERS.acquire,
            _OWN,
            is_session_bound=True,
            share_weight=MEMBER_WEIGHT,
            is_exclusive=True,
        ),
        GroupLeave: DomainCommand(MEMBERS.release, or_own_grant(_OWN, MEMBERS.domain)),
        GroupRemove: DomainCommand(MEMBERS.remove, or_own_ticket(_OWN_TICKET, MEMBERS.sessions)),
        GroupArrive: DomainCommand(MEMBERS.arrive, _OWN),
    },
    queries={
        GroupTicket: _READ,
        GroupFollow: _READ,
        GroupGet: allowed("lock:read"),
        GroupList: listing("lock:read", "groups"),
    },
    on_lease_end=MEMBERS.on_lease_end,
    on_timer=MEMBERS.on_timer,
    accounting=Accounting(kinds=dict.fromkeys(("group", "count", "standby", "rank", "reserve"))),
)
