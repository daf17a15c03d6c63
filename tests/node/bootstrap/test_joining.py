"""When a member with an empty data directory may join a cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from coordinator.node.bootstrap.bootstrap import Origin, describe
from coordinator.node.bootstrap.first_start import join_if_safe
from coordinator.replica.effects import Proposal, envelope_of
from coordinator.storage.errors import StateDamaged
from coordinator.wire.command import MemberPublish
from coordinator.wire.peer_description import (
    FORMAT,
    DescribedMember,
    PeerDescription,
    decode_description,
)
from coordinator.wire.raft import Entry
from coordinator_sdk.protocol.kv import Put
from tests.node.bootstrap.booting import URLS, booted, closed, config
from tests.node.running import lose_state
from tests.replica.cores import core_of, log_of

OTHERS = [
    DescribedMember(1, "a", [URLS["a"]], False, True),
    DescribedMember(2, "b", [URLS["b"]], False, True),
]
NEW_VOTER = DescribedMember(3, "c", [URLS["c"]], False, False)
USED_VOTER = DescribedMember(3, "c", [URLS["c"]], False, True)
NEW_LEARNER = DescribedMember(4, "c", [URLS["c"]], True, False)
EMPTY = PeerDescription(FORMAT, 0, 0, [])
UNUSED = [DescribedMember(n, "", [url], False, False) for n, url in enumerate(URLS.values(), 1)]
JUST_CREATED = PeerDescription(FORMAT, 5, 1, UNUSED)


def listing(*own: DescribedMember, cluster: int = 5) -> PeerDescription:
    """Describe a cluster of two other members and these."""
    return PeerDescription(FORMAT, cluster, 1, [*OTHERS, *own])


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        ({"a": listing(NEW_LEARNER)}, 4),
        ({"a": listing(NEW_LEARNER), "b": listing(USED_VOTER)}, 4),
        ({"a": listing(NEW_VOTER), "b": listing(NEW_VOTER)}, 3),
        ({"a": listing(NEW_VOTER), "b": EMPTY}, f"start {URLS['b']}"),
        ({"a": listing(NEW_VOTER)}, f"start {URLS['b']}"),
        ({"a": JUST_CREATED, "b": EMPTY}, 3),
        ({"a": JUST_CREATED}, f"start {URLS['b']}"),
        ({"a": listing(NEW_VOTER), "b": listing(USED_VOTER)}, "has run at this address"),
        ({"a": listing(NEW_VOTER), "b": listing(NEW_LEARNER)}, "disagree"),
        ({"a": listing(NEW_LEARNER), "b": listing(cluster=6)}, "different clusters"),
        ({"a": listing()}, "coordctl member add"),
    ],
)
def test_only_an_id_that_never_ran_is_taken(
    answers: dict[str, PeerDescription], expected: int | str
) -> None:
    """A member joins under an id that has never run, and otherwise says why it waits."""
    by_url = {
        URLS[name]: structs.replace(answer, member=answer.member and "abc".index(name) + 1)
        for name, answer in answers.items()
    }
    outcome = join_if_safe([URLS["c"]], by_url)
    if isinstance(expected, str):
        assert isinstance(outcome, str)
        assert expected in outcome
    else:
        assert isinstance(outcome, Origin)
        assert (outcome.member_id, outcome.cluster_id, outcome.is_joining) == (expected, 5, True)


@pytest.mark.parametrize(
    ("views", "joins"),
    [
        ({1: "new", 2: "new", 4: "new"}, True),
        ({1: "new", 2: "new"}, False),
        ({1: "new", 2: "new", 4: "empty"}, False),
        ({1: "new", 2: "new", 4: "used"}, False),
        ({1: "new", 2: "new", 4: "unlisted"}, False),
        ({1: "new", 2: "new", 4: "grown"}, False),
        ({1: "new", 2: "new", 6: "new"}, False),
    ],
)
def test_a_majority_can_confirm_a_new_voter(views: dict[int, str], joins: bool) -> None:
    """Voter 5 of five is silent. Only voters that list the id as new count, and 6 is a learner."""
    further = [DescribedMember(n, "", [f"http://h{n}:1"], n == 6, False) for n in (4, 5, 6)]
    others = [*OTHERS, *further]
    urls = {each.member: each.peer_urls[0] for each in others}
    members = {
        "new": [*others, NEW_VOTER],
        "empty": [],
        "used": [*others, USED_VOTER],
        "unlisted": others,
        "grown": [*others, NEW_VOTER, DescribedMember(7, "", ["http://h7:1"], False, False)],
    }
    answers = {
        urls[member]: PeerDescription(FORMAT, 5, member, members[view])
        for member, view in views.items()
    }
    assert isinstance(join_if_safe([URLS["c"]], answers), Origin) == joins


@pytest.mark.medium
async def test_a_start_counts_before_it_is_applied(tmp_path: Path) -> None:
    """Without a leader nothing is applied, and other entries must not keep a new voter waiting."""
    member = await closed(await booted(config(tmp_path)))
    core, machine = core_of(member.replica), member.machine

    def started_after(body: object) -> set[int]:
        data = machine.codec.encode(envelope_of(Proposal(body, None), 1))
        log_of(member.replica).extend([Entry(1, core.last_index + 1, data=data)])
        answer = decode_description(describe(member.identity, machine, core))
        return {each.member for each in answer.members if each.has_started}

    other = min(member.peers)
    assert started_after(Put(b"a", b"1")) == set()
    assert started_after(MemberPublish(other, "b", [], 7, 1, [])) == {other}


@pytest.mark.medium
async def test_a_lost_database_never_creates_a_cluster(tmp_path: Path) -> None:
    """A member that is not an initial one and has lost its database is refused."""
    await closed(await booted(config(tmp_path)))
    lose_state(tmp_path)
    with pytest.raises(StateDamaged, match="member list is lost"):
        await booted(replace(config(tmp_path, "d"), initial_cluster_state="auto"))
