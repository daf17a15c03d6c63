"""Logouts in a cluster that is upgraded from the last release without replicated logouts."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import httpx
import pytest

from coordinator.wire import features
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.releases.engines import Engine, etcd, postgres
from tests.releases.released import release_of, today
from tests.support.users import COST, PASSWORD

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]


def post(member: CoordinatorProcess, path: str, token: str = "", **body: str) -> httpx.Response:
    headers = {"authorization": token} if token else {}
    url = f"{member.url}/v1/{path}"
    return httpx.post(url, json=body, headers=headers, timeout=30, trust_env=False)


def logged_out(member: CoordinatorProcess) -> str:
    """Log in and out at a member; return the token."""
    token: str = post(member, "auth/login", user="root", password=PASSWORD).json()["token"]
    assert post(member, "auth/logout", token).status_code == 204
    return token


def renewed(member: CoordinatorProcess, token: str) -> str:
    """Renew a cookie at a member; return the new token."""
    headers = {"cookie": f"coordinator_session={token}", "origin": member.url}
    headers["x-coordinator-csrf"] = "1"
    answer = httpx.post(f"{member.url}/v1/auth/renew", headers=headers, timeout=30, trust_env=False)
    assert answer.status_code == 200
    return answer.headers["set-cookie"].partition("=")[2].partition(";")[0]


def accepting(members: list[CoordinatorProcess], token: str) -> list[bool]:
    """Return for each member whether it accepts a write with a token."""
    statuses = [post(member, "kv/txn", token).status_code for member in members]
    assert {*statuses} <= {200, 401}
    return [status != 401 for status in statuses]


@pytest.mark.parametrize("engine", [None, postgres, etcd], ids=["raft", "postgres", "etcd"])
async def test_logouts_are_replicated_from_the_last_upgrade_on(
    engine: Engine | None, repository: Path, tmp_path: Path
) -> None:
    """In a mixed cluster a logout counts on its member only, and states stay equal. After the last
    upgrade it counts on all members, also after they were killed. Both releases accept each other's
    tokens, and a logout ends a login that began at the old release."""
    release = release_of(features.LOGOUTS - 1)
    options = [f"--password-cost={COST}"]
    async with AsyncExitStack() as stack:
        if engine is None:
            members = ClusterProcess(tmp_path, options=options).members
        else:
            options += await stack.enter_async_context(engine(tmp_path, repository))
            members = [CoordinatorProcess(tmp_path / name, options=options) for name in "ab"]
        for member in members:
            stack.callback(member.kill)

        async def start() -> None:
            await asyncio.gather(*(asyncio.to_thread(member.start, 60) for member in members))

        new, old = members[0], members[-1]
        release.take(old)
        if engine is None:
            await start()
        else:  # The old replica comes first, or the new one would raise the format on its own.
            old.start(60)
            new.start(60)
        assert new.status()["format"] == release.format
        assert post(old, "auth/init", password=PASSWORD).status_code == 200
        assert accepting([new, old], logged_out(new)) == [False, True]
        original, other = (
            post(old, "auth/login", user="root", password=PASSWORD).json()["token"] for _ in "ab"
        )
        successor = renewed(new, original)
        other = renewed(old, renewed(new, other))
        assert all(accepting(members, successor))
        old.stop()
        today(old)
        old.start(60)
        token = logged_out(old)
        assert all(accepting(members, original))
        assert post(old, "auth/logout", successor).status_code == 204
        assert not any(accepting(members, original))
        assert all(accepting(members, renewed(old, other)))
        assert not any(accepting(members, token))
        for member in members:
            member.kill()
        await start()
        assert not any(accepting(members, token))
        assert all("differ" not in member.output() for member in members)
