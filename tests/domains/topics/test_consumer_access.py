"""Who may see and consume a group with several patterns, and what HTTP assumes for a take."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.domains import apis
from coordinator_sdk.errors import InvalidRequest, PermissionDenied
from coordinator_sdk.protocol.auth import AuthInit, DomainPermission
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupSet,
    DeadLetterList,
    InFlightList,
    MessageSettle,
    MessageTake,
    OldestWaitingGet,
)
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish
from tests.api.people import ROOT, allow, ask
from tests.domains.small_node import Small
from tests.support.member import running

GROUP = "default", "billing"


@pytest.mark.medium
async def test_a_consumer_reaches_only_the_patterns_that_it_may_read(tmp_path: Path) -> None:
    """It keeps working when another pattern joins, but can't take or list that one's messages."""
    async with running(tmp_path, domains=apis()) as member:
        await member.node.execute(AuthInit(password_hash="hash"))
        await allow(
            member,
            "clerk",
            "session:open",
            DomainPermission("topic:subscribe", "default", "orders"),
        )
        await ask(member, "clerk", ConsumerGroupSet(*GROUP, "orders", joins=True))
        await ask(member, "clerk", InFlightList(*GROUP))
        await ask(member, ROOT, ConsumerGroupSet(*GROUP, "refunds", joins=True))
        for topic in ("refunds", "orders"):
            await ask(member, ROOT, TopicPublish("default", topic, b"1"))
        await ask(member, "clerk", ConsumerGroupSet(*GROUP, "orders", joins=True))
        session = (await ask(member, "clerk", SessionOpen(60_000, 0, "till"))).session
        taken = await ask(member, "clerk", MessageTake(*GROUP, session, 10, pattern="orders"))
        (listed,) = (await ask(member, ROOT, InFlightList(*GROUP))).messages
        assert (listed.topic, listed.application) == ("orders", "till")
        assert (await ask(member, ROOT, OldestWaitingGet(*GROUP))).topic == "refunds"
        await ask(member, "clerk", MessageSettle(*GROUP, session, taken.token, done=[0]))
        for refused in (
            MessageTake(*GROUP, session),
            MessageTake(*GROUP, session, pattern="refunds"),
            MessageTake(*GROUP, session, pattern="salaries"),
            ConsumerGroupSet(*GROUP, "orders"),
            ConsumerGroupSet(*GROUP, "orders", tries=1, joins=True),
            InFlightList(*GROUP),
            OldestWaitingGet(*GROUP),
            DeadLetterList(*GROUP),
        ):
            with pytest.raises(PermissionDenied):
                await ask(member, "clerk", refused)


@pytest.mark.parametrize(("body", "started"), [({}, [True, True]), ({"begin": 0}, [False, False])])
async def test_a_take_over_http_starts_its_messages_by_default(
    body: dict[str, int], started: list[bool]
) -> None:
    """So a consumer that never reports a start still uses up their tries."""
    small = Small()
    session = small.node.open_session(1)
    small.node.execute(ConsumerGroupSet(*GROUP, "orders"))
    for _ in started:
        small.node.execute(TopicPublish("default", "orders", b"1"))
    async with small.http() as http:
        take = {"session": f"{session:016x}", "limit": 10, **body}
        (await http.post("/v1/consumers/billing/take", json=take)).raise_for_status()
        listed = (await http.get("/v1/consumers/billing/in-flight")).json()
    assert [message["is_started"] for message in listed["messages"]] == started


async def test_a_header_filter_is_limited_in_bytes(tmp_path: Path) -> None:
    """Every change of a group rewrites its filter."""
    async with running(tmp_path, domains=apis()) as member:
        headers = dict.fromkeys("abcd", "x" * 4000)
        await ask(member, "", ConsumerGroupSet(*GROUP, "orders", headers=headers))
        with pytest.raises(InvalidRequest, match="headers: names and values must be at most"):
            await ask(member, "", ConsumerGroupSet(*GROUP, headers=headers | {"e": "x" * 4000}))
