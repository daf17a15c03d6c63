"""Bootstrapping a member: as an initial member, by joining later, or being refused."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from coordinator.config import Config, ConfigError, resolve
from coordinator.engines.raft import boot
from coordinator.node.bootstrap import bootstrap
from coordinator.node.bootstrap.bootstrap import Inquire
from coordinator.node.bootstrap.initial_cluster import InitialCluster
from coordinator.storage.errors import DirectoryForeign, StateDamaged
from coordinator.wire.peer_description import (
    FORMAT,
    DescribedMember,
    PeerDescription,
    decode_description,
    encode_description,
)
from coordinator.wire.raft import ConfState
from tests.node.bootstrap.booting import CLUSTER, URLS, booted, closed, config
from tests.node.running import config as lone_config
from tests.node.running import copied, lose_state
from tests.replica.cores import core_of

VOTERS = tuple(sorted(map(InitialCluster.parse(CLUSTER, "t").member_id, URLS)))


@pytest.mark.medium
async def test_a_new_cluster_has_all_initial_members_and_a_random_id(tmp_path: Path):
    """The same flags give the same members, but never the same cluster."""
    found = [await closed(await booted(config(tmp_path / name))) for name in ("one", "two")]
    assert found[0].identity.cluster_id != found[1].identity.cluster_id
    for one in found:
        assert one.machine.conf_state == ConfState(voters=VOTERS)
        assert (one.machine.index, one.machine.term) == (boot.FIRST_INDEX, boot.FIRST_TERM)
        assert sorted(one.peers.values()) == [(URLS["b"],), (URLS["c"],)]
    names = {known.name: known.peer_urls for known in found[0].machine.members.values()}
    assert names == {name: [url] for name, url in URLS.items()}


@pytest.mark.medium
async def test_a_restart_takes_the_members_from_the_data_directory(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
):
    """The members are those in the data directory, whatever the flags say by then."""
    first = await closed(await booted(config(tmp_path)))
    again = await closed(await booted(lone_config(tmp_path)))
    assert again.identity == first.identity
    assert again.machine.members == first.machine.members
    assert again.machine.conf_state == first.machine.conf_state
    assert again.peers == first.peers
    [line] = caplog.messages
    assert "coordctl member update" in line


@pytest.mark.medium
async def test_a_restart_with_the_same_flags_logs_nothing(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
):
    """Unchanged flags are not reported."""
    for _ in range(2):
        await closed(await booted(config(tmp_path)))
    assert caplog.messages == []


@pytest.mark.medium
async def test_an_interrupted_first_start_resumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """A first start interrupted between database and log has all members at the next start."""
    first, second = tmp_path / "first", tmp_path / "second"

    async def fails(*_: object) -> None:
        raise RuntimeError("the process ends here")

    with monkeypatch.context() as patch:
        patch.setattr(boot, "write_batch", fails)
        with pytest.raises(RuntimeError):
            await booted(config(first))
    found = await closed(await booted(lone_config(copied(first, second))))
    assert found.machine.conf_state.voters == VOTERS
    assert len(found.machine.members) == 3


async def test_a_member_without_its_database_is_refused(tmp_path: Path):
    """A member that lost its database does not guess who the other members are."""
    await closed(await booted(config(tmp_path)))
    lose_state(tmp_path)
    with pytest.raises(StateDamaged, match="restore a backup"):
        await booted(lone_config(tmp_path))


@pytest.mark.medium
async def test_another_members_directory_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """The unfinished data directory of a single member does not become a cluster member's."""

    async def fails(*_: object) -> None:
        raise RuntimeError("the process ends here")

    with monkeypatch.context() as patch:
        patch.setattr(boot, "_begin_cluster", fails)
        with pytest.raises(RuntimeError):
            await booted(lone_config(tmp_path))
    with pytest.raises(DirectoryForeign, match="not among"):
        await booted(config(tmp_path))


@pytest.mark.medium
async def test_a_single_member_has_unique_ids(tmp_path: Path):
    """Without --initial-cluster a member runs alone, with ids that no other member has."""
    one = await closed(await booted(lone_config(tmp_path / "one")))
    two = await closed(await booted(lone_config(tmp_path / "two")))
    assert one.is_only_voter
    assert one.identity.cluster_id != two.identity.cluster_id
    assert one.identity.member_id != two.identity.member_id
    assert one.peers == {}


WRONG = [
    ({"name": "d"}, "couldn't find local name 'd' in the initial cluster configuration"),
    ({"initial_cluster": "a"}, "'a' does not have the form NAME=URL"),
    ({"initial_cluster": "a=x"}, "invalid peer URL: expected"),
    (
        {"initial_advertise_peer_urls": (URLS["b"],)},
        "--initial-cluster has a=http://127.0.0.1:11 but missing from --initial-advertise-peer",
    ),
    (
        {"initial_advertise_peer_urls": (URLS["a"], "http://127.0.0.1:99")},
        "--initial-advertise-peer-urls has http://127.0.0.1:99 but missing from --initial-cluster",
    ),
    (
        {"initial_advertise_peer_urls": ()},
        "--listen-peer-urls has http://127.0.0.1:2380 but missing",
    ),
    (
        {"initial_cluster": "", "initial_cluster_state": "existing"},
        "--initial-cluster-state existing: requires --initial-cluster",
    ),
]


