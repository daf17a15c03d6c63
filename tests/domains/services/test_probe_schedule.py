"""When the leader probes an instance and changes its status, with a driven clock."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from unittest.mock import Mock

import pytest

from coordinator.api.leader_tasks import RETRY_MS
from coordinator.domains.services import model
from coordinator.domains.services.probing import PROBES_PER_LANE, Prober
from coordinator_sdk.probes import Grpc, Http, Https, Tcp
from coordinator_sdk.protocol.services import Instance, Probe, ProbeOptions, ServiceRegister
from tests.domains.small_node import SmallLeader, turns

NS, EVERY_MS = "default", 60_000
PROBER = f" (probed by member {SmallLeader.name!r})"


class Leader(SmallLeader):
    """A leader whose probes open no connections.

    Attributes:
        answers: What the next probes of each instance find; they pass after that.
        asked: When each instance was probed.
    """

    def __init__(self) -> None:
        super().__init__(lambda node: Prober(node, self._ask))
        self.answers: dict[str, list[str]] = {}
        self.asked: dict[str, list[int]] = defaultdict(list)
        self.open_session(1)

    async def _ask(self, instance: Instance, options: ProbeOptions) -> str:
        self.asked[instance.instance].append(self.replica.now_ms)
        left = self.answers[instance.instance]
        answer = left.pop(0) if left else ""
        if answer == "timeout":
            raise TimeoutError
        if answer == "hang":
            await asyncio.Event().wait()
        return answer

    def register(self, name: str, *answers: str, failures: int = 3) -> None:
        self.answers[name] = list(answers)
        probe = Probe("tcp", every_ms=EVERY_MS, failures=failures)
        self.execute(ServiceRegister(NS, "web", 1, name, "127.0.0.1", 80, probe=probe))

    def status(self, name: str) -> tuple[str, str]:
        instance = model.instance_view(self.get(model.instance_key(NS, "web", name)))
        return instance.status, instance.status_reason

    async def wait(self, ms: int) -> None:
        self.tick(ms)
        await turns(8)


@pytest.fixture
async def leader() -> AsyncIterator[Leader]:
    made = Leader()
    yield made
    made.replica.is_leader = False
    await made.wait(0)
    assert not made.containment.failures


async def test_a_new_leader_spreads_its_probes_over_the_interval(leader: Leader) -> None:
    """An instance that registers later is probed at once."""
    for name in "abcdefgh":
        leader.register(name)
    for _ in range(2 * EVERY_MS // 1000 + 1):
        await leader.wait(1000)
    assert [second - first for first, second in leader.asked.values()] == [EVERY_MS] * 8
    assert len({first for first, _ in leader.asked.values()}) > 4
    leader.register("new")
    await leader.wait(0)
    assert leader.asked["new"] == [leader.replica.now_ms]


async def test_only_consecutive_failures_make_an_instance_critical(leader: Leader) -> None:
    await leader.wait(0)
    leader.register("a", "", "down", "down", "", "down", "down", "still down", "")
    statuses = []
    for _ in range(8):
        await leader.wait(EVERY_MS)
        statuses.append(leader.status("a"))
    assert statuses == [
        *[("passing", "")] * 6,
        ("critical", f"still down{PROBER}"),
        ("passing", ""),
    ]


async def test_a_probe_that_times_out_is_repeated_at_once(leader: Leader) -> None:
    await leader.wait(0)
    leader.register("a", "", *["timeout"] * 4)
    await leader.wait(0)
    for ms in (EVERY_MS, 0, 0, 0):
        await leader.wait(ms)
    assert leader.asked["a"] == [0, *[EVERY_MS] * 3]
    assert leader.status("a") == ("critical", f"no answer within 30 s{PROBER}")


async def test_a_new_leader_that_also_sees_a_failure_writes_nothing(leader: Leader) -> None:
    """The reason keeps naming the member that saw the failure first, until a probe passes."""
    await leader.wait(0)
    leader.register("a", *["down"] * 4, failures=1)
    await leader.wait(0)
    assert leader.proposed == 1
    leader.name, leader.leader_task = "successor", Prober(leader, leader._ask)  # type: ignore[arg-type]
    while leader.answers["a"]:
        await leader.wait(EVERY_MS)
    assert (leader.proposed, leader.status("a")) == (1, ("critical", f"down{PROBER}"))
    await leader.wait(EVERY_MS)
    assert leader.status("a") == ("passing", "")
    leader.answers["a"] = ["down"]
    await leader.wait(EVERY_MS)
    assert "successor" in leader.status("a")[1]


async def test_a_member_that_leads_again_resumes_its_probes(leader: Leader) -> None:
    await leader.wait(0)
    leader.register("a", "", "down", failures=1)
    await leader.wait(0)
    leader.replica.is_leader = False
    await leader.wait(EVERY_MS)
    assert leader.asked["a"] == [0]
    leader.replica.is_leader = True
    for ms in (0, EVERY_MS):
        await leader.wait(ms)
    assert leader.status("a") == ("critical", f"down{PROBER}")


async def test_instances_that_hang_delay_no_healthy_one(leader: Leader) -> None:
    await leader.wait(0)
    leader.register("healthy")
    for number in range(PROBES_PER_LANE + 1):
        leader.register(str(number), "timeout", "hang")
    for ms in (0, 0, 0, EVERY_MS, EVERY_MS):
        await leader.wait(ms)
    assert len(leader.asked.pop("healthy")) == 3
    assert sorted(map(len, leader.asked.values())) == [1, *[2] * PROBES_PER_LANE]


async def test_an_instance_that_cannot_be_read_is_tried_again_later(
    leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    await leader.wait(7)
    leader.register("a")
    with monkeypatch.context() as patch:
        patch.setattr(model, "decode_probe_options", Mock(side_effect=ValueError))
        patch.setattr(leader, "containment", Mock())
        await leader.wait(0)
    for ms in (RETRY_MS - 1, 1):
        await leader.wait(ms)
    assert leader.asked["a"] == [7 + RETRY_MS]


@pytest.mark.parametrize("probe", [Tcp(), Http("/"), Https(), Grpc()])
def test_every_probe_of_the_sdk_has_the_same_defaults(probe: Tcp | Http | Grpc) -> None:
    assert (probe.every, probe.failures, probe.successes) == (10, 3, 1)
