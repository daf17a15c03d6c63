"""Conditional edits, the counts of what they would delete, and changes of all dead letters."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk.errors import Conflict, NotFound
from coordinator_sdk.protocol.consumers import (
    ConsumerExcessGet,
    ConsumerGroupGet,
    ConsumerGroupRemove,
    ConsumerGroupSet,
    DeadLetterDropAll,
    DeadLetterReplayAll,
    ExpectedSettings,
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.topics import (
    Excess,
    Retention,
    TopicCreate,
    TopicExcessGet,
    TopicGet,
    TopicPublish,
)
from tests.support.monitored import NS, Monitored, monitored

pytestmark = pytest.mark.medium

GROUP = NS, "mailer"


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Monitored]:
    async with monitored(tmp_path) as started:
        yield started


async def publish(member: Monitored, count: int, topic: str = "mail.a") -> None:
    await member.call(TopicPublishMany(NS, [MessageDraft(topic, b"1234")] * count))


async def settle(member: Monitored, count: int, *, is_dead: bool, name: str = "mailer") -> None:
    session, numbers = await member.session(), list(range(count))
    taken = await member.call(MessageTake(NS, name, session, count, begin=count))
    done, back = ([], [GivenBack(at, is_dead=True) for at in numbers]) if is_dead else (numbers, [])
    await member.call(MessageSettle(NS, name, session, taken.token, done=done, back=back))


async def stored(member: Monitored, topic: str = "mail.a") -> int:
    return int((await member.call(TopicGet(NS, topic))).messages)


async def test_a_stale_retention_is_refused(member: Monitored) -> None:
    await publish(member, 5)
    seen, theirs, mine = Retention(), Retention(max_age_ms=0), Retention(max_messages=1)
    await member.call(TopicCreate(NS, "mail.a", theirs, if_retention=seen))
    for topic in ("mail.a", "absent"):
        with pytest.raises(Conflict):
            await member.call(TopicCreate(NS, topic, mine, if_retention=seen))
    assert await stored(member) == 5
    await member.call(TopicCreate(NS, "mail.a", mine, if_retention=theirs))
    assert await stored(member) == 1


async def test_a_stale_change_of_a_group_is_refused(member: Monitored) -> None:
    with pytest.raises(NotFound):
        await member.call(ConsumerGroupSet(*GROUP, "mail.>", if_settings=ExpectedSettings()))
    await member.call(ConsumerGroupSet(*GROUP, "mail.>"))
    info = await member.call(ConsumerGroupGet(*GROUP))
    seen = {field: getattr(info, field) for field in ExpectedSettings.__struct_fields__}
    others: dict[type, Any] = {int: 7, str: "other", dict: {"a": "b"}, bool: False}
    for field, value in seen.items():
        stale = ExpectedSettings(**seen | {field: others[type(value)]})
        with pytest.raises(Conflict):
            await member.call(ConsumerGroupSet(*GROUP, tries=9, if_settings=stale))
    with pytest.raises(Conflict):
        await member.call(ConsumerGroupRemove(*GROUP, info.created_ms - 1))
    assert await member.call(ConsumerGroupGet(*GROUP)) == info
    await member.call(ConsumerGroupSet(*GROUP, tries=9, if_settings=ExpectedSettings(**seen)))
    await member.call(ConsumerGroupRemove(*GROUP, info.created_ms))


@pytest.mark.parametrize(
    ("limits", "handled", "expected"),
    [
        ((0, 0, 0), None, Excess(0, 0)),
        ((0, 4, 0), None, Excess(6, 0)),
        ((0, 0, 60), None, Excess(7, 0)),
        ((0, 0, 1), None, Excess(9, 0)),
        ((0, 4, 0), 2, Excess(6, 4)),
        ((0, 4, 0), 8, Excess(6, 0)),
    ],
)
async def test_the_count_of_a_retention_is_what_it_deletes(
    member: Monitored, limits: tuple[int, int, int], handled: int | None, expected: Excess
) -> None:
    await publish(member, 10)
    if handled:
        await member.call(ConsumerGroupSet(*GROUP, "mail.>"))
        await settle(member, handled, is_dead=False)
    assert await member.call(TopicExcessGet(NS, "mail.a", *limits)) == expected
    await member.call(TopicCreate(NS, "mail.a", Retention(*limits)))
    assert await stored(member) == 10 - expected.messages + expected.held


async def test_the_count_of_a_group_is_what_its_removal_deletes(member: Monitored) -> None:
    """Its expired messages go, except the newest and those that another group holds."""
    await member.call(ConsumerGroupSet(*GROUP, "mail.>"))
    await member.call(ConsumerGroupSet(NS, "other", "mail.b"))
    for topic in ("mail.a", "mail.b", "bystander"):
        await member.call(TopicCreate(NS, topic, Retention(max_age_ms=8000)))
        await publish(member, 12, topic)
    await member.call(TopicPublish(NS, "mail.young", b""))
    await settle(member, 4, is_dead=False, name="other")
    assert await member.call(ConsumerExcessGet(*GROUP)) == Excess(0, 0)
    await member.wait(20)
    assert await member.call(ConsumerExcessGet(*GROUP)) == Excess(22, 7)
    await member.call(ConsumerGroupRemove(*GROUP))
    await member.wait(10)
    assert (await stored(member), await stored(member, "mail.b")) == (1, 8)


@pytest.mark.parametrize("request_all", [DeadLetterReplayAll, DeadLetterDropAll])
async def test_all_dead_letters_are_those_up_to_a_revision(
    member: Monitored, request_all: Any
) -> None:
    await member.call(ConsumerGroupSet(*GROUP, "mail.>"))
    for count in (100, 100, 1):
        await publish(member, count)
        await settle(member, count, is_dead=True)
    revision = member.node.revision
    await publish(member, 3)
    await settle(member, 3, is_dead=True)
    assert (await member.call(request_all(*GROUP, revision))).count == 201
    assert (await member.call(request_all(*GROUP, revision))).count == 0
    info = await member.call(ConsumerGroupGet(*GROUP))
    assert (info.dead, info.waiting) == (3, 201 if request_all is DeadLetterReplayAll else 0)
    assert (await member.call(request_all(*GROUP))).count == 3
