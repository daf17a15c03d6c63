"""A crowd of visitors delays their work, and does not make any of them reconnect."""

from __future__ import annotations

import pytest
from websockets.exceptions import ConnectionClosed

from coordinator.server.websocket.screening import PROMPT_PINGS_MAX
from coordinator_sdk.protocol.cluster import Hello, Ping
from coordinator_sdk.protocol.codec import JSON, MSGPACK
from coordinator_sdk.protocol.frames import Result
from coordinator_sdk.protocol.topics import TopicList
from tests.api.admission.visitors import bearer, outcome, site
from tests.support.waiting import until

pytestmark = pytest.mark.medium


def hold_turns(member, monkeypatch):
    """Make untrusted work wait, as if a crowd were ahead of it, and return that work."""
    waiting = []
    monkeypatch.setattr(member.node.untrusted_turns, "run", lambda _, work: waiting.append(work))
    return waiting


@pytest.mark.parametrize("codec", [JSON, MSGPACK])
async def test_only_a_few_pings_overtake_the_crowd(tmp_path, monkeypatch, codec):
    async with (
        site(tmp_path) as server,
        server.member.web_socket(
            codec, additional_headers=bearer(await server.token("al"))
        ) as socket,
    ):
        waiting = hold_turns(server.member, monkeypatch)
        *_, connection = server.member.serving.websockets
        assert connection._timer is not None
        connection._timer.cancel()  # The allowance is renewed at each tick.
        for _ in range(PROMPT_PINGS_MAX):
            assert isinstance(await outcome(socket, Ping()), Result)
        await socket.send(Ping())
        await until(lambda: waiting)


async def test_a_hello_that_waits_for_its_turn_gets_one_more_interval(tmp_path, monkeypatch):
    async with site(tmp_path) as server, server.member.web_socket(greet=False) as socket:
        waiting = hold_turns(server.member, monkeypatch)
        *_, connection = server.member.serving.websockets
        await socket.send(Hello())
        await until(lambda: waiting)
        connection._tick()
        assert not connection.is_closed
        connection._tick()
        assert connection.is_closed
        with pytest.raises(ConnectionClosed):
            await socket.item()


async def test_a_visitor_whose_request_waits_hears_from_the_member(tmp_path, monkeypatch):
    async with site(tmp_path) as server, server.socket("al") as socket:
        hold_turns(server.member, monkeypatch)
        await socket.send(TopicList("default"))
        _, items = socket.codec.decode_frame(await socket.inner.recv())
        assert not items
