"""What the leader remembers about silent members; tests/sdk/connection covers the reports."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

from coordinator.engines.raft.silence_watch import SilenceWatch
from coordinator.wire.raft import ConfState


def test_a_silent_member_is_forgotten_once_it_is_removed() -> None:
    core: Any = SimpleNamespace(id=1, is_leader=True)
    core.configuration = ConfState(voters=(1,), learners=(2,))
    reports = Mock()
    watch = SilenceWatch(core, {}, reports, timeout_ms=1000)
    for now_ms in range(0, 2000, 100):
        watch.tick(now_ms)
    reports.publish.assert_called_once_with([2], [])

    core.configuration = ConfState(voters=(1,))
    watch.tick(2000)
    assert watch._reported == {}
