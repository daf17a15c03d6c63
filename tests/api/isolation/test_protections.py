"""Guards, leases, messages and the SDK's views, where the comparison of two clusters can't tell."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import Mock

import pytest
import pytest_asyncio
from msgspec.structs import astuple

from coordinator.all_domains import apis
from coordinator.domains.topics.consumers import (
    former_messages,
    group_patterns,
    open_group,
    records,
)
from coordinator.wire.command import TimerFire
from coordinator_sdk import Client
from coordinator_sdk.credentials import Password
from coordinator_sdk.errors import Conflict, Exhausted, GuardFailed, NotFound, PermissionDenied
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.audit import Blame
from coordinator_sdk.protocol.auth import DomainPermission, KeyPermission
from coordinator_sdk.protocol.consumers import (
    TAKE_MAX,
    ConsumerGroupFollow,
    ConsumerGroupGet,
    ConsumerGroupList,
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    DeadLetterDrop,
    DeadLetterList,
    DeadLetterReplay,
    GivenBack,
    InFlightList,
    MessageSettle,
    MessageTake,
    OldestWaitingGet,
)
from coordinator_sdk.protocol.groups import GroupJoin
from coordinator_sdk.protocol.kv import (
    Guard,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseList,
    LeaseRevoke,
    LeaseTimeToLive,
    Put,
)
from coordinator_sdk.protocol.locks import LockAcquire
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.semaphores import SemaphoreAcquire
from coordinator_sdk.protocol.sessions import SessionClose, SessionOpen
from coordinator_sdk.protocol.topics import TopicDelete, TopicPublish
from tests.api.people import ROOT, Person, allow, ask
from tests.support.member import Running
from tests.support.users import PASSWORD, guarded

pytestmark = pytest.mark.asyncio(loop_scope="module")

LONG_MS = 600_000


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with authentication on."""
    async with guarded(
        tmp_path_factory.mktemp("isolation"),
        domains=apis(),
        listen_peer_urls=("http://127.0.0.1:0",),
    ) as auth_server:
        yield auth_server.member


def keys(prefix: bytes) -> KeyPermission:
    return KeyPermission(2, prefix, prefix + b"\xff")


async def session_of(member: Running, user: str) -> int:
    return int((await ask(member, user, SessionOpen(LONG_MS))).session)


async def create_dormant(member: Running, request: ConsumerGroupSet, successor: str) -> None:
    """Create a group, and consume another pattern until the first one is dormant."""
    group = request.namespace, request.name
    await make_dormant(member, group, (await ask(member, ROOT, request)).revision, successor)


async def make_dormant(
    member: Running, group: tuple[str, str], created: int, successor: str
) -> None:
    """Consume a pattern until the others are dormant, in a group created at a revision."""
    attendance = records.key("attendance", *group, created - 1)
    session, timers = await session_of(member, ROOT), member.node.machine.timers
    for _ in range(records.DORMANT_ABSENCES + 1):
        await ask(member, ROOT, MessageTake(*group, session, 1, pattern=successor))
        await member.node.execute(TimerFire(attendance, timers.records[attendance].generation))


async def test_readers_of_semaphores_and_groups_may_use_their_guards(member: Running) -> None:
    """``lock:read`` is enough, as it is for a lock."""
    await allow(member, "reader", keys(b"r"), DomainPermission("lock:read", "guards", "x"))
    session = await session_of(member, ROOT)
    for kind, request in (
        ("semaphores", SemaphoreAcquire("guards", "x", session, "me", 2)),
        ("groups", GroupJoin("guards", "x", session, "me")),
    ):
        token = (await ask(member, ROOT, request)).token
        await ask(
            member, "reader", Put(b"r", guard=Guard(kind, "guards", "x", token, session, "me"))
        )


