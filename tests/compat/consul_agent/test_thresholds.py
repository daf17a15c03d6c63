"""How a check applies the results of its probes under its thresholds."""

import asyncio

import pytest
from msgspec.structs import replace

from coordinator.compat.consul_agent.checks import Check
from coordinator.compat.consul_agent.definitions import parse_service

STATUSES = {"p": "passing", "w": "warning", "c": "critical"}
FIELDS = ("SuccessBeforePassing", "FailuresBeforeWarning", "FailuresBeforeCritical")


@pytest.mark.parametrize(
    ("thresholds", "initial", "results", "expected"),
    [
        pytest.param((0, 0, 0), "c", "pwccp", "pwccp", id="no thresholds"),
        pytest.param((3, 0, 0), "c", "pwpw", "--pw", id="warnings are successes"),
        pytest.param((2, 0, 2), "c", "pcpp", "---p", id="a failure ends the successes"),
        pytest.param((2, 0, 2), "p", "cwcc", "---c", id="a success ends the failures"),
        pytest.param((0, 2, 4), "p", "ccccc", "-wwcc", id="warning precedes critical"),
        pytest.param((2, 1, 2), "c", "ccpcc", "-c--c", id="failures never improve a status"),
    ],
)
async def test_thresholds(monkeypatch, thresholds, initial, results, expected):
    """Each letter is a status; a dash means that neither status nor output changes."""
    fields = {"TCP": "127.0.0.1:1", "Interval": "1s", **dict(zip(FIELDS, thresholds, strict=True))}
    definition = replace(parse_service({"Name": "s", "Check": fields}).checks[0], period=0)
    changes: list[str] = []
    finished = asyncio.Event()

    async def probe(_definition):
        number = len(changes)
        if number == len(results):
            finished.set()
            await asyncio.Future()
        changes.append("-")
        return STATUSES[results[number]], f"probe {number}"

    def on_change(_is_new_status):
        changes[-1] = check.status[0]

    monkeypatch.setattr("coordinator.compat.consul_agent.checks.probe", probe)
    check = Check(definition, STATUSES[initial], "", on_change)
    await finished.wait()
    check.stop()
    assert "".join(changes) == expected
    assert check.output == f"probe {len(results) - 1}"
