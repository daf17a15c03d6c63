"""Service commands, applied to an in-memory state machine."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.domains.services import events, model
from coordinator.domains.services.commands import DOMAIN
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import NotFound, NotHeld, SessionNotFound
from coordinator_sdk.protocol.services import (
    Instance,
    ServiceDeregister,
    ServiceDiscover,
    ServiceRegister,
    ServiceRegisterResult,
    ServiceSetStatus,
    StatusSources,
)
from tests.domains.fake_txn import FakeMachine, whole

NS = "default"


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN, sessions=2)


def register(machine: FakeMachine, session: int = 1, **fields: Any) -> ServiceRegisterResult:
    command = ServiceRegister(NS, "orders", session, "i1", **fields)
    result: ServiceRegisterResult = machine.apply(command)
    return result


def instances(machine: FakeMachine) -> list[Instance]:
    return whole(model.discover(machine, ServiceDiscover(NS, "orders", statuses=["*"])))


def test_an_instance_is_registered_with_all_its_fields(machine):
    """A registered instance is found with every field, its session and its revision."""
    result = register(
        machine, address="10.0.0.5", port=80, tags=["a"], metadata={"k": "v"}, zone="z", weight=3
    )
    assert result == ServiceRegisterResult(machine.published, "i1", created=True)
    (found,) = instances(machine)
    assert found == Instance(
        NS,
        "orders",
        "i1",
        1,
        "10.0.0.5",
        80,
        ["a"],
        {"k": "v"},
        "z",
        "",
        3,
        registered_ms=1_000_000,
        revision=machine.published,
        sources=StatusSources(),
    )


def test_registering_again_replaces_and_keeps_the_time(machine):
    """A second registration replaces the first, but keeps the time of the first."""
    register(machine, port=80)
    machine.clock_ms += 5
    again = register(machine, port=81)
    assert not again.created
    (found,) = instances(machine)
    assert (found.port, found.registered_ms, found.revision) == (81, 1_000_000, again.revision)


def test_registering_the_same_again_writes_nothing(machine):
    """A registration that changes nothing makes no revision."""
    first = register(machine, port=80)
    machine.clock_ms += 5
    again = register(machine, port=80)
    assert (again.revision, again.created) == (first.revision, False)
    assert machine.published == first.revision


def test_another_session_takes_an_instance_over(machine):
    """After a take-over the instance lives and dies with the new session."""
    register(machine, session=1)
    assert not register(machine, session=2).created
    machine.end_session(1)
    (found,) = instances(machine)
    assert found.session == 2
    machine.end_session(2)
    assert instances(machine) == []


def test_an_instance_needs_a_live_session(machine):
    """A session that has ended registers nothing."""
    with pytest.raises(SessionNotFound):
        register(machine, session=9)


def test_deregistering_twice_is_not_an_error(machine):
    """Deregistering removes an instance; without one it changes nothing and says so."""
    register(machine)
    assert machine.apply(ServiceDeregister(NS, "orders", "i1")).changed
    before = machine.published
    again = machine.apply(ServiceDeregister(NS, "orders", "i1"))
    assert (again.changed, again.revision) == (False, before)


def test_a_status_carries_a_reason_and_keeps_the_session(machine):
    """A status is set with its reason; the instance still goes with its session."""
    register(machine)
    machine.apply(ServiceSetStatus(NS, "orders", "i1", "critical", "disk full"))
    (found,) = instances(machine)
    assert (found.status, found.status_reason, found.session) == ("critical", "disk full", 1)
    before = machine.published
    assert not machine.apply(ServiceSetStatus(NS, "orders", "i1", "critical", "disk full")).changed
    assert machine.published == before
    machine.end_session(1)
    assert instances(machine) == []
    with pytest.raises(NotFound):
        machine.apply(ServiceSetStatus(NS, "orders", "i1", "passing"))


@pytest.mark.parametrize(
    ("status", "kept"), [("maintenance", True), ("critical", False), ("draining", False)]
)
@pytest.mark.parametrize(("format", "session"), [(5, 0), (6, 1)])
def test_only_maintenance_survives_a_registration(machine, status, kept, format, session):
    """Of a process's statuses, and before format 6 of an operator's, only maintenance stays."""
    machine.format = format
    register(machine)
    machine.apply(ServiceSetStatus(NS, "orders", "i1", status, "why", session))
    register(machine, port=2)
    (found,) = instances(machine)
    assert (found.status, found.status_reason) == ((status, "why") if kept else ("passing", ""))


SPOKEN = [
    ServiceDeregister(NS, "orders", "i1", 1),
    ServiceSetStatus(NS, "orders", "i1", "draining", "", 1),
    ServiceRegister(NS, "orders", 1, "i1", port=80, renews=1),
]
"""What a process says of its own instance, over session 1."""


@pytest.mark.parametrize("command", SPOKEN)
def test_a_replaced_process_cannot_change_its_successor(machine, command):
    """No update from the previous process changes the instance of its successor."""
    register(machine, session=1, port=80)
    register(machine, session=2, port=81)
    before = instances(machine)
    with pytest.raises(NotHeld) as refused:
        machine.apply(command)
    assert refused.value.details["session"] == f"{2:016x}"
    assert instances(machine) == before


@pytest.mark.parametrize("command", SPOKEN)
def test_format_1_ignores_the_session_of_an_update(machine, command):
    """While a member of the first release is in the cluster, only the instance id is checked."""
    machine.format = 1
    register(machine, session=1, port=80)
    register(machine, session=2, port=81)
    machine.apply(command)
    assert [(one.port, one.status) for one in instances(machine)] != [(81, "passing")]


def test_a_process_manages_its_own_instance(machine):
    """With its own session a process sets its status, moves to another session, and deregisters."""
    register(machine, session=1)
    assert machine.apply(ServiceSetStatus(NS, "orders", "i1", "warning", "hot", 1)).changed
    register(machine, session=2, renews=1)
    assert [one.session for one in instances(machine)] == [2]
    assert machine.apply(ServiceDeregister(NS, "orders", "i1", 2)).changed
    assert not machine.apply(ServiceDeregister(NS, "orders", "i1", 2)).changed


def order(machine: FakeMachine, status: str, reason: str = "") -> Any:
    """Set a status as an operator does."""
    return machine.apply(ServiceSetStatus(NS, "orders", "i1", status, reason))


def test_maintenance_lasts_until_an_operator_ends_it(machine):
    """It outlives the session, the process and the process's updates, until an operator ends it."""
    register(machine)
    order(machine, "maintenance", "corrupt disk")
    kept = ("maintenance", "corrupt disk")
    set_status = ServiceSetStatus(NS, "orders", "i1", "passing", "", 1)
    assert not machine.apply(set_status).changed
    assert [(one.status, one.status_reason) for one in instances(machine)] == [kept]
    machine.end_session(1)
    assert instances(machine) == []
    register(machine, session=2)
    assert [(one.status, one.status_reason) for one in instances(machine)] == [kept]
    assert order(machine, "passing").changed
    machine.apply(ServiceDeregister(NS, "orders", "i1", 2))
    register(machine, session=2)
    assert [one.status for one in instances(machine)] == ["passing"]


