"""Who may see and consume a group with several patterns, and what HTTP assumes for a take."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from coordinator.all_domains import apis
from coordinator.domains.topics.consumers import holding, operations, records, rules
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import Exhausted, InvalidRequest, NotFound, PermissionDenied
from coordinator_sdk.protocol.auth import AuthInit, DomainPermission
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupList,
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
from tests.domains.fake_txn import whole
from tests.domains.small_node import Small
from tests.domains.topics.billing import Billing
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


@pytest.mark.parametrize(
    ("field", "lowest", "highest"),
    [
        ("ack_within_ms", operations.ACK_WITHIN_MS_MIN, operations.ACK_WITHIN_MS_MAX),
        ("tries", 1, operations.TRIES_MAX),
        ("backoff_ms", 0, operations.DELAY_MS_MAX),
        ("backoff_max_ms", 0, operations.DELAY_MS_MAX),
    ],
)
async def test_a_setting_is_accepted_only_within_its_range(
    small: Small, field: str, lowest: int, highest: int
) -> None:
    connection, group = small.connect(), ConsumerGroupSet(*GROUP, "orders")
    for value in (lowest, highest):
        connection.ask(replace(group, **{field: value}))
    for value, rule in ((lowest - 1, ""), (highest + 1, f"must be from {lowest} to {highest}$")):
        with pytest.raises(InvalidRequest, match=f"^{field}: {rule}"):
            connection.ask(replace(group, **{field: value}))


async def test_each_user_has_a_limit_of_work_queues(
    small: Small, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(holding, "WORK_QUEUES_PER_USER_MAX", 2)
    for user in ("bob", "ann", "cid"):
        queues = [
            ConsumerGroupSet("default", name, name, hold=True)
            for name in (f"{user}{n}" for n in range(3))
        ]
        for queue in queues[:2]:
            small.node.execute(queue, actor=user)
        with pytest.raises(Exhausted, match="one user may make at most 2 work queues"):
            small.node.execute(queues[2], actor=user)


@pytest.mark.parametrize("is_dormant", [False, True])
def test_a_group_is_listed_without_the_dormant_patterns_that_a_user_may_not_read(
    monkeypatch: pytest.MonkeyPatch, is_dormant: bool
) -> None:
    """A pattern that is in use hides the whole group."""
    billing = Billing()
    for pattern in ("orders", "refunds"):
        billing.set(pattern, joins=True)
    for _ in range(3 * is_dormant):
        billing.fire("attendance")
        billing.drain(pattern="orders")
    monkeypatch.setattr(rules, "may_read_pattern", lambda _, namespace, each: each == "orders")
    request = ConsumerGroupList("default")
    listed = SimpleNamespace(groups=whole(records.group_list(billing, request)))
    rules._hide(Mock(get=billing.get), request, listed)
    assert [(each.pattern, each.patterns) for each in listed.groups] == [
        ("orders", [])
    ] * is_dormant


@pytest.mark.parametrize(
    "request_", [MessageTake(*GROUP, 1), DeadLetterList(*GROUP)], ids=["change", "query"]
)
async def test_a_hidden_group_gets_the_error_of_a_missing_one(small: Small, request_: Any) -> None:
    """Any difference would show that it exists."""
    with pytest.raises(NotFound) as missing:
        small.connect().ask(request_)
    small.node.execute(ConsumerGroupSet(*GROUP, "orders"))
    requester = Mock(get=small.node.get, format=FORMAT)
    requester.rights.may.return_value = requester.rights.may_all.return_value = False
    allows = rules._of_group(lambda requester, request, group: group is None)
    with pytest.raises(NotFound) as hidden:
        allows(requester, request_)
    assert str(hidden.value) == str(missing.value)
