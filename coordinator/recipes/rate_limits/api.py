"""The API of rate limits: request checks, operations and HTTP routes."""

from __future__ import annotations

from functools import partial

from coordinator.api.domain_api import DomainApi
from coordinator.api.grants import ACQUIRE_ERRORS, GrantApi, check_grant
from coordinator.api.registry import Change
from coordinator.api.route import Route
from coordinator.api.totals.grants import GrantTally
from coordinator.recipes.rate_limits.commands import DOMAIN
from coordinator.recipes.rate_limits.model import VIEW
from coordinator.recipes.rate_limits.refills import Refills
from coordinator_sdk.errors import Conflict, LimitDiffers
from coordinator_sdk.protocol.limits import (
    UNITS_MAX,
    LimitCancel,
    LimitCharge,
    LimitGet,
    LimitList,
    LimitRemove,
    LimitResize,
    LimitSettle,
    LimitTake,
    LimitTicket,
    check_rate,
    check_units,
)

RATE_DESCRIPTIONS = {
    "rate": "Units refilled every per_ms; all callers must agree.",
    "per_ms": "Period of the rate, in milliseconds; at most a day.",
    "burst": (
        "Maximum units that accumulate while unused, which is also the largest possible batch."
    ),
}
RATE_EXAMPLE = {"rate": 90_000, "per_ms": 60_000, "burst": 90_000}


def _check_take(request: LimitTake) -> None:
    check_grant(request)
    check_rate(request.rate, request.per_ms, request.burst)
    check_units("units", request.units, 1, UNITS_MAX)  # The burst in force is checked when applied.
    for number, batch in enumerate(request.ended):
        check_units(f"ended[{number}].used", batch.used, 0, UNITS_MAX)


def _check_settle(request: LimitSettle) -> None:
    check_grant(request)
    check_units("used", request.used, 0, UNITS_MAX)


def _check_charge(request: LimitCharge) -> None:
    check_rate(request.rate, request.per_ms, request.burst)
    check_units("units", request.units, 1, UNITS_MAX)


def _check_resize(request: LimitResize) -> None:
    check_rate(request.rate, request.per_ms, request.burst)


LIMITS = GrantApi(VIEW)
API = DomainApi(
    DOMAIN,
    {
        LimitTake: LIMITS.acquire(
            "Take a batch of units or join the queue",
            verb="take",
            check=_check_take,
            raises=(*ACQUIRE_ERRORS, LimitDiffers),
            example=RATE_EXAMPLE | {"units": 1200},
            descriptions=RATE_DESCRIPTIONS
            | {
                "ended": "Earlier batches to settle first.",
                "try_once": "Expire at once unless the units have accrued, and say when to retry.",
            },
        ),
        LimitSettle: LIMITS.release(
            "Settle a batch: report how many of its units were used",
            verb="settle",
            check=_check_settle,
            example={"used": 800},
        ),
        LimitCancel: LIMITS.cancel("Cancel a ticket or return an unused batch"),
        LimitCharge: Change(
            _check_charge,
            route=Route(
                "POST /limits/{name:path}/charge",
                "Deduct units that were used beyond those taken",
                example=RATE_EXAMPLE | {"units": 300},
                descriptions=RATE_DESCRIPTIONS,
            ),
        ),
        LimitResize: Change(
            _check_resize,
            route=Route(
                "PUT /limits/{name:path}",
                "Set rate and burst",
                example=RATE_EXAMPLE,
                descriptions=RATE_DESCRIPTIONS,
            ),
        ),
        LimitRemove: Change(
            route=Route(
                "DELETE /limits/{name:path}",
                "Remove a rate limit that is not in use",
                raises=(Conflict,),
            ),
        ),
        LimitTicket: LIMITS.ticket(),
        LimitList: LIMITS.list_held("List the rate limits in use"),
        LimitGet: LIMITS.get("Read a rate limit: rate, batches and queue"),
    },
    leader_task=lambda node: Refills(node).tick,
    tallies=(partial(GrantTally, "limits"),),
    searchable_kinds=("limit",),
)
