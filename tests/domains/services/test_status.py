"""The sources of an instance's status: older clients, older formats and overrides."""

from __future__ import annotations

import socket
import sys
from typing import Any

import msgspec
import pytest

from coordinator.domains.services import model
from coordinator.domains.services.commands import DOMAIN
from coordinator_sdk._base.health import CHECK_FAILURES, CHECK_SUCCESSES, HealthCheck
from coordinator_sdk.errors import Conflict
from coordinator_sdk.protocol.services import ServiceRegister, ServiceSetStatus, StatusReport
from coordinator_sdk.services._incarnation import listening_sockets
from tests.domains.fake_txn import FakeMachine
from tests.support.waiting import until

NAMES = ("default", "orders", "one")


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN, sessions=3)


def register(machine: FakeMachine, session: int, **fields: Any) -> None:
    machine.apply(ServiceRegister("default", "orders", session, "one", **fields))


def status(machine: FakeMachine) -> str:
    record = machine.get(model.instance_key(*NAMES))
    assert record is not None
    return model.instance_view(record).status


def test_a_drain_outlasts_workers_but_not_their_server(machine: FakeMachine) -> None:
    """A worker of the same server inherits the drain, even after a gap; a new server does not."""
    register(machine, 1, incarnation=["socket"])
    machine.apply(ServiceSetStatus(*NAMES, "draining", host_drain=True))
    machine.end_session(1)
    register(machine, 2, incarnation=["socket", "another"])
    assert status(machine) == "draining"
    register(machine, 3, incarnation=["new"])
    assert status(machine) == "passing"
    assert not machine.timers


@pytest.mark.parametrize("is_host", [False, True])
def test_a_stale_status_is_refused(machine: FakeMachine, is_host: bool) -> None:
    """Another operator has drained the instance, or its host, since it was read."""
    register(machine, 1)
    machine.apply(ServiceSetStatus(*NAMES, "draining", host_drain=is_host, if_operator=""))
    with pytest.raises(Conflict):
        machine.apply(ServiceSetStatus(*NAMES, "passing", if_operator="", if_host=""))
    assert status(machine) == "draining"


def test_the_incarnation_is_stored_but_not_shown(machine: FakeMachine) -> None:
    """It outlasts changes of the status, and does not lengthen the lists that clients decode."""
    register(machine, 1, incarnation=["socket"])
    machine.apply(ServiceSetStatus(*NAMES, "warning", "slow", 1))
    record = machine.get(model.instance_key(*NAMES))
    assert record is not None
    assert b"socket" in record.value
    assert b"socket" not in msgspec.msgpack.encode(model.instance_view(record))


def test_an_unused_override_is_removed(machine: FakeMachine) -> None:
    """Its timer keeps it while the instance is registered, and removes it afterwards."""
    register(machine, 1)
    machine.apply(ServiceSetStatus(*NAMES, "draining"))
    key = model.override_key(*NAMES)
    machine.run_timer(key)
    assert machine.get(key) is not None
    machine.end_session(1)
    machine.run_timer(key)
    assert (machine.get(key), machine.timers) == (None, {})


def test_a_released_client_is_passing_after_its_repair(machine: FakeMachine) -> None:
    """It does not report a recovery during maintenance, so its ``critical`` ends with that."""
    register(machine, 1)
    machine.apply(ServiceSetStatus(*NAMES, "critical", "sick", 1))
    machine.apply(ServiceSetStatus(*NAMES, "maintenance", "repair"))
    machine.apply(ServiceSetStatus(*NAMES, "passing"))
    assert status(machine) == "passing"


def test_format_5_ignores_reports(machine: FakeMachine) -> None:
    """The record is the one that a released member writes, and gets its sources later."""
    machine.format = 5
    register(machine, 1, report=StatusReport(check="critical"), incarnation=["a"])
    released = FakeMachine(DOMAIN, sessions=3)
    released.format = 5
    register(released, 1)
    assert machine.live == released.live
    machine.apply(ServiceSetStatus(*NAMES, "maintenance", "repair"))
    machine.format = 6
    machine.apply(ServiceSetStatus(*NAMES, "critical", "", 1, StatusReport(check="critical")))
    assert status(machine) == "maintenance"
    machine.apply(ServiceSetStatus(*NAMES, "passing"))
    assert status(machine) == "critical"


def test_a_listening_socket_identifies_its_server() -> None:
    """The id is stable while the socket lives, and differs for the next socket on the port."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        first = listening_sockets(port)
        assert first == listening_sockets(port)
        assert bool(first) == (sys.platform == "linux")
    with socket.create_server(("127.0.0.1", port)):
        assert set(first).isdisjoint(listening_sockets(port))


async def test_a_flapping_check_stays_failed() -> None:
    """With the default thresholds, single passes between failures are not reported."""
    results = ([False] * CHECK_FAILURES + [True]) * 4 + [True]
    reported: list[tuple[int, bool]] = []

    async def check() -> bool:
        return results.pop(0) if results else True

    async def on_result(reason: str) -> None:
        reported.append((len(results), not reason))

    health = HealthCheck(check, 0.001, CHECK_FAILURES, CHECK_SUCCESSES)
    health.timeout = 60
    health.start(on_result)
    await until(lambda: not results)
    await until(lambda: reported[-1][1])
    health.stop()
    assert all(has_passed == (left == 0) for left, has_passed in reported)
