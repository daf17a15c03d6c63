"""Each user has a share of the API keys, root has a reserve, and expired keys go."""

from __future__ import annotations

from itertools import count

import pytest

from coordinator.state.permissions.api_key_limits import PER_USER_MAX, ROOT_RESERVE
from coordinator.state.permissions.records import API_KEYS_MAX, ApiKeyRecord
from coordinator.wire.command import ApiKeysExpire
from coordinator_sdk.errors import Exhausted
from coordinator_sdk.protocol.auth import ApiKeyCreate
from tests.state.permissions.people import ROOT, allow, guarded, who
from tests.support.stepped import SteppedMember, state_of

EXPIRED_MS = 1
_ids = count(1)


@pytest.fixture
def member() -> SteppedMember:
    """A member with two users who have no permission."""
    member = guarded()
    for user in ("ana", "bob"):
        allow(member, user)
    return member


def store(member: SteppedMember, user: str, number: int, expires_ms: int = 0) -> None:
    """Give a user keys, without the log."""
    for key in [next(_ids) for _ in range(number)]:
        record = ApiKeyRecord(key, user, "", bytes(32), expires_ms, "", 0)
        member.machine.auth.api_keys[key] = record


def create(member: SteppedMember, user: str, by: str = "", expires_ms: int = 0) -> str:
    """Create a key; return the limit that refuses it, if one does."""
    command = ApiKeyCreate(user, expires_ms=expires_ms, key=next(_ids), secret_hash=bytes(32))
    try:
        member.execute(command, **who(member, by or user))
    except Exhausted as error:
        return str(error.details["limit"])
    return ""


def test_each_user_has_a_share(member: SteppedMember):
    """Others are not affected, and root can exceed it."""
    store(member, "ana", PER_USER_MAX - 1)
    assert [create(member, "ana"), create(member, "ana")] == ["", "api_keys_per_user"]
    assert [create(member, "bob"), create(member, "ana", ROOT)] == ["", ""]


def test_root_has_a_reserve(member: SteppedMember):
    """The reserve is bounded too."""
    store(member, "ana", API_KEYS_MAX)
    assert create(member, "bob") == "api_keys"
    store(member, "ana", ROOT_RESERVE - 1)
    assert [create(member, "bob", ROOT), create(member, "bob", ROOT)] == ["", "api_keys"]


@pytest.mark.parametrize(("user", "number"), [("ana", PER_USER_MAX), ("bob", API_KEYS_MAX)])
def test_an_expired_key_makes_way_at_a_limit(member: SteppedMember, user: str, number: int):
    """So the number of stored keys does not grow."""
    store(member, user, number, EXPIRED_MS)
    assert create(member, "ana") == ""
    assert len(member.machine.auth.api_keys) == number


def test_only_the_total_is_limited_before_format_6():
    """Members of format 5 know neither shares nor expiry, so all members must not."""
    member = guarded()
    member.machine.format = 5
    allow(member, "ana")
    store(member, "ana", API_KEYS_MAX - 1, EXPIRED_MS)
    assert [create(member, "ana"), create(member, "ana", ROOT)] == ["", "api_keys"]


def test_the_removal_spares_valid_keys_and_is_stored(member: SteppedMember):
    """Each member checks the expiry again, by the cluster's clock."""
    for expires_ms in (EXPIRED_MS, 0, member.machine.clock_ms + 3_600_000):
        create(member, "ana", expires_ms=expires_ms)
    member.save()
    keys = list(member.machine.auth.api_keys)
    member.execute(ApiKeysExpire([*keys, next(_ids)]))
    assert list(member.machine.auth.api_keys) == keys[1:]
    assert state_of(member.reloaded()) == state_of(member.machine)