@pytest.mark.medium
async def test_a_holder_needs_no_right_to_read_for_its_guard(member: Running) -> None:
    """Its guard works even after its permission was revoked, and fails once its session ends."""
    acquire = DomainPermission("lock:acquire", "guards", "y")
    await allow(member, "holder", keys(b"h"), "session:open", acquire)
    session = await session_of(member, "holder")
    token = (await ask(member, "holder", LockAcquire("guards", "y", session, "me"))).token
    write = Put(b"h", guard=Guard("locks", "guards", "y", token, session, "me"))
    await ask(member, ROOT, auth.RoleRevoke("holder", domain=acquire))
    await ask(member, "holder", write)
    await ask(member, "holder", SessionClose(session))
    with pytest.raises(PermissionDenied):
        await ask(member, "holder", write)
    await allow(member, "holder", acquire)
    with pytest.raises(GuardFailed):
        await ask(member, "holder", write)


@pytest.mark.medium
async def test_a_lease_stays_in_the_control_of_its_owner(member: Running) -> None:
    """Others can't find, renew or end it, or attach a key that its owner may not write."""
    await allow(member, "owner", keys(b"owner/"), keys(b"both/"))
    await allow(member, "other", keys(b"other/"))
    await ask(member, "owner", LeaseGrant(LONG_MS, 7))
    assert (await ask(member, "other", LeaseList())).leases == []
    takes = Put(b"other/1", lease=7)
    for request in (takes, LeaseRevoke(7), LeaseKeepAlive([7]), LeaseTimeToLive(7)):
        with pytest.raises(PermissionDenied):
            await ask(member, "other", request)
    await allow(member, "other", keys(b"both/"))
    await ask(member, "other", Put(b"both/1", lease=7))
    assert (await ask(member, "other", LeaseKeepAlive([7]))).ttls_ms == [LONG_MS]
    with pytest.raises(PermissionDenied):
        await ask(member, "other", takes)
    await ask(member, "owner", Put(b"owner/1", lease=7))
    assert (await ask(member, "owner", LeaseRevoke(7))).deleted == 2


@pytest.mark.parametrize("granter", ["mate", ROOT])
async def test_an_empty_lease_can_be_passed_on(member: Running, granter: str) -> None:
    """Whoever could attach its first key may renew, look up and revoke it, but not list it."""
    for user in ("mate", "recipient"):
        await allow(member, user, keys(b"service/"))
    lease = (await ask(member, granter, LeaseGrant(LONG_MS))).lease
    assert (await ask(member, "recipient", LeaseList())).leases == []
    for request in (LeaseKeepAlive([lease]), LeaseTimeToLive(lease), LeaseRevoke(lease)):
        await ask(member, "recipient", request)


async def test_an_own_lease_is_listed_whatever_its_keys(member: Running) -> None:
    """Even one that its owner may not read."""
    await allow(member, "lender", "lease:use")
    lease = (await ask(member, "lender", LeaseGrant(LONG_MS))).lease
    await ask(member, ROOT, Put(b"hidden", lease=lease))
    assert [each.lease for each in (await ask(member, "lender", LeaseList())).leases] == [lease]


async def test_refusals_name_permissions_as_they_are_granted(member: Running) -> None:
    """Another user's guard needs the right to read; ``cluster:read`` has no namespace or name."""
    await allow(member, "taker", keys(b"t"), DomainPermission("lock:acquire", "guards", "z"))
    guard = Guard("locks", "guards", "z", 1, await session_of(member, ROOT), "me")
    read = {"action": "lock:read", "namespace": "guards", "name": "z"}
    for request, missing in (
        (Put(b"t", guard=guard), [read]),
        (Blame(domain="locks", namespace="guards", name="z"), [read, {"action": "cluster:read"}]),
    ):
        with pytest.raises(PermissionDenied) as refused:
            await ask(member, "taker", request)
        assert refused.value.details["missing"] == missing


