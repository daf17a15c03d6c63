"""A member that was added joins with the settings that it was given, whatever has changed since."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from coordinator_sdk.protocol.cluster import MemberAdd, MemberRemove
from coordinator_sdk.protocol.kv import Put
from tests.simulation.administration import member_of
from tests.simulation.cluster import Host
from tests.support.virtual import VirtualCluster, play

pytestmark = [pytest.mark.medium, pytest.mark.parametrize("state", ["existing", "auto"])]


async def add(members: VirtualCluster, state: str, *, is_learner: bool = False) -> Host:
    """Add a member, and configure it as `member add` prints, or from the template for `auto`."""
    leader, host = members.leader(), members.cluster.add_host()
    urls, member = list(host.config.listen_peer_urls), member_of(host)
    outcome = await leader.execute(MemberAdd(urls, is_learner=is_learner, member=member))
    assert outcome.error is None
    printed = ",".join(
        f"{host.name if each.member == member else each.name}={each.peer_urls[0]}"
        for each in leader.members()
    )
    initial = leader.config.initial_cluster if state == "auto" else printed
    host.config = replace(host.config, initial_cluster=initial, initial_cluster_state=state)
    host.is_removed = False
    return host


async def start(members: VirtualCluster, host: Host) -> None:
    """Start a member without letting the simulator update its settings, and write through it."""
    # A follower that lags behind would still agree with outdated settings.
    index = members.leader().machine.index
    await members.until(lambda: all(each.machine.index >= index for each in members.followers()))
    with patch.object(members.cluster, "initial_cluster", lambda: host.config.initial_cluster):
        host.boot()
    node = members.cluster.nodes[-1]
    await members.until(lambda: host.is_serving or host.has_ended)
    assert node.failure is None
    assert (await node.execute(Put(b"a", b"1"))).error is None


def kill_a_follower(members: VirtualCluster) -> Host:
    """Kill a member that does not lead, and return its machine."""
    host = next(host for host in members.hosts if not host.is_leading)
    host.kill()
    return host


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
@pytest.mark.parametrize("is_learner", [False, True])
def test_a_member_is_added_before_an_added_voter_starts(
    state: str, is_learner: bool, order: tuple[int, int]
) -> None:
    """Either of them can start first, and does not wait for the other."""

    async def scene(members: VirtualCluster) -> None:
        added = [await add(members, state), await add(members, state, is_learner=is_learner)]
        for position in order:
            await start(members, added[position])

    play(scene)


@pytest.mark.parametrize(("size", "is_learner"), [(3, True), (5, False)])
def test_a_member_joins_while_a_voter_is_down(state: str, size: int, is_learner: bool) -> None:
    """The voters that sufficed to add it also suffice for it to join."""

    async def scene(members: VirtualCluster) -> None:
        kill_a_follower(members)
        await start(members, await add(members, state, is_learner=is_learner))

    play(scene, size)


def test_a_dead_voter_is_removed_before_its_replacement_starts(state: str) -> None:
    """The settings of the replacement still list the removed voter."""

    async def scene(members: VirtualCluster) -> None:
        dead = kill_a_follower(members)
        replacement = await add(members, state)
        assert (await members.leader().execute(MemberRemove(member_of(dead)))).error is None
        await start(members, replacement)

    play(scene, 5)
