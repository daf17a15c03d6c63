"""Membership changes over HTTP and the WebSocket, and their errors."""

from pathlib import Path
from typing import Any

import pytest

from coordinator.replica.effects import VALID_MS
from coordinator.state.machine.members import Member
from coordinator_sdk.errors import OutcomeUnknown
from coordinator_sdk.protocol.cluster import (
    ClientRegister,
    ClusterMembers,
    ClusterMembersResult,
    LeaderMove,
    MemberAdd,
    MemberChangeResult,
    MemberRemove,
)
from tests.support.cluster import together
from tests.support.member import Running
from tests.support.waiting import until

URL = "http://127.0.0.1:31999"
pytestmark = pytest.mark.asyncio(loop_scope="module")


async def test_members_are_added_and_removed_over_http(member: Running) -> None:
    """A learner is added, listed, moved and removed over HTTP; its id is never reused."""
    body: dict[str, Any] = {"peer_urls": [URL + "/"], "name": "second"}
    added = await member.request("POST", "/v1/cluster/members", body)
    assert added.status == 201
    new = added.json["member"]
    assert new["peer_urls"] == [URL]
    assert (new["name"], new["is_learner"], new["is_started"]) == ("second", True, False)
    assert [one["member"] for one in added.json["members"]] == sorted(
        [new["member"], f"{member.node.member_id:016x}"]
    )
    path = f"/v1/cluster/members/{new['member']}"

    again = await member.request("POST", "/v1/cluster/members", body)
    assert (again.status, again.json["error"]["code"]) == (409, "already_exists")
    early = await member.request("POST", f"{path}/promote")
    assert early.status == 409

    moved = await member.request("PUT", path, {"peer_urls": ["http://127.0.0.1:31998"]})
    assert moved.json["member"]["peer_urls"] == ["http://127.0.0.1:31998"]
    listed = (await member.request("GET", "/v1/cluster/members")).json["members"]
    assert moved.json["member"] in listed

    removed = await member.request("DELETE", path)
    assert removed.status == 200
    assert [one["member"] for one in removed.json["members"]] == [f"{member.node.member_id:016x}"]
    for method, target in (("DELETE", path), ("POST", f"{path}/promote")):
        gone = await member.request(method, target)
        assert (gone.status, gone.json["error"]["code"]) == (404, "not_found")
    back = await member.request("POST", "/v1/cluster/members", body | {"member": new["member"]})
    assert back.json["error"]["details"]["removed"] is True


WRONG = [
    ([], "peer_urls"),
    (["notaurl"], "peer_urls[0]"),
    ([URL, "http://127.0.0.1"], "peer_urls[1]"),
    (["http://127.0.0.1:1/path"], "peer_urls[0]"),
    ([f"http://127.0.0.1:{port}" for port in range(1, 18)], "peer_urls"),
]


@pytest.mark.parametrize(("urls", "field"), WRONG)
async def test_invalid_peer_urls_are_rejected(member: Running, urls: list[str], field: str) -> None:
    """Invalid peer URLs are rejected with the field's name before they reach the log."""
    index = await member.quiet_index()
    answer = await member.request("POST", "/v1/cluster/members", {"peer_urls": urls})
    assert answer.status == 400
    assert answer.json["error"]["details"]["field"] == field
    assert member.node.machine.index == index


async def test_the_last_voter_cannot_be_removed(member: Running) -> None:
    """The only voter can neither be removed nor transfer its leadership."""
    path = f"/v1/cluster/members/{member.node.member_id:016x}"
    answer = await member.request("DELETE", path)
    assert answer.status == 409
    assert "not enough started members" in answer.json["error"]["message"]
    moved = await member.request("POST", "/v1/cluster/move-leader", {})
    assert (moved.status, moved.json["error"]["code"]) == (503, "unavailable")
    itself = {"member": f"{member.node.member_id:016x}"}
    stays = await member.request("POST", "/v1/cluster/move-leader", itself)
    assert stays.json == {"former": itself["member"], "leader": itself["member"]}


async def test_members_change_over_the_web_socket(member: Running) -> None:
    """The WebSocket serves the same operations; a repeated request adds no second member."""
    async with member.web_socket() as socket:
        added = await socket.call(MemberAdd([URL]), MemberChangeResult)
        socket.next_id -= 1
        again = await socket.call(MemberAdd([URL]), MemberChangeResult)
        assert again == added
        listed = await socket.call(ClusterMembers(), ClusterMembersResult)
        assert listed.members == added.members
        refused = await socket.call(LeaderMove(9))
        assert refused.message == "etcdserver: bad leader transferee"
        removed = await socket.call(MemberRemove(added.member.member), MemberChangeResult)
        assert removed.member == added.member


async def test_frames_signal_a_membership_change(member: Running) -> None:
    """Frames carry a number that changes when the membership does."""
    async with member.web_socket() as socket:
        added = await socket.call(MemberAdd([URL]), MemberChangeResult)
        assert socket.header is not None
        before = socket.header.members
        await socket.call(ClusterMembers())
        assert socket.header.members == before
        await socket.call(MemberRemove(added.member.member))
        assert socket.header.members != before


async def test_the_greeting_lists_the_urls_of_all_members(member: Running) -> None:
    """The greeting lists all client URLs: the member's own first, then the others in rotation."""
    node = member.node
    own = list(node.config.advertise_client_urls)
    table = node.machine.members
    others = {node.member_id - 1: "http://b:1", node.member_id + 1: "http://a:1"}
    for number, url in others.items():
        table[number] = Member(number, "", [url], 1, 1)
    try:
        assert node.client_urls() == [*own, "http://a:1", "http://b:1"]
        assert node.client_urls(others_only=True) == ["http://a:1", "http://b:1"]
        async with member.web_socket(greet=False) as socket:
            hello = await socket.greet()
            assert hello.endpoints == [*own, "http://a:1", "http://b:1"]
    finally:
        for number in others:
            del table[number]


@pytest.mark.medium
async def test_idle_clients_learn_of_member_changes(hasty: Running) -> None:
    """A client that sends nothing gets a frame without items when the members have changed."""
    async with hasty.web_socket() as socket:
        assert socket.header is not None
        before = socket.header.members
        hasty.node.machine.members_version += 1
        header, items = socket.codec.decode_frame(await socket.inner.recv())
        assert items == []
        assert header.members != before


@pytest.mark.medium
async def test_a_retried_member_removal_cannot_break_quorum(tmp_path: Path) -> None:
    """While one voter is down, a healthy one is not removed, not even by a retry on another
    connection."""
    async with together(tmp_path) as cluster:
        node = cluster.members[cluster.leader()].node
        down, working = (name for name, one in cluster.members.items() if one.node is not node)
        cluster.cut_off(down)
        await until(lambda: len(node.cluster.reachable_members()) == 1)
        await node.execute(ClientRegister(5))
        removal = MemberRemove(cluster.members[working].node.member_id)
        almost_late = {"sent_ms": node.replica.now_ms - VALID_MS + 100}
        with pytest.raises(OutcomeUnknown):
            await node.execute(removal, client=5, sequence=1, in_doubt=True, **almost_late)
        assert len(node.machine.conf_state.voters) == 3