async def test_totals_of_a_group_count_only_readable_messages(member: Running) -> None:
    """So does the answer to a drop."""
    group = "totals", "workers"
    await allow(member, "heir", DomainPermission("topic:*", "totals", "shop.*"))
    session = await session_of(member, ROOT)
    for topic in ("pay.card", "shop.order"):
        await ask(
            member, ROOT, ConsumerGroupSet(*group, topic, ack_within_ms=LONG_MS, discard=True)
        )
        for _ in range(4):
            await ask(member, ROOT, TopicPublish("totals", topic, b"x"))
        token = (await ask(member, ROOT, MessageTake(*group, session, 3, begin=3))).token
        back = [GivenBack(0, is_dead=True), GivenBack(1, delay_ms=LONG_MS)]
        await ask(member, ROOT, MessageSettle(*group, session, token, back=back))
        await ask(member, ROOT, TopicDelete("totals", topic))
        await ask(member, ROOT, MessageTake(*group, session, 1))
    for user, count in ((ROOT, 2), ("heir", 1)):
        info = await ask(member, user, ConsumerGroupGet(*group))
        assert [info.under_way, info.waiting, info.dead, info.missed] == [count] * 4
        assert (await ask(member, user, ConsumerGroupList("totals"))).groups == [info]
    assert astuple(await ask(member, "heir", DeadLetterDrop(*group)))[1:] == (1, 0)


@pytest.mark.medium
@pytest.mark.parametrize("state", ["in-flight", "delayed", "returned", "dead", "replayed"])
async def test_hidden_messages_are_not_deleted_with_their_group(
    member: Running, state: str
) -> None:
    """A rewind or removal is refused, also to the creator, until an operator has rewound it."""
    group, hidden = ("deleting", state), f"pay.{state}"
    await allow(member, "operator", DomainPermission("topic:*", "deleting", "shop.*"))
    await allow(member, "creator", DomainPermission("topic:subscribe", "deleting", "shop.*"))
    await ask(member, "creator", ConsumerGroupSet(*group, "shop.>", ack_within_ms=LONG_MS))
    await ask(member, ROOT, ConsumerGroupSet(*group, hidden, discard=True))
    await ask(member, ROOT, TopicPublish("deleting", hidden, b"card"))
    session = await session_of(member, ROOT)
    token = (await ask(member, ROOT, MessageTake(*group, session, 1, begin=1))).token
    if state != "in-flight":
        delay_ms, is_dead = LONG_MS * (state == "delayed"), state in ("dead", "replayed")
        back = [GivenBack(0, delay_ms=delay_ms, is_dead=is_dead)]
        await ask(member, ROOT, MessageSettle(*group, session, token, back=back, at_once=[0]))
    if state == "replayed":
        await ask(member, ROOT, DeadLetterReplay(*group))
    await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", discard=True))
    rewind, remove = ConsumerGroupRewind(*group, "latest"), ConsumerGroupRemove(*group)
    for user, request in (("operator", rewind), ("operator", remove), ("creator", remove)):
        with pytest.raises(
            PermissionDenied, match="former patterns, so this needs topic:operate"
        ) as refused:
            await ask(member, user, request)
        assert hidden not in f"{refused.value} {refused.value.details}"
    info = await ask(member, ROOT, ConsumerGroupGet(*group))
    assert (info.under_way + info.waiting + info.dead, info.dropped) == (1, 0)

    await ask(member, ROOT, DeadLetterDrop(*group))
    await ask(member, ROOT, rewind)
    await ask(member, "operator", rewind)
    await ask(member, ROOT, TopicPublish("deleting", "shop.order", b"order"))
    token = (await ask(member, ROOT, MessageTake(*group, session, 1, begin=1))).token
    back = [GivenBack(0, is_dead=True)]
    await ask(member, ROOT, MessageSettle(*group, session, token, back=back))
    with pytest.raises(Conflict, match="has 1 dead"):
        await ask(member, "operator", rewind)
    await ask(member, "creator", remove)


