"""Credentials after a restore from a backup."""

from __future__ import annotations

import random
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import DOMAINS, apis
from coordinator.node.bootstrap.bootstrap import Origin
from coordinator.node.node import Node
from coordinator.node.snapshots.restore import restore_directory, restored_origin
from coordinator_sdk import Client
from coordinator_sdk.protocol.kv import Put
from tests.api.credentials.keys import private_pem, rsa_key, written
from tests.support.cluster import CLUSTER, NAMES, together
from tests.support.member import few, running
from tests.support.users import COST, KEYS, PASSWORD, Guarded, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("signed_by", ["the cluster", "a key of the settings"])
async def test_a_restore_invalidates_tokens(tmp_path: Path, signed_by: str) -> None:
    """A restore invalidates tokens, whichever key signed them; passwords, roles and API keys stay
    valid."""
    settings: dict[str, Any] = {"jwt_audience": "ours", "password_cost": COST, "limits": few()}
    if signed_by != "the cluster":
        (tmp_path / "keys").mkdir()
        file = written(tmp_path / "keys", "key.pem", private_pem(rsa_key()))
        settings["auth_token"] = f"jwt,priv-key={file},sign-method=RS256"
    async with guarded(tmp_path / "old", **settings) as old:
        await old.add_user("ana", KEYS)
        tokens = {user: await old.token(user) for user in ("root", "ana")}
        api_key = await old.request("POST", "/v1/api-keys", {"user": "ana"})
        key = api_key.json["secret"]
        assert (await old.request("PUT", "/v1/kv/app/a", b"1", token=key)).status == 200
        await old.member.node.save_backup(tmp_path / "backup.db")
    target = str(tmp_path / "new")
    await restore_directory(str(tmp_path / "backup.db"), target, DOMAINS, Origin(1001, 2002))
    async with running(tmp_path / "new", **settings) as member:
        new = Guarded(member, "")
        for token in tokens.values():
            assert (await new.request("GET", "/v1/kv/app/a", token=token)).status == 401
        for user in tokens:
            again = await new.token(user, PASSWORD)
            assert (await new.request("GET", "/v1/kv/app/a", token=again)).status == 200
        assert (await new.request("GET", "/v1/kv/app/a", token=key)).status == 200


async def test_a_token_is_valid_in_only_one_cluster_life(tmp_path: Path) -> None:
    """Even with a shared signing key, no life of a cluster accepts a token of another life, earlier
    or later, running or not."""
    (tmp_path / "keys").mkdir()
    file = written(tmp_path / "keys", "key.pem", private_pem(rsa_key()))
    settings: dict[str, Any] = {"jwt_audience": "ours", "password_cost": COST, "limits": few()}
    settings["auth_token"] = f"jwt,priv-key={file},sign-method=RS256"
    async with AsyncExitStack() as running_on:
        first = await running_on.enter_async_context(guarded(tmp_path / "0", **settings))
        await first.member.node.save_backup(tmp_path / "backup.db")
        lives = [first]
        for life in "12":
            origin = Origin(1001, 2000 + int(life))
            target = tmp_path / life
            await restore_directory(str(tmp_path / "backup.db"), str(target), DOMAINS, origin)
            member = await running_on.enter_async_context(running(target, **settings))
            lives.append(Guarded(member, ""))
        for one in lives:
            token = await one.token("root", PASSWORD)
            answer = [
                (await life.request("GET", "/v1/kv/app/a", token=token)).status for life in lives
            ]
            assert [status != 401 for status in answer] == [life is one for life in lives]


def agree(nodes: list[Node]) -> bool:
    return len({(node.machine.index, node.machine.chain) for node in nodes}) == 1


@pytest.mark.slow
async def test_separately_restored_members_share_one_life(tmp_path: Path) -> None:
    """Three members restored from the same file agree, and issue fencing tokens above those of an
    earlier such cluster, even one restored with the same names and cluster token."""
    async with running(tmp_path / "old") as old:
        await old.node.execute(Put(b"k", b"1"))
        await old.node.save_backup(tmp_path / "backup.db")
    given: list[int] = []
    for life in ("first", "second"):
        for name in NAMES:
            origin = restored_origin(
                name, CLUSTER, "", (f"http://{name}:2380",), random.getrandbits
            )
            (tmp_path / life).mkdir(exist_ok=True)
            target = str(tmp_path / life / name)
            await restore_directory(str(tmp_path / "backup.db"), target, DOMAINS, origin)
        async with together(tmp_path / life, apis(), skip_recovery_wait=True) as cluster:
            nodes = [member.node for member in cluster.members.values()]
            for name in NAMES:
                async with Client(cluster.url(name)) as client, client.locks.lock("job") as lock:
                    given.append(lock.token)
            await until(partial(agree, nodes))
            assert len({node.machine.restore_revision for node in nodes}) == 1
            assert len({node.revision for node in nodes}) == 1
    assert given == sorted(set(given))