def test_maintenance_of_an_absent_instance_can_be_ended(machine):
    """An operator ends the maintenance of an absent instance; a second attempt is reported."""
    register(machine)
    order(machine, "maintenance", "corrupt disk")
    machine.apply(ServiceDeregister(NS, "orders", "i1"))
    assert order(machine, "passing").changed
    with pytest.raises(NotFound):
        order(machine, "passing")
    register(machine)
    assert [one.status for one in instances(machine)] == ["passing"]


@pytest.mark.parametrize("format", [5, FORMAT])
def test_repeating_a_maintenance_order_changes_nothing_unless_the_reason_differs(machine, format):
    """The latest reason survives a new registration."""
    machine.format = format
    register(machine)
    for reason in ("disk", "cable", "fan"):
        revision = machine.published + 1
        results = [order(machine, "maintenance", reason) for _ in range(2)]
        assert [(one.revision, one.changed) for one in results] == [
            (revision, True),
            (revision, False),
        ]
        machine.apply(ServiceDeregister(NS, "orders", "i1"))
        register(machine)
        assert [one.status_reason for one in instances(machine)] == [reason]


@pytest.mark.parametrize(
    ("before", "after", "kinds"),
    [
        ("passing", "critical", ["instance_critical"]),
        ("critical", "critical", []),
        ("critical", "warning", ["instance_well"]),
        ("critical", "draining", []),
        ("warning", "passing", []),
    ],
)
def test_only_a_failure_or_a_recovery_is_an_event(machine, before, after, kinds):
    """A new reason for the same status is none."""
    register(machine, status=before)
    machine.apply(ServiceSetStatus(NS, "orders", "i1", after, "why", 1))
    [change] = machine.log[machine.published]
    event = events._describe("services.set_status", change, ("orders", "i1"))
    assert ([event.kind] if event else []) == kinds


def test_in_format_1_maintenance_ends_with_its_instance(machine):
    """As long as a member of the first release is there, nothing is kept beside the instance."""
    machine.format = 1
    register(machine)
    order(machine, "maintenance", "corrupt disk")
    assert len(machine.keys) == len(machine.leases.by_id) + 1
    machine.end_session(1)
    register(machine, session=2)
    assert [one.status for one in instances(machine)] == ["passing"]
