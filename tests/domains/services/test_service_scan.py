"""When exactly a service is reported, and with which figures."""

from __future__ import annotations

import pytest

from coordinator.domains.services.commands import DOMAIN
from coordinator.domains.services.findings import ServiceScan
from coordinator_sdk.protocol.monitoring import ClusterFinding
from coordinator_sdk.protocol.services import ServiceDeregister, ServiceRegister, ServiceSetStatus
from tests.domains.fake_txn import FakeMachine
from tests.domains.scanned import Scanned

NS, WEB = "default", "web"


class Service(Scanned):
    """A member with one service, each of whose processes has its own session."""

    def __init__(self) -> None:
        super().__init__(FakeMachine(DOMAIN), ServiceScan)
        self._sessions = iter([50, 40, 60, 30, 70, 20, 80, 10, 90, *range(100, 120)])

    def start(self, instance: str, status: str = "passing", server: str = "") -> int:
        session = self.fake.open_session(next(self._sessions))
        incarnation = [server or str(session)]
        self.call(
            ServiceRegister(NS, WEB, session, instance, status=status, incarnation=incarnation)
        )
        return session

    def set(self, instance: str, *statuses: str) -> None:
        for status in statuses:
            reason = "no database" if status == "critical" else ""
            self.call(ServiceSetStatus(NS, WEB, instance, status, reason))

    def instability(self, seconds: int) -> list[ClusterFinding]:
        """Like `wait`, without the finding that a single crash causes."""
        return [each for each in self.wait(seconds, seconds) if each.kind != "instance_crashed"]

    def crash(self, instance: str, exit: str, after: int) -> None:
        """Run a process for some seconds; one that is to be replaced stays registered."""
        session = self.start(instance)
        self.wait(after, step=after)
        if exit == "expired":
            self.expire(session)
        elif exit == "deregistered":
            self.call(ServiceDeregister(NS, WEB, instance))


@pytest.fixture
def web() -> Service:
    return Service()


def test_a_service_is_unavailable_20_seconds_after_its_last_instance_fails(web: Service) -> None:
    for instance in "abc":
        web.start(instance)
    web.set("a", "maintenance")
    web.set("c", "critical")
    assert web.wait(60, step=10) == []
    web.set("b", "critical")
    finding = web.found_after(20)
    assert finding.found == (
        "Service 'web' has no healthy instances (2 critical, 1 in maintenance). "
        "Instance 'b' is critical: no database"
    )
    assert (finding.kind, web.second_of(finding)) == ("service_unavailable", 60)
    web.set("c", "warning")
    assert web.wait(1) == []


def test_a_starting_service_has_40_seconds_to_become_healthy(web: Service) -> None:
    web.wait(3)
    web.start("a", "critical")
    assert web.second_of(web.found_after(40)) == 3


def test_a_service_whose_last_instance_expired_is_reported_for_15_minutes(web: Service) -> None:
    session = web.start("a")
    web.wait(100, step=100)
    web.expire(session)
    finding = web.found_after(20)
    assert finding.found.endswith("The session of its last instance, 'a', expired")
    assert (finding.kind, web.second_of(finding)) == ("service_vanished", 100)
    assert web.wait(879, step=879) == [finding]
    assert web.wait(1) == []


@pytest.mark.parametrize("end", ["maintenance", "draining", "deregistered"])
def test_a_service_that_is_stopped_on_purpose_is_not_reported(web: Service, end: str) -> None:
    session = web.start("a")
    if end == "deregistered":
        web.start("b")
        web.expire(session)
        web.call(ServiceDeregister(NS, WEB, "b"))
    else:
        web.set("a", end)
        assert web.wait(19) == []
        web.expire(session)
    assert web.wait(60, step=10) == []


@pytest.mark.parametrize(
    ("status", "words"), [("maintenance", "in maintenance"), ("draining", "draining")]
)
def test_a_service_whose_instances_stay_out_of_service_is_unavailable(
    web: Service, status: str, words: str
) -> None:
    web.start("a")
    web.set("a", status)
    finding = web.found_after(20)
    assert finding.kind == "service_unavailable"
    assert f"(1 {words}). Instance 'a' is {words}" in finding.found
    web.set("a", "passing")
    assert web.wait(1) == []


@pytest.mark.parametrize("end", ["returned", "replaced", "forgotten"])
def test_a_crash_is_reported_until_it_is_made_up_for(web: Service, end: str) -> None:
    session = web.start("a")
    web.start("b")
    web.wait(1)
    web.expire(session)
    [finding] = web.wait(1)
    assert (finding.kind, web.second_of(finding)) == ("instance_crashed", 1)
    assert finding.found.startswith("Instance 'a' of service 'web' has crashed: its session")
    assert web.wait(897, step=897) == [finding]
    if end == "forgotten":
        assert web.wait(1) == [finding]
    else:
        web.start("a" if end == "returned" else "c")
    assert web.wait(1) == []


