"""The members that the tests of the API use."""

from tests.api.conftest import hasty, member, strict

__all__ = ["hasty", "member", "strict"]
