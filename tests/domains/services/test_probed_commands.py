"""What probes do to instances, as the state machine applies it."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.domains.services import model
from coordinator.domains.services.commands import DOMAIN, ServiceProbed
from coordinator.domains.services.registration_rules import check_register
from coordinator_sdk.protocol.services import (
    Instance,
    Probe,
    ServiceDeregister,
    ServiceRegister,
    ServiceSetStatus,
)
from tests.domains.fake_txn import FakeMachine

NAMES = ("default", "orders", "i1")
WAYS = Probe("http", "/healthz")


@pytest.fixture
def machine() -> FakeMachine:
    """Two sessions, and an instance of the first that is probed."""
    made = FakeMachine(DOMAIN, sessions=2)
    register(made)
    return made


def register(machine: FakeMachine, session: int = 1, **fields: Any) -> None:
    """Register it."""
    facts: dict[str, Any] = {"port": 80, "probe": WAYS} | fields
    machine.apply(ServiceRegister("default", "orders", session, "i1", **facts))


def instance(machine: FakeMachine) -> Instance:
    """Read it."""
    record = machine.get(model.instance_key(*NAMES))
    assert record is not None
    return model.instance_view(record)


def status(machine: FakeMachine) -> tuple[str, str]:
    """Its status, and why."""
    shown = instance(machine)
    return shown.status, shown.status_reason


def report_probe(machine: FakeMachine, reason: str, revision: int = 0) -> None:
    """Have the leader tell what came of a probe."""
    machine.apply(ServiceProbed(*NAMES, revision or instance(machine).revision, reason))


def is_listed(machine: FakeMachine) -> bool:
    """Whether leaders look for it."""
    return bool(machine.count(*model.all_probes()))


@pytest.mark.parametrize("before", ["passing", "warning"])
def test_a_passing_probe_restores_the_previous_status(machine: FakeMachine, before: str) -> None:
    """A failing probe makes an instance critical; a passing one restores its previous status."""
    register(machine, status=before)
    report_probe(machine, "503")
    assert status(machine) == ("critical", "503")
    report_probe(machine, "")
    assert status(machine) == (before, "")


@pytest.mark.parametrize("wanted", ["critical", "draining", "maintenance"])
def test_a_probe_does_not_override_an_explicit_status(machine: FakeMachine, wanted: str) -> None:
    """A status that was set explicitly and takes no traffic stays, whatever the probe reports."""
    for fails_before in (False, True):
        if fails_before:
            machine.apply(ServiceSetStatus(*NAMES, "passing"))
            report_probe(machine, "503")
        machine.apply(ServiceSetStatus(*NAMES, wanted, "new disk"))
        for reason in ("503", ""):
            report_probe(machine, reason)
            assert status(machine) == (wanted, "new disk")


def test_a_stale_probe_result_is_ignored(machine: FakeMachine) -> None:
    """A result for an instance that has changed since the probe does not count."""
    before = instance(machine).revision
    register(machine, port=81)
    report_probe(machine, "503", before)
    assert status(machine) == ("passing", "")


def test_a_critical_instance_stays_so_when_it_registers_again(machine: FakeMachine) -> None:
    """A new session does not clear the status; a new address does, until it is probed."""
    report_probe(machine, "503")
    register(machine, session=2)
    assert status(machine) == ("critical", "503")
    register(machine, session=2, port=81)
    assert status(machine) == ("passing", "")


def test_an_instance_can_wait_for_its_first_probe(machine: FakeMachine) -> None:
    """Registered as critical, it takes traffic once its probe passes."""
    register(machine, status="critical")
    report_probe(machine, "")
    assert status(machine) == ("passing", "")


def test_the_probe_list_holds_only_probed_instances(machine: FakeMachine) -> None:
    """An instance is in the leader's probe list for as long as it lives and has a probe."""
    assert is_listed(machine)
    register(machine, probe=None)
    assert not is_listed(machine)
    register(machine)
    machine.apply(ServiceDeregister(*NAMES))
    assert not is_listed(machine)
    register(machine, session=2)
    machine.end_session(2)
    assert not is_listed(machine)


@pytest.mark.parametrize(("format", "reason"), [(6, ""), (7, "500")])
def test_a_probe_that_fails_from_the_start_records_its_reason(format: int, reason: str) -> None:
    """Only the first reason is written, and format 6 writes none."""
    machine = FakeMachine(DOMAIN, sessions=1, format=format)
    register(machine, status="critical")
    for failure in ("500", "503"):
        report_probe(machine, failure)
        assert status(machine) == ("critical", reason)
    report_probe(machine, "")
    assert status(machine) == ("passing", "")


def test_the_name_of_a_grpc_service_may_have_a_hyphen() -> None:
    """The health protocol allows any name."""
    probe = Probe("grpc", "user-service")
    check_register(ServiceRegister("default", "orders", 1, "i1", "127.0.0.1", 80, probe=probe))
