"""Background passes pause when their time is spent, and still finish."""

from __future__ import annotations

from itertools import count
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from coordinator.node.clients import time_budget
from coordinator_sdk.protocol.kv import Put, Watch
from tests.support.member import running
from tests.support.users import KEYS, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium


@pytest.fixture(autouse=True)
def slow_member(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each item of a pass take a second."""
    monkeypatch.setattr(time_budget, "perf_counter", count().__next__)


async def test_reauthorization_pauses_between_the_streams_of_a_connection(tmp_path: Path) -> None:
    """All streams of a deleted user end, but not in one turn."""
    async with guarded(tmp_path) as auth_server:
        await auth_server.add_user("ana", KEYS)
        async with auth_server.socket("ana") as socket:
            await socket.answers(await socket.send(*[Watch(b"app/")] * 5))
            (connection,) = auth_server.member.serving.websockets
            reauthorizer = auth_server.member.serving.reauthorizer
            await until(lambda: not reauthorizer._is_scheduled)
            auth_server.member.node.machine.auth.user_delete("ana")
            reauthorizer.tick()
            assert len(connection.streams) == 4
            await until(lambda: not connection.streams)


async def test_clients_learn_of_the_leader_in_turns(tmp_path: Path) -> None:
    """Once a leader is found, no further client is sent away."""
    async with running(tmp_path) as member:
        clients = [Mock(greeting=None, slot=Mock(is_standby=False)) for _ in range(3)]
        for client in clients:
            client.reauthorize.return_value = iter(())
        with patch.object(member.serving, "websockets", dict.fromkeys(clients)):
            member.serving._on_leader_lost()
            member.serving._on_leader_found()
            assert [each.output.announce.call_count for each in clients] == [1, 0, 0]
            await until(lambda: clients[-1].output.announce.called)
        assert [each.send_away.call_count for each in clients] == [1, 0, 0]


async def test_the_counts_for_metrics_catch_up_in_turns(tmp_path: Path) -> None:
    """Each turn processes one of three revisions."""
    async with running(tmp_path) as member, member.web_socket() as socket:
        follower = member.app.state.totals
        member.node.on_tick.remove(follower._tick)
        await follower.catch_up()
        with patch.object(follower, "follow", return_value=True):
            for _ in range(3):
                await socket.call(Put(b"k"))
        assert [follower.follow() for _ in range(3)] == [False, False, True]
