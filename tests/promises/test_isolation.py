"""The promise of isolation; `tests.api.isolation` compares all operations on one member."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from coordinator.api.reading import fresh
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import DomainPermission, KeyPermission
from coordinator_sdk.protocol.consumers import ConsumerGroupGet, ConsumerGroupSet, MessageTake
from coordinator_sdk.protocol.kv import Guard, LeaseGrant, LeaseList, Put
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.search import NameSearch
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.tickets import WaitList
from tests.api.people import ROOT, allow, ask
from tests.promises.members import serving

pytestmark = pytest.mark.production


@pytest.mark.medium
@pytest.mark.guarantee("user-isolation")
@pytest.mark.own_authentication
@pytest.mark.threat("access-beyond-a-users-roles")
async def test_the_data_of_another_team_changes_no_answer(size: int, tmp_path: Path):
    """Every member answers a user the same before and after hidden objects were created."""
    async with serving(size, tmp_path) as members:
        first = members[0]
        await first.node.execute(auth.AuthInit(password_hash="hash"))
        own = [DomainPermission(action, "default", "shop.*") for action in ("lock:*", "topic:*")]
        await allow(first, "shop", KeyPermission(2, b"shop/", b"shop0"), "session:open", *own)
        await ask(first, "shop", SessionOpen(600_000, 1))
        await ask(first, "shop", Put(b"shop/orders"))
        requests: list[Any] = [
            Put(b"shop/x", guard=Guard("locks", "default", "pay.orders", 1, 1, "me")),
            NameSearch("orders", limit=1),
            WaitList(),
            LeaseList(),
            ConsumerGroupGet("default", "billing"),
            MessageTake("default", "billing", 1),
        ]

        async def answers() -> list[Any]:
            found = []
            for member in members:
                await fresh(member.node)
                for request in requests:
                    try:
                        found.append(await ask(member, "shop", request))
                    except CoordinatorError as error:
                        found.append((error.code, error.message, error.details))
            return found

        before = await answers()
        hidden: Any
        for hidden in (
            SessionOpen(600_000, 2),
            LeaseGrant(600_000, 3),
            *(LockAcquire("default", "pay.orders", 2, owner) for owner in ("one", "two")),
            *(Put(b"pay/orders%d" % number) for number in range(3)),
            ConsumerGroupSet("default", "billing", "pay.>"),
        ):
            await ask(first, ROOT, hidden)
        assert await answers() == before