def test_each_crash_needs_its_own_replacement(web: Service) -> None:
    sessions = [web.start(name) for name in "abc"]
    web.wait(100, step=100)
    web.start("started before the expiry")
    web.expire(sessions[0])
    assert web.wait(1) == []
    web.wait(100, step=100)
    for session in sessions[1:]:
        web.expire(session)
    assert web.wait(1)[0].found.endswith("has lost 2 instances, and has 1 left")
    web.start("d")
    assert web.wait(1)[0].found.endswith("has lost 1 instance, and has 2 left")


@pytest.mark.parametrize("end", ["maintenance", "draining", "deregistered", "exception"])
def test_only_an_unplanned_end_is_a_crash(web: Service, end: str) -> None:
    session = web.start("a")
    web.start("b")
    web.wait(100, step=100)
    if end == "exception":
        reason = "its program failed: KeyError"
        web.call(ServiceSetStatus(NS, WEB, "a", "critical", reason, session=session))
    if end in ("deregistered", "exception"):
        web.call(ServiceDeregister(NS, WEB, "a"))
    else:
        web.set("a", end)
        web.expire(session)
    assert [each.kind for each in web.wait(1)] == ["instance_crashed"] * (end == "exception")


def test_an_instance_flaps_from_its_second_recovery_until_it_is_stable(web: Service) -> None:
    web.start("a")
    web.start("steady")
    for pause in (90, 89):
        web.set("a", "critical", "passing")
        assert web.wait(pause, step=pause) == []
    web.set("a", "critical")
    assert web.wait(1) == []
    web.set("a", "passing")
    [finding] = web.wait(1)
    assert finding.found == (
        "Instance 'a' of service 'web' is flapping. It has failed 2 times in 91 s: no database"
    )
    assert web.second_of(finding) == 90
    assert len(web.wait(87, step=87)) == 1
    assert web.wait(1) == []


def test_the_instance_that_flaps_most_is_named_until_it_is_in_maintenance(web: Service) -> None:
    for instance, failures in (("a", 2), ("b", 3), ("c", 2)):
        web.start(instance)
        web.set(instance, *["critical", "passing"] * failures)
    web.set("b", "critical")
    [finding] = web.wait(1)
    assert finding.found.startswith("Instance 'b' of service 'web' is flapping, like 2 other")
    web.set("b", "maintenance")
    web.call(ServiceDeregister(NS, WEB, "a"))
    [finding] = web.wait(1)
    assert finding.found.startswith("Instance 'c' of service 'web' is flapping. It has failed 2")


def test_an_instance_whose_session_keeps_expiring_flaps(web: Service) -> None:
    web.start("steady")
    for _ in range(3):
        assert web.instability(1) == []
        web.crash("a", "expired", after=70)
    [finding] = web.wait(1)
    assert finding.found.endswith("It has failed 3 times in 2 min: its session expired")


@pytest.mark.parametrize(("exit", "early"), [("expired", 60), ("deregistered", 20)])
def test_three_early_exits_are_a_crash_loop(web: Service, exit: str, early: int) -> None:
    web.start("steady")
    for number, after in enumerate([early, 5, early, 5, early - 1]):
        assert web.instability(1) == []
        web.crash(f"pod-{number}", exit, after)
    [finding] = web.wait(1)
    assert web.second_of(finding) == early + 7
    web.crash("pod-5", exit, 5)
    [finding] = web.wait(1)
    assert "is in a crash loop: its instances have exited soon after starting 4" in finding.found
    assert finding.found.endswith(f"The latest, 'pod-5', {exit}")
    assert len(web.instability(88)) == 1
    assert web.instability(1) == []


@pytest.mark.parametrize("server", ["", "one server with several workers"])
def test_quick_restarts_are_a_crash_loop_unless_they_are_workers(web: Service, server: str) -> None:
    web.start("a", server=server)
    web.wait(100, step=100)
    for _ in range(4):
        assert web.wait(10, step=10) == []
        web.start("a", server=server)
    endings = [each.found.partition("after starting ")[2] for each in web.wait(1)]
    expected = "3 times in 21 s. The latest, 'a', was registered again by a new process"
    assert endings == ([] if server else [expected])


@pytest.mark.parametrize("exit", ["expired", "deregistered"])
def test_instances_that_ran_side_by_side_are_no_crash_loop(web: Service, exit: str) -> None:
    web.start("steady")
    sessions = {name: web.start(name) for name in "abcd"}
    web.wait(11)
    for name, session in sessions.items():
        if exit == "expired":
            web.expire(session)
        else:
            web.call(ServiceDeregister(NS, WEB, name))
        assert web.instability(2) == []
