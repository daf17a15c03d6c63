"""The list of revoked tokens."""

from __future__ import annotations

from coordinator.api.login.credentials.revoked_tokens import PER_USER_MAX, RevokedTokens


def test_revoked_tokens_are_bounded_per_user_and_expire() -> None:
    """The list holds a bounded number of tokens per user, one user evicts none of another's, and no
    token is kept past its expiry."""
    revoked = RevokedTokens()
    revoked.add("ben", b"one", 2000, 1000)
    for number in range(3 * PER_USER_MAX):
        revoked.add("ana", b"%d" % number, 2000, 1000)
    kept = {user: len(tokens) for user, tokens in revoked._by_user.items()}
    assert kept == {"ben": 1, "ana": PER_USER_MAX}
    assert revoked.holds("ben", b"one")
    assert not revoked.holds("ben", b"other")
    assert not revoked.holds("eve", b"one")
    revoked.add("eve", b"third", 3000, 2000)
    assert revoked._by_user == {"eve": {b"third": 3000}}
