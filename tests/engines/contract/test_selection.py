"""An engine pass keeps the tests that start a member, and cannot drop one unnoticed."""

from pathlib import Path

import pytest

from coordinator.config import Config
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.node import Node
from coordinator_sdk.testing import CoordinatorProcess
from tests.engines.contract import selection
from tests.support import member


class Harness:
    def start(self, folder: Path):
        return lambda: member.running(folder)


@pytest.fixture
def harness() -> Harness:
    return Harness()


def test_a_member_is_found_through_fixtures_classes_and_modules(request, harness) -> None:
    assert selection.has_member(request.node)


@pytest.mark.parametrize(("helper", "starts"), [(member.running, True), (member.few, False)])
def test_each_case_is_judged_by_its_parameters(request, helper, starts) -> None:
    assert selection.has_member(request.node) is starts


def test_an_overlooked_member_fails_its_test(tmp_path: Path) -> None:
    with selection.members_forbidden():
        with pytest.raises(AssertionError, match="STARTERS"):
            CoordinatorProcess(tmp_path).start()
        with pytest.raises(AssertionError, match="STARTERS"):
            Node(Config(data_dir=str(tmp_path)), [], RaftEngine())
