"""The members that the tests of the API use."""

from tests.api.conftest import _goodbyes_wait, hasty, member, strict

__all__ = ["_goodbyes_wait", "hasty", "member", "strict"]
