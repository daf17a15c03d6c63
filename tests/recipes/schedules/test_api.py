"""Schedules as clients use them."""

from __future__ import annotations

import pytest

from coordinator_sdk.protocol.schedules import ScheduleRun, ScheduleSet


async def test_schedules_work_over_http(small):
    """A schedule that was defined over HTTP is read, paused and removed, and the past stays."""
    async with small.http() as http:
        answer = await http.put("/v1/schedules/nightly", json={"every": "0 3 * * *"})
        assert answer.status_code == 200, answer.text
        defined = answer.json()["revision"]
        assert (await http.post("/v1/schedules/nightly/pause", json={})).json()["changed"]
        shown = (await http.get("/v1/schedules/nightly")).json()
        assert (shown["every"], shown["paused"], shown["runs"]) == ("0 3 * * *", True, [])
        before = (await http.get(f"/v1/schedules/nightly?revision={defined}")).json()
        assert not before["paused"]
        listed = (await http.get("/v1/schedules")).json()["schedules"]
        assert [schedule["name"] for schedule in listed] == ["nightly"]
        assert (await http.delete("/v1/schedules/nightly")).status_code == 200
        assert (await http.get("/v1/schedules/nightly")).status_code == 404


@pytest.mark.medium
async def test_a_schedule_with_an_unknown_zone_is_still_shown(small):
    """A schedule whose zone only another member knows is shown all the same."""
    small.node.execute(ScheduleSet("default", "odd", "0 3 * * *", "Mars/Olympus"))
    small.node.execute(ScheduleRun("default", "odd"))
    async with small.http() as http:
        (schedule,) = (await http.get("/v1/schedules")).json()["schedules"]
        assert (schedule["zone"], schedule["runs"][0]["offset_s"]) == ("Mars/Olympus", 0)
