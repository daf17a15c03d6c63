"""Replicated logouts: their bounds, their expiry and their storage."""

from __future__ import annotations

import re
from pathlib import Path

import msgspec
import pytest

from coordinator.api.login.credentials.proof import Proof
from coordinator.api.login.credentials.revoked_tokens import is_logged_out
from coordinator.state.machine.machine import Machine
from coordinator.state.machine.restore import reset_for_restore
from coordinator.state.permissions.logouts import LOGOUTS_MAX
from coordinator.state.permissions.records import TOKEN_SCOPE, encode_user
from coordinator.state.permissions.store import AuthStore
from coordinator.wire.command import LogoutsExpire, TokenRevoke
from coordinator_sdk.errors import Unauthenticated
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.kv import Put
from tests.state.permissions.people import allow, guarded, who
from tests.support.stepped import SteppedMember, state_of

LIFE_MS = 3_600_000


def external(user: str, issued_ms: int) -> Proof:
    """Return the proof of an external issuer's token."""
    return Proof(user, 0, "", issued_ms + LIFE_MS, token=b"%016d" % issued_ms, issued_ms=issued_ms)


def log_out(member: SteppedMember, proof: Proof) -> None:
    member.execute(TokenRevoke(proof.user, proof.token, proof.issued_ms, proof.expires_ms, True))


def refuses(machine: Machine, proof: Proof) -> bool:
    return is_logged_out(machine.auth.users[proof.user], proof)


@pytest.fixture
def member() -> SteppedMember:
    """A member with the users ana and bob."""
    member = guarded()
    for user in ("ana", "bob"):
        allow(member, user, auth.KeyPermission(2, b"k"))
    return member


def test_a_write_in_flight_is_refused_after_the_logout(member: SteppedMember) -> None:
    """A change is checked against the logouts when it is applied, whichever member accepted it."""
    revoked, other = (
        who(member, "ana") | {"scope": TOKEN_SCOPE + external("ana", at).token.hex()}
        for at in (1, 2)
    )
    member.execute(Put(b"k", b"1"), **revoked)
    log_out(member, external("ana", 1))
    assert isinstance(member.refusal(Put(b"k", b"2"), **revoked), Unauthenticated)
    member.execute(Put(b"k", b"3"), **other)


@pytest.mark.medium
def test_the_limit_revives_no_token_and_affects_no_other_user(member: SteppedMember) -> None:
    """Beyond the limit a user's record stops growing, its revoked tokens stay revoked and its newer
    ones valid, and other users notice nothing."""
    log_out(member, external("bob", 2))
    revoked = [external("ana", at) for at in range(1, 2 * LOGOUTS_MAX)]
    for proof in revoked:
        log_out(member, proof)
    for machine in (member.machine, member.reloaded()):
        assert len(machine.auth.users["ana"].logouts) == LOGOUTS_MAX
        assert len(encode_user(machine.auth.users["ana"])) < 50 * LOGOUTS_MAX
        assert all(refuses(machine, proof) for proof in revoked)
        assert not refuses(machine, external("ana", 2 * LOGOUTS_MAX))
        assert [refuses(machine, external("bob", at)) for at in (1, 2, 3)] == [False, True, False]


def test_the_documented_limit_matches_the_code(repository: Path) -> None:
    """The page on authentication names the limit that members apply."""
    page = (repository / "docs/operating/security.md").read_text(encoding="utf-8")
    section = page.partition("# Logouts\n")[2].partition("\n#")[0]
    assert str(LOGOUTS_MAX) in re.findall(r"\d+", section)


def test_a_wrong_clock_revives_no_token(member: SteppedMember) -> None:
    """An expired logout is removed; its token stays refused in case the clock was ahead."""
    for at in (10, 20):
        log_out(member, external("ana", at))
    member.execute(LogoutsExpire(["ana", "nobody"], 10 + LIFE_MS))
    for machine in (member.machine, member.reloaded()):
        assert list(machine.auth.users["ana"].logouts) == [external("ana", 20).token]
        assert machine.auth.logout_expiries == {"ana": 20 + LIFE_MS}
        assert [refuses(machine, external("ana", at)) for at in (10, 15, 20)] == [True, False, True]
    longer_lived = Proof("ana", 0, "", 2 * LIFE_MS, token=b"other", issued_ms=5)
    assert not refuses(member.machine, longer_lived)


def test_logouts_survive_a_replay_a_restore_and_their_user(member: SteppedMember) -> None:
    """An external token, which nothing else invalidates, stays revoked after a restart, for a new
    user of the same name, and in a restored cluster."""
    log_out(member, external("ana", 1))
    log_out(member, external("bob", 1))
    member.execute(auth.UserDelete("bob"), **who(member, "root"))
    before = state_of(member.machine)
    member.crash()
    member.replay_to(before["index"])
    assert state_of(member.machine) == before
    member.restart(saves=True)
    member.execute(auth.UserAdd("bob", no_password=True), **who(member, "root"))
    reset_for_restore(member.machine, [9], [])
    machine = member.reloaded()
    for user in ("ana", "bob"):
        assert [refuses(machine, external(user, at)) for at in (1, 2)] == [True, False]


def test_the_chain_covers_logouts() -> None:
    """Members that have revoked different tokens have different hash chains."""
    members = [SteppedMember(), SteppedMember()]
    for at, member in enumerate(members):
        member.execute(auth.UserAdd("ana", no_password=True))
        log_out(member, external("ana", at))
    assert members[0].machine.chain != members[1].machine.chain


def test_records_without_logouts_keep_their_released_bytes() -> None:
    """Members of earlier releases store and hash the same bytes for users and metadata."""
    store, encode = AuthStore(), msgspec.msgpack.encode
    store.user_add("ana", "hash")
    record = ["ana", "hash", [], False, [], 2]
    assert store.take_effects() == encode([2, False, [], [["users", "ana", record]]])
    assert store.dump_changes() == {"users": {"ana": encode(record)}}
    assert store.meta() == encode([False, 2, {}])
