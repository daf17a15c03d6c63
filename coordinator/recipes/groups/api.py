"""The API of groups: request checks, operations and HTTP routes."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import invalid
from coordinator.api.grants import ACQUIRE_ERRORS, NAMESPACE_REMOVED, GrantApi, check_grant
from coordinator.api.reading import KeyRange, NowView, View
from coordinator.api.registry import Change, Live
from coordinator.api.route import Route
from coordinator.api.states import follow_state
from coordinator.api.totals.grants import GrantTally
from coordinator.recipes.groups import model
from coordinator.recipes.groups.commands import DOMAIN
from coordinator.recipes.groups.findings import EVENTS
from coordinator.recipes.groups.views import VIEW
from coordinator.state.machine.namespaces.records import removal_key
from coordinator_sdk import errors
from coordinator_sdk.protocol.groups import (
    GroupArrive,
    GroupFollow,
    GroupGet,
    GroupJoin,
    GroupLeave,
    GroupList,
    GroupRemove,
    GroupState,
    GroupTicket,
    check_parts,
    check_size,
)

if TYPE_CHECKING:
    from coordinator.api.connection import Connection

UNTHROTTLED_MEMBERS_MAX = 100
"""Largest group whose members are notified of every single change."""
NOTIFICATIONS_PER_SECOND = 5000
"""Notifications per second for all members of a larger group together."""


def _check_join(request: GroupJoin) -> None:
    check_grant(request)
    check_size(request.size)
    check_parts(request.parts)


def _check_arrive(request: GroupArrive) -> None:
    check_grant(request)
    for field in ("generation", "number"):
        if not getattr(request, field):
            raise invalid(field, "must be 1 or more")


def _follow(connection: Connection, id: int, request: GroupFollow) -> None:
    """Stream a member's view of its group: now, and after each change."""
    namespace, name, ticket = request.namespace, request.name, request.ticket

    def read(view: View) -> GroupState:
        state = model.state(view, namespace, name, ticket)
        if state is None:
            why = VIEW.queue.ticket(view, namespace, name, ticket).reason
            if not why and view.get(removal_key(namespace)) is not None:
                why = NAMESPACE_REMOVED
            reason = why or "it has left, or its session has ended"
            raise errors.NotHeld(
                f"ticket {ticket!r} does not belong to a participant of group {name!r}: {reason}",
                name=name,
                reason=reason,
            )
        return state

    read(NowView(connection.node.keyspace))  # Raises before the stream is opened.
    keys = model.group_key(namespace, name), model.ticket_key(namespace, name, ticket)
    follow_state(connection, id, request, keys, read, _throttle_seconds)


def _throttle_seconds(state: GroupState) -> float:
    """Return how many seconds to hold back a member's next notification."""
    return (
        state.members / NOTIFICATIONS_PER_SECOND if state.members > UNTHROTTLED_MEMBERS_MAX else 0.0
    )


def _list_ranges(request: GroupList) -> list[KeyRange]:
    kinds = ("group", "count")
    return [VIEW.queue.all_of(kind, request.namespace, request.prefix) for kind in kinds]


GROUPS = GrantApi(VIEW)
API = DomainApi(
    DOMAIN,
    {
        GroupJoin: GROUPS.acquire(
            "Join a group",
            verb="join",
            check=_check_join,
            raises=(*ACQUIRE_ERRORS, errors.LimitDiffers),
            example={"size": 8},
            descriptions={
                "size": "Number of participants that the group needs; any number if omitted.",
                "parts": (
                    "Number of parts into which participants divide their work; none if omitted."
                ),
            },
        ),
        GroupLeave: GROUPS.release("Leave a group", verb="leave"),
        GroupRemove: Change(
            route=Route(
                "POST /groups/{name:path}/remove",
                "Remove a participant from its group",
                example={"ticket": "3f2a.7", "reason": "it hangs"},
            )
        ),
        GroupArrive: Change(
            _check_arrive,
            route=Route(
                "POST /groups/{name:path}/arrive",
                "Arrive at a barrier; it passes once all participants have arrived",
                raises=(errors.NotHeld, errors.GenerationChanged, errors.Conflict),
                example={
                    "session": "0000000000000a1b",
                    "owner": "worker-1",
                    "generation": 45,
                    "number": 1,
                    "barrier": "epoch-1",
                },
            ),
        ),
        GroupTicket: GROUPS.ticket("Check whether a ticket's owner is still a participant"),
        GroupFollow: Live(
            _follow,
            fresh=True,
            route=Route(
                "GET /groups/{name:path}/follow",
                "Stream a participant's view of its group: rank, generation, barriers",
                raises=(errors.NotHeld,),
            ),
        ),
        GroupList: replace(
            GROUPS.list_held("List the groups that have participants"), ranges=_list_ranges
        ),
        GroupGet: GROUPS.get("Read a group: participants and barrier arrivals"),
    },
    tallies=(partial(GrantTally, "groups", has_queues=False),),
    searchable_kinds=("group", "holder"),
    events=EVENTS,
)
