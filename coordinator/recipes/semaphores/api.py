"""The API of semaphores: request checks, operations and HTTP routes."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from coordinator.api.domain_api import DomainApi
from coordinator.api.grants import ACQUIRE_ERRORS, GrantApi, check_grant
from coordinator.api.http.waiting_grants import waiting_for_grant
from coordinator.api.reading import View
from coordinator.api.registry import Change
from coordinator.api.route import Route
from coordinator.api.totals.grants import GrantTally
from coordinator.recipes.semaphores.commands import DOMAIN
from coordinator.recipes.semaphores.model import VIEW
from coordinator_sdk.errors import Conflict, LimitDiffers
from coordinator_sdk.protocol.semaphores import (
    SemaphoreAcquire,
    SemaphoreCancel,
    SemaphoreGet,
    SemaphoreInfo,
    SemaphoreList,
    SemaphoreRelease,
    SemaphoreRemove,
    SemaphoreResize,
    SemaphoreTicket,
    check_permits,
)


def _get(view: View, request: SemaphoreGet) -> SemaphoreInfo:
    info: SemaphoreInfo = VIEW.show(view, request.namespace, request.name)
    return SemaphoreInfo(info.namespace, info.name, info.limit) if request.limit_only else info


def _check_acquire(request: SemaphoreAcquire) -> None:
    check_grant(request)
    check_permits(request.limit, request.permits)


def _check_resize(request: SemaphoreResize) -> None:
    check_permits(request.limit)


SEMAPHORES = GrantApi(VIEW)
API = DomainApi(
    DOMAIN,
    {
        SemaphoreAcquire: SEMAPHORES.acquire(
            "Acquire permits or join the queue",
            check=_check_acquire,
            raises=(*ACQUIRE_ERRORS, LimitDiffers),
            example={"limit": 4, "permits": 2},
            descriptions={"limit": "Total permits of the semaphore; all callers must agree."},
            waiting=waiting_for_grant("Wait for permits and acquire them", SemaphoreCancel),
        ),
        SemaphoreRelease: SEMAPHORES.release("Release permits"),
        SemaphoreCancel: SEMAPHORES.cancel(
            "Cancel a ticket or revoke its permits", reason="holder is stuck"
        ),
        SemaphoreResize: Change(
            _check_resize,
            route=Route(
                "POST /semaphores/{name:path}/resize",
                "Change the number of permits",
                example={"limit": 8},
            ),
        ),
        SemaphoreRemove: Change(
            route=Route(
                "DELETE /semaphores/{name:path}",
                "Remove a resized semaphore that is not in use",
                raises=(Conflict,),
            ),
        ),
        SemaphoreTicket: SEMAPHORES.ticket(),
        SemaphoreList: SEMAPHORES.list_held("List the semaphores in use"),
        SemaphoreGet: replace(
            SEMAPHORES.get("Read a semaphore: permits, holders and queue"), answer=_get
        ),
    },
    tallies=(partial(GrantTally, "semaphores"),),
    searchable_kinds=("limit", "holder"),
)
