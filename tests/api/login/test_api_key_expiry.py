"""The leader removes expired API keys, but none that only a wrong clock makes look expired."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.api.login.api_key_expiry import EXPIRED_MS, ExpiredKeys
from coordinator.api.login.authentication import now_ms
from coordinator.node.environment import SystemEnvironment
from coordinator.state.permissions.records import ApiKeyRecord
from coordinator_sdk.protocol.auth import ApiKeyCreate, UserAdd
from coordinator_sdk.protocol.kv import Put
from tests.support.member import running
from tests.support.users import guarded
from tests.support.waiting import until

pytestmark = pytest.mark.medium

CREATED_MS = 1_700_000_000_000
HOUR_MS = 3_600_000
YEAR_MS = 365 * 24 * HOUR_MS


def key(id: int, lifetime_ms: int | None) -> ApiKeyRecord:
    """Return a key that was created at `CREATED_MS`."""
    expires_ms = 0 if lifetime_ms is None else CREATED_MS + lifetime_ms
    return ApiKeyRecord(id, "ana", "", bytes(32), expires_ms, "", CREATED_MS)


def test_a_key_goes_when_both_clocks_say_that_its_lifetime_is_over():
    """A key without an expiry never goes."""
    keys, expired = [key(1, HOUR_MS), key(2, 2 * HOUR_MS), key(3, None)], ExpiredKeys()
    assert expired.find(keys, 0, CREATED_MS) == []
    assert expired.find(keys, HOUR_MS - 1, CREATED_MS + YEAR_MS) == []
    assert expired.find(keys, HOUR_MS, CREATED_MS + HOUR_MS) == [1]


def test_a_new_leader_removes_a_key_that_stays_expired():
    """A correction of the clock starts that time anew."""
    keys, expired = [key(1, YEAR_MS), key(2, -HOUR_MS)], ExpiredKeys()
    ahead_ms = CREATED_MS + 2 * YEAR_MS
    assert expired.find(keys, 0, ahead_ms) == []
    assert expired.find(keys, HOUR_MS, CREATED_MS - 2 * HOUR_MS) == []
    assert expired.find(keys, EXPIRED_MS, ahead_ms) == []
    assert expired.find(keys, 2 * EXPIRED_MS, ahead_ms) == [1, 2]


async def test_the_leader_removes_expired_keys(tmp_path: Path):
    """Nobody has to ask for it."""
    async with running(tmp_path) as member:
        node = member.node
        await node.execute(UserAdd("ana", no_password=True))
        for id, expires_ms in ((1, now_ms() + 100), (2, now_ms() + HOUR_MS)):
            await node.execute(ApiKeyCreate("ana", "", expires_ms, key=id, secret_hash=bytes(32)))
        await until(lambda: list(node.machine.auth.api_keys) == [2])


async def test_a_key_is_valid_again_as_soon_as_a_wrong_clock_is_corrected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """Only a write corrects the cluster's clock, so the key must be able to make that write."""
    async with guarded(tmp_path) as auth_server:
        node = auth_server.member.node
        request = {"user": "root", "expires_ms": now_ms() + 30 * 24 * HOUR_MS}
        secret = (await auth_server.request("POST", "/v1/api-keys", request)).json["secret"]

        async def set_clock(ahead_ms: int) -> None:
            monkeypatch.setattr(SystemEnvironment, "wall_ms", lambda _: now_ms() + ahead_ms)
            await until(lambda: abs(node.replica.wall_ms - now_ms() - ahead_ms) < HOUR_MS)

        async def statuses() -> list[int]:
            requests = (("GET", b""), ("PUT", b"1"))
            return [
                (await auth_server.request(m, "/v1/kv/a", b, token=secret)).status
                for m, b in requests
            ]

        await auth_server.request("PUT", "/v1/kv/a", b"1")
        await set_clock(YEAR_MS)
        await node.execute(Put(b"b", b"1"), actor="root", auth_revision=node.machine.auth.revision)
        assert await statuses() == [401, 401]
        # A clock that is far behind is no correction, and does not revive an expired key.
        await set_clock(-50 * YEAR_MS)
        assert await statuses() == [401, 401]
        await set_clock(0)
        assert await statuses() == [200, 200]