async def test_a_refusal_to_delete_does_not_depend_on_messages(member: Running) -> None:
    """The former pattern decides, even if nothing was ever published to it."""
    group = "empty", "workers"
    await allow(member, "tenant", DomainPermission("topic:*", "empty", "shop.*"))
    for pattern in ("pay.>", "shop.>"):
        await ask(member, ROOT, ConsumerGroupSet(*group, pattern))
    with pytest.raises(PermissionDenied, match="former patterns"):
        await ask(member, "tenant", ConsumerGroupRemove(*group))
    await ask(member, ROOT, ConsumerGroupRewind(*group, "latest"))
    await ask(member, "tenant", ConsumerGroupSet(*group, "shop.new"))
    await ask(member, "tenant", ConsumerGroupRemove(*group))


@pytest.mark.parametrize("prefixes", [["shop."], ["shop-"], ["cart.", "shop."]])
async def test_many_changes_of_pattern_need_no_further_permission(
    member: Running, prefixes: list[str]
) -> None:
    """The former patterns are merged within the prefixes that the user has."""
    user = "deployer" + "".join(prefixes)
    group = "deployed", user
    await allow(member, user, *(DomainPermission("topic:*", group[0], f"{p}*") for p in prefixes))
    for version in range(group_patterns.PATTERNS_MAX + 2):
        for prefix in prefixes:
            await ask(member, user, ConsumerGroupSet(*group, f"{prefix}{version}.>"))
    await ask(member, user, ConsumerGroupRewind(*group, "latest"))


async def take(member: Running, group: tuple[str, str], topic: str, count: int) -> MessageSettle:
    """Publish and take messages; return the request that makes dead letters of them."""
    await ask(member, ROOT, TopicPublishMany(group[0], [MessageDraft(topic, b"")] * count))
    session = await session_of(member, ROOT)
    taken = await ask(member, ROOT, MessageTake(*group, session, count))
    assert [each.message.topic for each in taken.deliveries] == [topic] * count
    back = [GivenBack(number, is_dead=True) for number in range(count)]
    return MessageSettle(*group, session, taken.token, back=back)


async def reject(member: Running, group: tuple[str, str], topic: str, count: int) -> None:
    """Make dead letters of new messages."""
    for done in range(0, count, TAKE_MAX):
        await ask(member, ROOT, await take(member, group, topic, min(TAKE_MAX, count - done)))


@pytest.mark.slow
async def test_hidden_messages_do_not_stop_a_holding_group(member: Running) -> None:
    """They use neither its room for dead letters nor its turn, and none of them is lost."""
    group = "stopped", "workers"
    await allow(member, "successor", DomainPermission("topic:*", "stopped", "shop.*"))
    await ask(member, ROOT, ConsumerGroupSet(*group, "pay.>", hold=True, ack_within_ms=LONG_MS))
    late = await take(member, group, "pay.card", 1)
    await reject(member, group, "pay.card", open_group.DEAD_MAX + 1)
    assert (await ask(member, ROOT, ConsumerGroupGet(*group))).is_stopped
    await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", discard=True))
    await ask(member, ROOT, late)
    await reject(member, group, "shop.order", 3)
    info = await ask(member, "successor", ConsumerGroupGet(*group))
    assert (info.is_stopped, info.dead, info.waiting) == (False, 3, 0)
    assert astuple(await ask(member, "successor", DeadLetterDrop(*group)))[1:] == (3, 0)
    info = await ask(member, ROOT, ConsumerGroupGet(*group))
    assert (info.dead, info.waiting, info.dropped) == (open_group.DEAD_MAX, 2, 0)
    again = MessageTake(*group, await session_of(member, ROOT), 10, pattern="pay.>")
    assert len((await ask(member, ROOT, again)).deliveries) == 2


