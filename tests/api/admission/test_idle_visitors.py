"""A visitor's ping is cheap, and is still validated and counted."""

import json
from unittest import mock

import pytest

from coordinator.server.websocket.outline import lone_operation
from coordinator_sdk.protocol.cluster import Ping
from coordinator_sdk.protocol.codec import DECODE_ERRORS
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED, Result
from tests.api.admission.visitors import bearer, outcome, site


@pytest.mark.parametrize(
    ("text", "is_named"),
    [
        (b'[0,[[1,["ping"]]]]', False),
        (b'[0,[[1,["ping"]]],7]', False),
        (b'{"id":1,"op":"ping"}', True),
        (b' [{"id":1,"op":"ping","params":{}}]', True),
    ],
)
def test_a_lone_ping_is_recognized(text, is_named):
    assert lone_operation(text, is_binary=False, is_named=is_named) == "ping"


@pytest.mark.parametrize(
    ("text", "is_named"),
    [
        (b'[0,[[1,["ping"]],[2,["topics.list"]]]]', False),
        (b'[{"id":1,"op":"ping"},{"id":2,"op":"topics.list"}]', True),
    ],
)
def test_no_other_request_travels_with_a_lone_ping(text, is_named):
    with pytest.raises(DECODE_ERRORS):
        lone_operation(text, is_binary=False, is_named=is_named)


@pytest.mark.medium
async def test_a_ping_is_counted_without_a_recount_of_the_buffers(tmp_path):
    async with site(tmp_path) as server, server.socket("al") as socket:
        serving = server.member.serving
        await outcome(socket, Ping())
        with mock.patch.object(serving.quotas.untrusted_buffers, "hold") as hold:
            assert isinstance(await outcome(socket, Ping()), Result)
        hold.assert_not_called()
        assert serving.dispatcher.served["ping"] == 2
        assert serving.quotas.untrusted_buffers.total == 0


@pytest.mark.medium
async def test_an_invalid_ping_is_refused(tmp_path):
    async def answer_to(**request):
        await socket.inner.send(json.dumps(request))
        async for text in socket.inner:
            if (message := json.loads(text)).get("id") == request["id"]:
                return message

    async with (
        site(tmp_path) as server,
        server.member.web_socket(
            greet=False,
            subprotocols=[SUBPROTOCOL_NAMED],
            additional_headers=bearer(await server.token("al")),
        ) as socket,
    ):
        assert "error" not in await answer_to(id=1, op="ping")
        refusal = await answer_to(id=2, op="ping", params={"color": "red"})
        assert refusal["error"]["code"] == "invalid_request"


@pytest.mark.medium
async def test_an_idle_visitor_who_becomes_trusted_leaves_the_limits(tmp_path):
    async with site(tmp_path) as server, server.socket("al") as socket:
        *_, connection = server.member.serving.websockets
        await outcome(socket, Ping())
        assert connection.output.account
        assert (await server.request("PUT", "/v1/users/al/roles/root")).status == 200
        await outcome(socket, Ping())
        assert not connection.output.account
