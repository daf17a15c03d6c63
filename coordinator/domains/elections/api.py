"""The API of elections: request checks, operations and HTTP routes."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from coordinator.api.changes import ChangeSource
from coordinator.api.domain_api import DomainApi
from coordinator.api.grants import GrantApi
from coordinator.api.http.routes import HISTORY_ERRORS
from coordinator.api.http.waiting_grants import waiting_for_grant
from coordinator.api.reading import View
from coordinator.api.registry import Live
from coordinator.api.route import Route, StreamPosition
from coordinator.api.totals.grants import GrantTally
from coordinator.domains.elections import model
from coordinator.domains.elections.commands import DOMAIN
from coordinator.domains.elections.events import EVENTS
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.elections import (
    ElectionCampaign,
    ElectionCancel,
    ElectionChange,
    ElectionGet,
    ElectionHandOver,
    ElectionList,
    ElectionObserve,
    ElectionProclaim,
    ElectionResign,
    ElectionTicket,
)
from coordinator_sdk.protocol.kv import Watch


def _items(view: View, request: ElectionObserve) -> Iterator[list[ElectionChange]]:
    yield [model.state_change(view, view.revision, request.namespace, request.name)]


def _state(revision: int, items: list[ElectionChange]) -> ElectionChange:
    return items[0]


def _watch(request: ElectionObserve, start_revision: int) -> Watch:
    key = model.ELECTIONS.holder_key(request.namespace, request.name)
    return Watch(key, start_revision=start_revision, space=SYSTEM)


ELECTIONS = GrantApi(model.VIEW, owner="scheduler-1")
API = DomainApi(
    DOMAIN,
    {
        ElectionCampaign: ELECTIONS.acquire(
            "Become leader or join the candidates",
            verb="campaign",
            example={"value": "10.0.0.5:80"},
            waiting=waiting_for_grant("Wait to become leader", ElectionCancel),
        ),
        ElectionProclaim: ELECTIONS.change(
            "proclaim", "Change the leader's value", example={"value": "10.0.0.5:81"}
        ),
        ElectionResign: ELECTIONS.release("Resign as leader", verb="resign"),
        ElectionCancel: ELECTIONS.cancel("Withdraw a candidacy"),
        ElectionHandOver: ELECTIONS.hand_over("Ask the leader to hand over to a successor"),
        ElectionTicket: ELECTIONS.ticket("Read the state of a candidacy"),
        ElectionObserve: Live(
            ChangeSource("observe", _items, _state, _watch, model.change).serve,
            fresh=True,
            route=Route(
                "GET /elections/{name:path}/observe",
                "Stream every change of leadership",
                raises=HISTORY_ERRORS,
                descriptions={
                    "start_revision": "Resume after this revision; default: the current state.",
                },
                position=StreamPosition,
            ),
        ),
        ElectionList: ELECTIONS.list_held("List the elections that have a leader"),
        ElectionGet: ELECTIONS.get("Read an election: leader and candidates"),
    },
    tallies=(partial(GrantTally, "elections"),),
    searchable_kinds=("holder",),
    events=EVENTS,
)
