"""One user's leases and tickets leave room for those of others, and for root."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coordinator.domains.locks.api import API as LOCKS_API
from coordinator.domains.services.api import API as SERVICES_API
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import LeaseGrant, LeaseGrantResult, LeaseRevoke
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen, SessionOpenResult
from tests.compat.etcd_v3.client import Refused, connected
from tests.support.member import few
from tests.support.raw_clients import Socket
from tests.support.users import KEYS, PASSWORD, Guarded, guarded

pytestmark = pytest.mark.medium

ACTIONS = ("session:open", "lock:acquire", "service:register")
RIGHTS = [KEYS, *({"domain": {"action": action, "name": "*"}} for action in ACTIONS)]
GRANT = LeaseGrant(60_000)
OPEN = SessionOpen(60_000)


@pytest.fixture
async def auth_server(tmp_path: Path) -> AsyncIterator[Guarded]:
    """Run a member in which little may be held."""
    limits = few(leases=4, leases_per_user=2, leases_reserve=2, records_per_user=3)
    domains = [LOCKS_API, SERVICES_API]
    async with guarded(tmp_path, limits=limits, domains=domains) as made:
        for user in ("hog", "other"):
            await made.add_user(user, *RIGHTS)
        yield made


async def limit_of(socket: Socket, request: Any) -> str:
    """Name the limit that a request is refused for; empty if it is served."""
    answer = await socket.call(request)
    return str(answer.details.get("limit")) if isinstance(answer, Failure) else ""


async def test_leases_and_sessions_share_a_per_user_quota(auth_server: Guarded) -> None:
    """A user's leases and sessions are counted together, across connections and protocols."""
    async with (
        auth_server.socket("hog") as hog,
        auth_server.socket("hog") as again,
        auth_server.socket("other") as other,
        auth_server.socket() as root,
    ):
        lease = (await hog.call(GRANT, LeaseGrantResult)).lease
        session = (await again.call(OPEN, SessionOpenResult)).session
        for socket in (hog, again):
            for request in (GRANT, OPEN):
                assert await limit_of(socket, request) == "leases_per_user"
        token = await auth_server.token("hog")
        answer = await auth_server.request("POST", "/v1/leases", {"ttl_ms": 60_000}, token=token)
        assert (answer.status, answer.error["details"]) == (429, {"limit": "leases_per_user"})
        assert "--max-leases-per-user" in answer.error["message"]
        async with connected(auth_server.member.port) as grpc:
            login = await grpc.call(
                "/etcdserverpb.Auth/Authenticate", name="hog", password=PASSWORD
            )
            grant = "/etcdserverpb.Lease/LeaseGrant"
            with pytest.raises(Refused) as caught:
                await grpc.call(grant, ("token", login.token), TTL=60)
            assert caught.value.code == 8  # RESOURCE_EXHAUSTED
            for path in ("/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"):
                with pytest.raises(Refused) as caught:  # A call without a lease takes one.
                    await grpc.call(path, ("token", login.token), name=b"app/lock")
                assert caught.value.code == 8
        for _ in range(2):
            assert await limit_of(other, GRANT) == ""
        await hog.call(LeaseRevoke(lease))
        assert await limit_of(hog, GRANT) == ""
        assert await limit_of(root, GRANT) == ""
        await again.call(SessionClose(session))
        assert await limit_of(root, GRANT) == ""
        assert await limit_of(hog, GRANT) == "leases"
        assert await limit_of(root, GRANT) == ""
        assert await limit_of(root, GRANT) == "leases"


async def test_tickets_and_instances_have_a_per_user_quota(auth_server: Guarded) -> None:
    """What a user's sessions hold, await and register counts toward that user's quota only."""
    async with auth_server.socket("hog") as hog, auth_server.socket("other") as other:
        mine = (await hog.call(OPEN, SessionOpenResult)).session
        theirs = (await other.call(OPEN, SessionOpenResult)).session
        assert await limit_of(other, LockAcquire("default", "held", theirs, "a")) == ""
        # The record of the session, and two of a ticket that waits.
        assert await limit_of(hog, LockAcquire("default", "held", mine, "a")) == ""
        assert (
            await limit_of(hog, LockAcquire("default", "free", mine, "a"))
            == "session_records_per_user"
        )
        register = ServiceRegister("default", "api", mine)
        assert await limit_of(hog, register) == "session_records_per_user"
        assert await limit_of(other, LockAcquire("default", "free", theirs, "a")) == ""


async def test_a_retried_lease_grant_succeeds_at_the_quota(auth_server: Guarded) -> None:
    """A retry of a lease grant returns the original result even though the quota is used up."""
    async with auth_server.socket("hog") as hog:
        first = hog.next_id
        granted = await hog.call(GRANT, LeaseGrantResult)
        assert await limit_of(hog, GRANT) == ""
        assert await limit_of(hog, GRANT) == "leases_per_user"
        hog.next_id = first
        assert await hog.call(GRANT, LeaseGrantResult) == granted