@pytest.mark.medium
async def test_a_drop_checks_a_bounded_number_of_hidden_letters(
    member: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It still finds the user's own letters behind them."""
    group, checked = ("dropping", "workers"), former_messages.LETTERS_CHECKED_MAX
    await allow(member, "dropper", DomainPermission("topic:*", "dropping", "shop.*"))
    for topic, count in (("pay.card", checked), ("shop.order", 1)):
        await ask(member, ROOT, ConsumerGroupSet(*group, topic))
        await reject(member, group, topic, count)
    decode = Mock(wraps=records.decode_dead_head)
    monkeypatch.setattr(records, "decode_dead_head", decode)
    assert astuple(await ask(member, "dropper", DeadLetterDrop(*group)))[1:] == (1, 0)
    assert decode.call_count <= checked + 1


@pytest.mark.medium
@pytest.mark.parametrize("past", ["dormant", "removed"])
async def test_a_drop_reaches_own_letters_after_any_change_of_patterns(
    member: Running, past: str
) -> None:
    """Later changes do not put them out of reach behind the letters of a hidden pattern."""
    group = "reaching", past
    await allow(member, past, DomainPermission("topic:*", "reaching", "shop.*"))
    created = await ask(member, ROOT, ConsumerGroupSet(*group, f"pay.{past}", joins=True))
    await reject(member, group, f"pay.{past}", former_messages.LETTERS_CHECKED_MAX)
    if past == "dormant":
        await make_dormant(member, group, created.revision, f"shop.{past}")
    else:
        await ask(member, ROOT, ConsumerGroupSet(*group, f"shop.{past}"))
    await reject(member, group, f"shop.{past}", 3)
    for version in range(former_messages.PERIODS_MAX + 1):
        await ask(member, ROOT, ConsumerGroupSet(*group, f"shop.v{version}"))
    assert astuple(await ask(member, past, DeadLetterDrop(*group)))[1:] == (3, 0)


@pytest.mark.medium
async def test_letters_of_a_dormant_pattern_leave_the_others_their_room(member: Running) -> None:
    """A new letter would otherwise displace one of them."""
    group = "roomy", "workers"
    created = await ask(member, ROOT, ConsumerGroupSet(*group, "pay.card", joins=True))
    await reject(member, group, "pay.card", open_group.DEAD_MAX)
    await make_dormant(member, group, created.revision, "shop.order")
    await reject(member, group, "shop.order", 3)
    info = await ask(member, ROOT, ConsumerGroupGet(*group))
    assert (info.dead, info.dropped) == (open_group.DEAD_MAX + 3, 0)


async def test_a_permission_spelled_like_a_pattern_deletes_nothing(member: Running) -> None:
    """In a permission, ``pay.>`` is one name, and covers no topic."""
    group = "spelled", "workers"
    names = "shop.*", "pay.>"
    await allow(member, "speller", *(DomainPermission("topic:*", "spelled", n) for n in names))
    await ask(member, ROOT, ConsumerGroupSet(*group, "pay.>", ack_within_ms=LONG_MS))
    await ask(member, ROOT, TopicPublish("spelled", "pay.card", b"card"))
    await ask(member, ROOT, MessageTake(*group, await session_of(member, ROOT), 1))
    await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", discard=True))
    for request in (ConsumerGroupRewind(*group, "latest"), ConsumerGroupRemove(*group)):
        with pytest.raises(PermissionDenied, match="former patterns"):
            await ask(member, "speller", request)


async def test_joining_a_group_does_not_name_a_hidden_pattern(member: Running) -> None:
    """The reported differences name the previous pattern only to a user who may read it."""
    await allow(member, "joiner", DomainPermission("topic:subscribe", "joining", "shop.*"))
    for user, addition in ((ROOT, ", in addition to 'pay.>'"), ("joiner", "")):
        join = ConsumerGroupSet("joining", user, "shop.>", joins=True)
        await create_dormant(member, join, "pay.>")  # Only a dormant pattern joins anew.
        assert (await ask(member, user, join)).differences == [f"pattern is 'shop.>'{addition}"]


async def test_the_hold_of_a_hidden_dormant_pattern_is_not_released(member: Running) -> None:
    """Retention would delete its backlog. Other settings can still be changed."""
    group = "held", "workers"
    await allow(member, "releaser", DomainPermission("topic:*", "held", "shop.*"))
    await create_dormant(member, ConsumerGroupSet(*group, "pay.>", hold=True, joins=True), "shop.>")
    for request in (ConsumerGroupSet(*group, hold=False), ConsumerGroupSet(*group, "shop.>")):
        with pytest.raises(PermissionDenied):
            await ask(member, "releaser", request)
    await ask(member, "releaser", ConsumerGroupSet(*group, "shop.>", tries=2, joins=True))
    await allow(member, "releaser", DomainPermission("topic:subscribe", "held", "pay.*"))
    await ask(member, "releaser", ConsumerGroupSet(*group, hold=False))


@pytest.mark.medium
async def test_a_new_pattern_does_not_displace_a_hidden_one_that_holds(member: Running) -> None:
    """In a full group, it would otherwise take the place of the dormant pattern."""
    group = "full", "workers"
    await allow(member, "filler", DomainPermission("topic:*", "full", "shop.*"))
    await allow(member, "filler", DomainPermission("session:open"))
    await create_dormant(member, ConsumerGroupSet(*group, "pay.>", hold=True, joins=True), "shop.>")
    for version in range(group_patterns.PATTERNS_MAX - 2):
        await ask(member, "filler", ConsumerGroupSet(*group, f"shop.v{version}", joins=True))
    join = ConsumerGroupSet(*group, "shop.last", joins=True)
    take = MessageTake(*group, await session_of(member, "filler"), 1, pattern="shop.last")
    for request in (join, take):
        with pytest.raises(Exhausted, match="patterns"):
            await ask(member, "filler", request)
    assert "pay.>" in (await ask(member, ROOT, ConsumerGroupGet(*group))).patterns
    await allow(member, "filler", DomainPermission("topic:subscribe", "full", "pay.*"))
    with pytest.raises(Exhausted, match="patterns"):  # A visible one keeps its messages too.
        await ask(member, "filler", join)


async def test_a_partly_readable_past_group_names_what_is_missing(member: Running) -> None:
    """The refusal quotes the rule, and not the pattern that the user may not read."""
    group = "past", "workers"
    await allow(member, "partial", DomainPermission("topic:subscribe", "past", "shop.*"))
    await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", joins=True))
    both = await ask(member, ROOT, ConsumerGroupSet(*group, "pay.>", joins=True))
    await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", discard=True))
    with pytest.raises(PermissionDenied) as refused:
        await ask(member, "partial", ConsumerGroupGet(*group, both.revision))
    assert str(refused.value).endswith("needs topic:subscribe on all topics of the group")
    assert refused.value.details["missing"] == []


async def test_a_team_reads_the_history_of_its_group_in_a_shared_namespace(member: Running) -> None:
    """But not that of the time in which the group, or its name, had another team's topics."""
    group = "history", "workers"
    await allow(member, "historian", DomainPermission("topic:subscribe", "history", "shop.*"))
    blame = Blame(domain="consumers", namespace="history", name="workers")

    async def revisions() -> list[int]:
        return [line.revision for line in (await ask(member, "historian", blame)).lines]

    await ask(member, ROOT, ConsumerGroupSet(*group, "pay.>"))
    assert await revisions() == []
    moved = await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", discard=True))
    assert await revisions() == [moved.revision]
    await ask(member, ROOT, ConsumerGroupRemove(*group))
    created = await ask(member, "historian", ConsumerGroupSet(*group, "shop.old"))
    changed = await ask(member, "historian", ConsumerGroupSet(*group, "shop.new"))
    assert await revisions() == [changed.revision, created.revision]


async def test_messages_of_a_former_pattern_are_authorized_by_their_topic(member: Running) -> None:
    """Neither deliveries, views nor changes of dead letters reach them without a right to it."""
    group = "moved", "workers"
    await allow(member, "shop", "session:open", DomainPermission("topic:*", "moved", "shop.*"))
    await ask(member, ROOT, ConsumerGroupSet(*group, "pay.>", ack_within_ms=LONG_MS))
    for _ in range(3):
        await ask(member, ROOT, TopicPublish("moved", "pay.card", b"card"))
    session = await session_of(member, ROOT)
    token = (await ask(member, ROOT, MessageTake(*group, session, 3, begin=3))).token
    back = [GivenBack(0, is_dead=True), GivenBack(1)]
    await ask(member, ROOT, MessageSettle(*group, session, token, back=back, at_once=[1]))
    before = member.node.revision
    await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", discard=True))
    await ask(member, ROOT, TopicPublish("moved", "shop.order", b"order"))

    async def shown(user: str) -> list[Any]:
        return [
            [each.topic for each in (await ask(member, user, DeadLetterList(*group))).letters],
            [each.topic for each in (await ask(member, user, InFlightList(*group))).messages],
            (await ask(member, user, OldestWaitingGet(*group))).topic,
        ]

    assert await shown("shop") == [[], [], "shop.order"]
    (letter,) = (await ask(member, ROOT, DeadLetterList(*group))).letters
    for request in (DeadLetterDrop(*group), DeadLetterReplay(*group, [letter.id])):
        assert (await ask(member, "shop", request)).count == 0
    assert await shown(ROOT) == [["pay.card"], ["pay.card"], "pay.card"]
    taken = await ask(member, "shop", MessageTake(*group, await session_of(member, "shop"), 10))
    assert ([each.message.topic for each in taken.deliveries], taken.gaps) == (["shop.order"], [])
    assert (await ask(member, "shop", ConsumerGroupList("moved", revision=before))).groups == []
    with pytest.raises(NotFound):
        await ask(member, "shop", ConsumerGroupGet(*group, before))
    taken = await ask(member, ROOT, MessageTake(*group, session, 10, pattern="pay.>"))
    assert [each.message.sequence for each in taken.deliveries] == [2]


@pytest.mark.parametrize("cause", ["publish", "change of roles"])
async def test_a_follower_learns_no_topics_of_a_new_pattern(member: Running, cause: str) -> None:
    """Its stream ends when the group has moved on to topics that it may not read."""
    group = "followed", cause.replace(" ", "-")
    await allow(member, "follower", DomainPermission("topic:subscribe", "followed", "shop.*"))
    await ask(member, ROOT, ConsumerGroupSet(*group, "shop.>", discard=True))
    person = Person(member, "follower")
    stream = await person.open(ConsumerGroupFollow(*group))
    topic = f"pay.{group[1]}"
    await ask(member, ROOT, ConsumerGroupSet(*group, topic))
    publish = TopicPublish("followed", topic, b"card")
    await ask(member, ROOT, publish if cause == "publish" else auth.RoleAdd("unrelated"))
    assert isinstance(await person.ended(stream), NotFound)
    assert person.items[stream].empty()
    person.leave()


async def test_views_of_the_cluster_use_the_namespace_of_the_client(member: Running) -> None:
    """Unless the call names another."""
    session = await session_of(member, ROOT)
    for owner in ("first", "second"):
        await ask(member, ROOT, LockAcquire("views", "report", session, owner))
    url = f"http://127.0.0.1:{member.port}"
    async with Client(url, auth=Password(ROOT, PASSWORD), namespace="views") as client:
        cluster = client.cluster
        for namespace, is_found in ((None, True), ("default", False)):
            found = [
                (await cluster.search("report", namespace=namespace)).names,
                (await cluster.waits(namespace=namespace)).awaited,
                (await cluster.blame(domain="locks", name="report", namespace=namespace)).lines,
                (await cluster.grants("locks", "report", namespace=namespace)).grants,
            ]
            assert list(map(bool, found)) == [is_found] * 4
