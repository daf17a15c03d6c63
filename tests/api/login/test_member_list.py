"""Every user may list the members, and sees no more than etcd's open ``MemberList`` shows."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from coordinator.all_domains import apis
from coordinator_sdk.errors import Unauthenticated
from coordinator_sdk.protocol.auth import AuthInit
from coordinator_sdk.protocol.cluster import ClusterMembers, MemberAdd, MemberInfo
from coordinator_sdk.protocol.search import NameSearch
from tests.api.people import ROOT, allow, ask
from tests.support.member import Running, running

PEER_URLS = ["http://127.0.0.1:1"]


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Running]:
    """A member with authentication on, and with a learner that has not started."""
    async with running(tmp_path, domains=apis()) as made:
        await made.node.execute(AuthInit(password_hash="hash"))
        await ask(made, ROOT, MemberAdd(PEER_URLS, "planned", promote_when_ready=True))
        await allow(made, "operator", "cluster:read")
        await allow(made, "application", "session:open")
        await allow(made, "visitor", "topic:read")
        yield made


async def members_for(member: Running, user: str) -> list[MemberInfo]:
    """Return the voter and the learner, as a user sees them."""
    listed = (await ask(member, user, ClusterMembers())).members
    return sorted(listed, key=lambda each: each.is_learner)


async def test_each_caller_sees_its_own_part_of_the_list(member: Running) -> None:
    """The expected values name every field that is shown, so a new field needs a decision."""
    voter, learner = await members_for(member, ROOT)
    assert (learner.name, learner.promote_when_ready) == ("planned", True)
    assert voter.name
    assert voter.client_urls
    as_in_etcd = [
        MemberInfo(voter.member, voter.name, voter.peer_urls, voter.client_urls),
        MemberInfo(learner.member, "", PEER_URLS, is_learner=True, is_started=False),
    ]
    assert await members_for(member, "application") == as_in_etcd
    without_peers = [replace(each, peer_urls=[]) for each in as_in_etcd]
    assert await members_for(member, "visitor") == without_peers
    assert await members_for(member, "operator") == [voter, learner]
    with pytest.raises(Unauthenticated):
        await members_for(member, "")


async def test_searching_for_members_needs_permission_to_read_the_cluster(member: Running) -> None:
    """The search would reveal the name that the list hides."""
    search = NameSearch(text="planned")
    assert (await ask(member, "operator", search)).names
    assert not (await ask(member, "application", search)).names
