"""The list of a group's connected consumers."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator.domains.topics.consumers import connected
from coordinator_sdk.errors import InvalidRequest, NotFound, PermissionDenied
from coordinator_sdk.protocol.auth import AuthInit, DomainPermission
from coordinator_sdk.protocol.consumers import (
    ConnectedConsumersGet,
    ConsumerGroupFollow,
    ConsumerGroupSet,
)
from tests.api.people import ROOT, Person, allow, ask
from tests.support.member import running

GROUP = "default", "billing"


@pytest.mark.medium
async def test_the_list_is_authorized_and_bounded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It omits the consumers of unreadable patterns, and names a member that has too many."""
    request = ConnectedConsumersGet(*GROUP)
    async with running(tmp_path, domains=apis()) as member:
        await member.node.execute(AuthInit(password_hash="hash"))
        await allow(member, "clerk", DomainPermission("topic:subscribe", "default", "orders"))
        await allow(member, "guest", "session:open")
        with pytest.raises(NotFound):
            await ask(member, ROOT, request)
        await ask(member, ROOT, ConsumerGroupSet(*GROUP, "orders"))
        consumer = Person(member, ROOT)
        await consumer.ask(ConsumerGroupFollow(*GROUP, 1, "orders", "till"))
        await consumer.ask(ConsumerGroupFollow(*GROUP, 0, "salaries", "payroll"))
        with pytest.raises(InvalidRequest, match="process"):
            await consumer.ask(ConsumerGroupFollow(*GROUP, process="x" * 1025))
        for user, expected in {ROOT: ["till", "payroll"], "clerk": ["till"]}.items():
            found = await ask(member, user, request)
            assert ([each.process for each in found.consumers], found.incomplete) == (expected, [])
        with pytest.raises(PermissionDenied):
            await ask(member, "guest", request)
        monkeypatch.setattr(connected, "LISTED_MAX", 1)
        found = await ask(member, ROOT, request)
        assert (len(found.consumers), found.incomplete) == (1, [member.node.member_id])
