"""The API of latches: request checks, operations and HTTP routes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.checks import TTL_MS_MAX, check_between, check_name
from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import invalid
from coordinator.api.reading import KeyRange, NowView, View
from coordinator.api.registry import Change, ListQuery, Live, Query
from coordinator.api.route import Route
from coordinator.api.states import follow_state
from coordinator.recipes.latches import model
from coordinator.recipes.latches.commands import DOMAIN
from coordinator.state.machine.namespaces.records import being_removed, removal_key
from coordinator_sdk.errors import LimitDiffers
from coordinator_sdk.protocol.latches import (
    LatchArrive,
    LatchFollow,
    LatchGet,
    LatchInfo,
    LatchList,
    LatchReset,
    LatchState,
    check_latch,
)

if TYPE_CHECKING:
    from coordinator.api.connection import Connection


def _check_arrive(request: LatchArrive) -> None:
    check_latch(request.count, request.parties)
    for number, party in enumerate(request.parties):
        check_name(f"parties[{number}]", party)
    check_name("party", request.party)
    check_between("expire_after_ms", request.expire_after_ms, 0, TTL_MS_MAX)
    if request.parties and request.party not in request.parties:
        raise invalid(
            "party",
            f"{request.party!r} is not one of the latch's parties: "
            f"{', '.join(sorted(request.parties))}",
        )


def _check_follow(request: LatchFollow) -> None:
    if request.count or request.parties:
        check_latch(request.count, request.parties)


def _follow(connection: Connection, id: int, request: LatchFollow) -> None:
    """Stream whether a latch is open: now, and after each change."""
    namespace, name = request.namespace, request.name

    def read(view: View) -> LatchState:
        if view.get(removal_key(namespace)) is not None:
            raise being_removed(namespace)  # Nobody will arrive any more.
        return model.state(view, namespace, name, request.count, request.parties)

    read(NowView(connection.node.keyspace))  # Raises before the stream is opened.
    follow_state(
        connection, id, request, (model.latch_key(namespace, name), removal_key(namespace)), read
    )


def _get(view: View, request: LatchGet) -> LatchInfo:
    return model.show(view, request.namespace, request.name)


def _get_ranges(request: LatchGet) -> list[KeyRange]:
    namespace, name = request.namespace, request.name
    keys = model.latch_key(namespace, name), model.count_key(namespace, name)
    return [*((key, key + b"\0") for key in keys), model.arrivals(namespace, name)]


def _list_ranges(request: LatchList) -> list[KeyRange]:
    return [model.latches(kind, request.namespace, request.prefix) for kind in ("latch", "count")]


API = DomainApi(
    DOMAIN,
    {
        LatchArrive: Change(
            _check_arrive,
            route=Route(
                "POST /latches/{name:path}/arrive",
                "Arrive at a latch; it opens once all parties have arrived",
                raises=(LimitDiffers,),
                example={"party": "web-1", "count": 3},
                descriptions={
                    "count": "Number of arrivals that open the latch; all callers must agree.",
                    "parties": "Names of the parties that must arrive; any name counts if omitted.",
                    "expire_after_ms": "Removes the latch this long after its last arrival.",
                },
            ),
        ),
        LatchFollow: Live(
            _follow,
            _check_follow,
            fresh=True,
            route=Route(
                "GET /latches/{name:path}/follow",
                "Stream whether a latch is open",
                raises=(LimitDiffers,),
            ),
        ),
        LatchList: ListQuery(
            model.latch_list,
            ranges=_list_ranges,
            route=Route("GET /latches", "List the latches that have arrivals"),
        ),
        LatchGet: Query(
            _get,
            ranges=_get_ranges,
            route=Route("GET /latches/{name:path}", "Read a latch: arrived and missing parties"),
        ),
        LatchReset: Change(
            route=Route("DELETE /latches/{name:path}", "Reset a latch: close it and clear arrivals")
        ),
    },
    searchable_kinds=("latch",),
)
