"""The probe checker accepts a timeout only as the result of a probe that a pause interrupted."""

import asyncio

import msgspec
import pytest

from coordinator.domains.services import model
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.kv import Event, KeyValue
from coordinator_sdk.protocol.services import (
    CRITICAL,
    DRAINING,
    Instance,
    Probe,
    ServiceRegister,
    StatusSources,
)
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.simulation.checkers.probes import check_probes
from tests.simulation.record import Record, Revision
from tests.support.virtual import play

NAMES = "default", "probed", "one"


def instance(*, timed_out, port=80, version="1"):
    made = Instance(*NAMES, 1, port=port, version=version, sources=StatusSources())
    model.apply_probe_result(made, "no answer within 0.05 s" if timed_out else "")
    return made


def complaints(states, paused_at):
    """Check a history in which the instance has its n-th state from second n on."""
    record = Record(paused_probes={("one", 80): paused_at})
    for number, state in enumerate(states):
        stored = KeyValue(model.instance_key(*NAMES), version=1)
        stored.value = msgspec.msgpack.encode(state)
        record.revisions.append(Revision(number, number, number, [(SYSTEM, Event(0, stored))]))
    return [text.partition(":")[0] for text in check_probes(record)]


@pytest.mark.parametrize(
    ("paused_at", "expected"),
    [
        ([0.5, 2.5], []),
        ([0.5], ["revision 3"]),
        ([2.5], ["revision 1"]),
        ([], ["revision 1", "revision 3"]),
    ],
)
def test_a_pause_excuses_no_earlier_or_later_timeout(paused_at, expected):
    assert complaints([instance(timed_out=n % 2) for n in range(4)], paused_at) == expected


@pytest.mark.parametrize(("port", "expected"), [(80, []), (82, ["revision 2"])])
def test_only_a_registration_at_the_same_port_keeps_the_timeout(port, expected):
    again = instance(timed_out=True, port=port, version="2")
    states = [instance(timed_out=False), instance(timed_out=True), again]
    assert complaints(states, [0.5]) == expected


def test_an_excused_timeout_must_not_overrule_the_process():
    overruled = instance(timed_out=True)
    overruled.sources.process = DRAINING
    assert complaints([instance(timed_out=False), overruled], [0.5]) == ["revision 1"]


def test_the_ports_record_the_probes_that_a_pause_makes_time_out():
    async def scene(members):
        node, ports = members.node(0), members.cluster.ports
        await node.execute(SessionOpen(600_000, 1))
        register = ServiceRegister(*NAMES[:2], 1, "one", "here", 80)
        register.probe = Probe("tcp", "", 100, 1)
        await node.execute(register)
        await asyncio.sleep(2)
        assert ports.paused_probes == {}

        for _ in range(100):
            members.hosts[0].pause(0.2)
            await asyncio.sleep(0.21)
            stored = node.keyspace.get(SYSTEM, model.instance_key(*NAMES))
            if model.instance_view(stored).status == CRITICAL:
                break
        assert model.instance_view(stored).status_reason.startswith("no answer within")
        assert list(ports.paused_probes) == [("one", 80)]

    play(scene, size=1)
