"""A single server refuses settings that list other members, unless it once had some."""

import random
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.node.bootstrap import resolver
from coordinator.node.snapshots.restore import force_new_cluster, restore_directory, restored_origin
from coordinator.storage import tables
from coordinator.storage.errors import DirectoryForeign
from coordinator_sdk.protocol.cluster import MemberAdd, MemberRemove
from tests.node.bootstrap.booting import CLUSTER, URLS, booted, closed, config
from tests.node.nameserver import name_server
from tests.node.running import copied, running

pytestmark = pytest.mark.medium


async def tried_alone(folder: Path) -> Path:
    async with running(folder / "alone") as node:
        await node.save_backup(folder / "backup.db")
    return folder / "alone"


async def restored(folder: Path, members: str = "", urls: tuple[str, ...] = ()) -> Path:
    await tried_alone(folder)
    origin = restored_origin("a", members, "t", urls, random.getrandbits)
    await restore_directory(str(folder / "backup.db"), str(folder / "a"), DOMAINS, origin)
    return folder / "a"


async def restored_at_its_url(folder: Path) -> Path:
    return await restored(folder, urls=(URLS["a"],))


async def restored_with_the_others(folder: Path) -> Path:
    return await restored(folder, CLUSTER, (URLS["a"],))


async def growing(folder: Path) -> Path:
    """Return what a crash leaves just after a member was added, which may be only in the log."""
    async with running(await tried_alone(folder)) as node:
        await node.execute(MemberAdd([URLS["b"]], "b", member=7))
        return copied(folder / "alone", folder / "crashed")


async def shrunk(folder: Path) -> Path:
    async with running(folder / "a") as node:
        await node.execute(MemberAdd([URLS["b"]], "b", member=7))
        await node.execute(MemberRemove(7))
    return folder / "a"


async def recovered(folder: Path, url: str = URLS["a"]) -> Path:
    await closed(await booted(config(folder / "a")))
    assert await force_new_cluster(str(folder / "a"), DOMAINS, random.getrandbits, [url])
    return folder / "a"


async def recovered_elsewhere(folder: Path) -> Path:
    return await recovered(folder, "http://127.0.0.1:14")


def as_of_earlier_release(data: Path) -> None:
    """Remove the record of a recovery, and the digests that would reveal that."""
    with closing(sqlite3.connect(data / "state.db")) as database, database:
        database.execute("DELETE FROM meta WHERE name IN ('is_forced', ?)", [tables.DIGESTS_NAME])


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("make", [tried_alone, restored, restored_at_its_url])
async def test_a_server_that_was_always_alone_refuses_them(tmp_path: Path, make, is_old: bool):
    data = await make(tmp_path)
    if is_old:
        as_of_earlier_release(data)
    with pytest.raises(DirectoryForeign, match="--initial-cluster lists 3 members"):
        await booted(config(data))
    for members in ("", f"a={URLS['a']},a={URLS['b']}", "malformed"):
        await closed(await booted(config(data, initial_cluster=members)))


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize(
    "make", [restored_with_the_others, growing, shrunk, recovered, recovered_elsewhere]
)
async def test_any_other_member_restarts_with_them(tmp_path: Path, make, is_old: bool):
    data = await make(tmp_path)
    if is_old:
        as_of_earlier_release(data)
    member = await closed(await booted(config(data)))
    assert member.identity.member_id in member.machine.conf_state.voters


async def test_members_in_dns_count_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Missing records block no restart."""
    data = await restored(tmp_path)
    records = [resolver.Srv(target="127.0.0.1", port=port) for port in (11, 12)]
    async with name_server({"_coordinator-server._tcp.two.example": records}) as server:
        monkeypatch.setattr(resolver, "system_servers", lambda: [server.address])
        with pytest.raises(DirectoryForeign, match="--discovery-srv lists 2 members"):
            await booted(config(data, initial_cluster="", discovery_srv="two.example"))
        await closed(await booted(config(data, initial_cluster="", discovery_srv="none.example")))
