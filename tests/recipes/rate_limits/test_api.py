"""The rate limit API over HTTP, and the requests it rejects."""

from __future__ import annotations

import pytest

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.limits import (
    UNITS_MAX,
    EndedBatch,
    LimitCharge,
    LimitResize,
    LimitSettle,
    LimitTake,
)
from tests.domains.small_node import Small

NS, NAME = "default", "api"


async def test_every_operation_has_its_route(small: Small) -> None:
    """Over HTTP units are taken, awaited, shown and returned, and rates are set."""
    async with small.http() as http:
        path = f"/v1/limits/models/{NAME}"
        rate = {"rate": 10, "per_ms": 1000, "burst": 20}
        body = {"session": f"{1:016x}", "owner": "o", **rate, "units": 15}
        taken = (await http.post(f"{path}/take", json=body)).json()
        assert taken["state"] == "granted"
        waiting = await http.post(f"{path}/take", json={**body, "session": f"{2:016x}"})
        ticket = waiting.json()["ticket"]
        assert (await http.get(f"{path}/tickets/{ticket}")).json()["position"] == 1
        other = await http.post(f"{path}/take", json={**body, "owner": "x", "rate": 11})
        assert (other.status_code, other.json()["error"]["code"]) == (409, "limit_differs")
        shown = (await http.get(path)).json()
        assert (shown["rate"], shown["taken"], shown["free"]) == (10, 15, 5)
        assert (shown["holders"][0]["units"], shown["queue"][0]["units"]) == (15, 15)
        assert (await http.post(f"{path}/cancel", json={"ticket": ticket})).json()["changed"]
        mine = {"session": body["session"], "owner": "o", "token": taken["token"], "used": 5}
        unsaid = {name: value for name, value in mine.items() if name != "used"}
        assert (await http.post(f"{path}/settle", json=unsaid)).status_code == 400
        assert (await http.post(f"{path}/settle", json=mine)).json()["changed"]
        assert (await http.post(f"{path}/settle", json=mine)).status_code == 409
        assert (await http.put(path, json={**rate, "burst": 18})).json()["changed"]
        listed = (await http.get("/v1/limits", params={"prefix": "models/"})).json()["limits"]
        assert [(info["burst"], info["free"]) for info in listed] == [(18, 15)]
        then = (await http.get(path, params={"revision": taken["token"]})).json()
        assert (then["burst"], then["taken"]) == (20, 15)


@pytest.mark.parametrize(
    ("body", "field"),
    [
        (LimitTake(NS, NAME, 0, "o", 1, 1000, 1), "session"),
        (LimitTake(NS, NAME, 1, "o", 0, 1000, 1), "rate"),
        (LimitTake(NS, NAME, 1, "o", 1, 86_400_001, 1), "per_ms"),
        (LimitTake(NS, NAME, 1, "o", 1, 1000, 0), "burst"),
        (LimitTake(NS, NAME, 1, "o", 1, 1000, 5, 0), "units"),
        (LimitTake(NS, NAME, 1, "o", 1, 1000, 5, UNITS_MAX + 1), "units"),
        (LimitCharge(NS, NAME, 1, 1000, 5, 0), "units"),
        (LimitTake(NS, NAME, 1, "o", 1, 1000, 1, ended=[EndedBatch("o", 1, 0)] * 101), "ended"),
        (LimitTake(NS, NAME, 1, "o", 1, 1000, 1, ended=[EndedBatch("o", 1, -1)]), "ended[0].used"),
        (LimitSettle(NS, NAME, 1, "o", 0, 1), "token"),
        (LimitSettle(NS, NAME, 1, "o", 1, -1), "used"),
        (LimitResize(NS, NAME, 1, 0, 1), "per_ms"),
    ],
)
async def test_an_invalid_request_is_rejected_before_the_log(small, body, field):
    """An invalid request is rejected, naming its field, and leaves no log entry."""
    connection = small.connect()
    before = small.node.machine.index
    with pytest.raises(InvalidRequest) as refused:
        connection.ask(body)
    assert refused.value.details["field"] == field
    assert small.node.machine.index == before


@pytest.mark.medium
async def test_excess_is_charged_and_a_limit_removed_over_http(small):
    """Only a resize allows more units than the named burst; a charge may exceed what is free."""
    async with small.http() as http:
        path, rate = f"/v1/limits/{NAME}", {"rate": 10, "per_ms": 1000, "burst": 20}
        take = {"session": f"{1:016x}", "owner": "o", **rate}
        refused = await http.post(f"{path}/take", json=take | {"units": 21})
        assert (refused.status_code, refused.json()["error"]["details"]) == (
            400,
            {"field": "units"},
        )
        assert (await http.post(f"{path}/charge", json=rate | {"units": 29})).json()["changed"]
        tried = (await http.post(f"{path}/take", json=take | {"try_once": True})).json()
        assert (tried["state"], tried["reason"]) == ("expired", "retry after 1100 ms")
        assert (await http.delete(path)).json()["changed"]
        assert (await http.get(path)).json()["rate"] == 0