@pytest.mark.parametrize(("changes", "text"), WRONG, ids=lambda one: str(one)[:40])
def test_contradicting_flags_are_refused(tmp_path: Path, changes: dict[str, Any], text: str):
    """Flags that contradict each other are refused by name."""
    with pytest.raises(ConfigError) as refused:
        bootstrap.initial_cluster(config(tmp_path, **changes))
    assert text in str(refused.value)


@pytest.mark.medium
async def test_refused_flags_leave_nothing_behind(tmp_path: Path):
    """After a start was refused for its flags, the next start bootstraps the cluster."""
    with pytest.raises(ConfigError):
        await booted(config(tmp_path, initial_cluster="a"))
    assert (await closed(await booted(config(tmp_path)))).machine.index != 0


# ---------------------------------------------------------------- joining


def answering(
    members: Sequence[tuple[int, str]], cluster: int = 5, learner: int = 3
) -> tuple[Inquire, list[str]]:
    """Stand for members that answer alike; also gives who was asked."""
    asked: list[str] = []
    description = PeerDescription(
        FORMAT,
        cluster,
        1,
        [DescribedMember(member, "", [url], member == learner, False) for member, url in members],
    )

    async def inquire(url: str) -> bytes:
        asked.append(url)
        if url == URLS["b"]:
            raise ConnectionRefusedError("nobody there")
        return encode_description(description)

    return inquire, asked


MEMBERS = [(1, URLS["a"]), (2, URLS["b"]), (3, URLS["c"])]


def joining(path: Path) -> Config:
    """Give settings of a member that joins."""
    return config(path, "c", initial_cluster_state="existing")


@pytest.mark.medium
async def test_a_joining_member_gets_its_ids_from_a_peer(tmp_path: Path):
    """A joining member gets its ids from any other member, and starts empty."""
    inquire, asked = answering(MEMBERS)
    member = await closed(await booted(joining(tmp_path), inquire))
    assert (member.identity.cluster_id, member.identity.member_id) == (5, 3)
    assert set(asked) == {URLS["a"], URLS["b"]}
    assert member.peers == {1: (URLS["a"],), 2: (URLS["b"],)}
    assert member.machine.index == 0
    assert not member.is_only_voter
    assert member.machine.conf_state == ConfState()
    core = core_of(member.replica)
    for _ in range(100):
        core.tick()
    assert (core.term, core.lead, core.last_index) == (boot.FIRST_TERM, 0, 0)


@pytest.mark.slow
async def test_a_joining_member_resumes_joining_after_a_restart(tmp_path: Path):
    """A member that stopped before it received a snapshot never creates a cluster of its own."""
    inquire, _ = answering(MEMBERS)
    first = await closed(await booted(joining(tmp_path), inquire))
    for flags in (joining(tmp_path), lone_config(tmp_path), config(tmp_path, "c")):
        again = await closed(await booted(flags))
        assert again.identity == first.identity
        assert again.machine.index == 0


@pytest.mark.medium
async def test_joining_retries_until_a_peer_answers(tmp_path: Path):
    """A joining member that cannot get its ids yet asks again."""
    answers: list[Exception | bytes] = [
        ConnectionRefusedError("nobody there"),
        b"\xc1 not a description",
        encode_description(PeerDescription(FORMAT, 5, 1, [])),
        encode_description(
            PeerDescription(FORMAT, 5, 1, [DescribedMember(1, "a", [URLS["a"]], False, True)])
        ),
    ]
    good, _ = answering(MEMBERS)

    async def inquire(url: str) -> bytes:
        if url == URLS["b"] or not answers:
            return await good(url)
        answer = answers.pop(0)
        if isinstance(answer, bytes):
            return answer
        raise answer

    member = await closed(await booted(joining(tmp_path), inquire))
    assert (member.identity.member_id, answers) == (3, [])


@pytest.mark.medium
async def test_a_member_describes_its_cluster(tmp_path: Path):
    """A member's answer to an inquiry holds what a joining member needs."""
    member = await closed(await booted(config(tmp_path)))
    description = decode_description(
        bootstrap.describe(member.identity, member.machine, core_of(member.replica))
    )
    assert (description.cluster, description.member) == (
        member.identity.cluster_id,
        member.identity.member_id,
    )
    assert {tuple(one.peer_urls) for one in description.members} == {
        (url,) for url in URLS.values()
    }


@pytest.mark.parametrize(
    ("flag", "is_default"),
    [("name", True), ("listen-peer-urls", False), ("initial-advertise-peer-urls", False)],
)
def test_either_peer_flag_chooses_an_address(flag: str, is_default: bool):
    """Only a server with neither flag starts without listening for a former cluster."""
    settings = resolve({flag: "a" if is_default else "http://localhost:2380"}, {})
    assert bootstrap.has_default_address(settings) == is_default
