"""What is remembered of tokens that are void."""

from __future__ import annotations

from coordinator.credentials.revoked_tokens import PER_USER_MAX, RevokedTokens


def test_what_is_remembered_is_bounded_and_forgotten_in_time() -> None:
    """A user makes the member remember only so many tokens, pushes out none of another's, and none
    is remembered beyond its time."""
    revoked = RevokedTokens()
    revoked.add("ben", "a.b.c", 2000, 1000)
    for number in range(3 * PER_USER_MAX):
        revoked.add("ana", f"a.{number}.c", 2000, 1000)
    assert len(revoked) == PER_USER_MAX + 1
    assert revoked.holds("ben", "a.b.c")
    assert revoked.holds("ben", "a.b.another")
    assert not revoked.holds("ben", "a.c.c")
    assert not revoked.holds("eve", "a.b.c")
    revoked.add("eve", "e.e.e", 3000, 2000)
    assert len(revoked) == 1
