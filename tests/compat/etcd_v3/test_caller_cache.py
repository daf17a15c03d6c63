"""A connection's cached caller does not outlive its credential."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from coordinator.compat.etcd_v3.caller_cache import CallerCache, CallerLookup
from coordinator_sdk.errors import Unauthenticated
from tests.support.users import guarded


@pytest.mark.medium
@pytest.mark.threat("use-of-revoked-access")
async def test_a_logout_empties_the_cache_at_once(tmp_path: Path) -> None:
    """The cache's clock stands still, so the entry cannot merely have expired."""
    async with guarded(tmp_path) as server:
        member, token = server.member, server.root.encode()
        lookup = CallerLookup(member.node, member.serving.authenticator, "127.0.0.1:1", None)
        cache = CallerCache(lookup, slot=Mock())
        assert cache.caller(token, now_s=0).actor == "root"
        await lookup.authenticator.log_out(server.root, lookup.origin)
        with pytest.raises(Unauthenticated):
            cache.caller(token, now_s=0)
