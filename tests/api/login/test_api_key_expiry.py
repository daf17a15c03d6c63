"""The leader removes expired API keys, but none that only a wrong clock makes look expired."""

from __future__ import annotations

from pathlib import Path

from coordinator.api.login.api_key_expiry import EXPIRED_MS, ExpiredKeys
from coordinator.api.login.authentication import now_ms
from coordinator.state.permissions.records import ApiKeyRecord
from coordinator_sdk.protocol.auth import ApiKeyCreate, UserAdd
from tests.support.member import running
from tests.support.waiting import until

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
