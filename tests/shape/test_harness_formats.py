"""Every harness starts at the current cluster format; a test of an older one asks for it."""

from __future__ import annotations

import ast
from collections.abc import Callable
from pathlib import Path

import pytest

from coordinator.domains.locks.commands import DOMAIN
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import FORMAT
from tests.domains.fake_txn import FakeMachine
from tests.domains.small_node import Small, SmallNode
from tests.engines.shared.replicas import replica
from tests.engines.shared_core.memory import MemoryLog, MemorySystem
from tests.engines.shared_core.replicas import Cluster
from tests.node.replicas import Replicas
from tests.node.running import running
from tests.simulation.lives import Life
from tests.support.formats import new_machine
from tests.support.stepped import SteppedMember
from tests.support.virtual import VirtualCluster, play

TESTS = Path(__file__).parents[1]
HARNESSES: dict[str, Callable[..., Machine]] = {
    "new_machine": new_machine,
    "FakeMachine": lambda **options: FakeMachine(DOMAIN, **options).state,
    "SmallNode": lambda **options: SmallNode(**options).machine,
    "Small": lambda **options: Small(**options).node.machine,
    "SteppedMember": lambda **options: SteppedMember(**options).machine,
    "Replicas": lambda **options: Replicas(**options).leader.machine,
    "Cluster": lambda **options: Cluster(**options).duty_replica.machine,
}
BUILDS_MACHINES = {"support/formats.py", "releases/test_formats.py"}
"""The files that may keep a bare `Machine`. The second one only reads its declarations."""


@pytest.mark.parametrize("name", HARNESSES)
def test_a_harness_starts_at_the_current_format_unless_asked(name: str) -> None:
    """A test that says nothing about formats tests the behavior that users get."""
    assert HARNESSES[name]().format == FORMAT
    assert HARNESSES[name](format=FORMAT - 1).format == FORMAT - 1


def test_simulated_members_start_at_the_current_format() -> None:
    """A scene, and the first life of a cluster that is restored later, begin at that format."""

    async def scene(members: VirtualCluster) -> None:
        assert {members.node(number).machine.format for number in range(3)} == {FORMAT}

    play(scene)
    assert {machine.format for machine in Life(0, None).machines} == {FORMAT}


async def test_running_nodes_start_at_the_current_format(tmp_path: Path) -> None:
    """A test gets a node of either engine only once its new cluster has reached that format."""
    async with running(tmp_path / "raft") as node:
        assert node.machine.format == FORMAT
    async with replica(tmp_path / "shared", MemoryLog(MemorySystem())) as node:
        assert node.machine.format == FORMAT


def keeps_a_bare_machine(source: str) -> bool:
    """Return whether a module builds a `Machine` for more than reading one of its attributes."""
    if f"from {Machine.__module__} import" not in source or "Machine(" not in source:
        return False
    nodes = list(ast.walk(ast.parse(source)))
    only_read = {node.value for node in nodes if isinstance(node, ast.Attribute)}
    return any(
        isinstance(node, ast.Call) and ast.unparse(node.func) == "Machine" and node not in only_read
        for node in nodes
    )


def test_no_test_runs_a_bare_machine() -> None:
    """A bare `Machine` has format 1, so tests and new harnesses call `new_machine` instead."""
    found = {
        path.relative_to(TESTS).as_posix()
        for path in TESTS.rglob("*.py")
        if keeps_a_bare_machine(path.read_text())
    }
    assert found == BUILDS_MACHINES
