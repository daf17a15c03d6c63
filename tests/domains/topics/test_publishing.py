"""Publishing with an id, against an expected sequence, for later, and several messages at once."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.domains.topics import commands, leftovers, message_ids, model
from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.delayed import records
from coordinator.domains.topics.delayed.commands import (
    AHEAD_MS,
    DUE_BYTES_MAX,
    DUE_PER_ENTRY,
    REFUSED_RETRY_MS,
    DelayedMessagesMove,
    DelayedMessagesPublish,
)
from coordinator.domains.topics.message_ids import IDS_MAX, KEPT_MS, TICK_MS
from coordinator.domains.topics.publishing import check_publish, check_publish_many
from coordinator.wire import systemkey
from coordinator_sdk.errors import (
    AlreadyExists,
    GuardFailed,
    InvalidRequest,
    NotFound,
    SequenceDiffers,
)
from coordinator_sdk.protocol.consumers import ConsumerGroupRemove, ConsumerGroupSet
from coordinator_sdk.protocol.kv import Guard
from coordinator_sdk.protocol.publishing import (
    PUBLISHED_MAX,
    MessageDraft,
    PlannedMessage,
    PlannedMessageCancel,
    PlannedMessageList,
    PlannedMessageListResult,
    TopicPublishMany,
)
from coordinator_sdk.protocol.topics import (
    Retention,
    TopicCreate,
    TopicDelete,
    TopicList,
    TopicMessage,
    TopicPublish,
    TopicPublishResult,
)
from tests.domains.fake_txn import FakeMachine, whole

NS, TOPIC = "default", "orders"
NOW_MS = 1_000_000


@pytest.fixture
def machine() -> FakeMachine:
    return FakeMachine(DOMAIN)


def publish(
    machine: FakeMachine, payload: str = "x", topic: str = TOPIC, **options: Any
) -> TopicPublishResult:
    body = TopicPublish(NS, topic, payload.encode(), **options)
    result: TopicPublishResult = machine.apply(body)
    return result


def messages(machine: FakeMachine, topic: str = TOPIC) -> list[TopicMessage]:
    return [model.message_view(topic, kv) for kv in machine.scan(*model.messages(NS, topic))]


def payloads(machine: FakeMachine, topic: str = TOPIC) -> str:
    return " ".join(message.payload.decode() for message in messages(machine, topic))


def planned(machine: FakeMachine, pattern: str = ">", after: str = "") -> list[PlannedMessage]:
    return whole(records.delayed_list(machine, PlannedMessageList(NS, pattern=pattern, page=after)))


def report_time(machine: FakeMachine, now_ms: int) -> None:
    """Let the leader say what time it is."""
    machine.clock_ms = now_ms
    machine.apply(DelayedMessagesPublish(now_ms))


def run_timer(machine: FakeMachine, kind: str) -> int:
    """Let a timer of the topic run out; gives how long it ran."""
    key = systemkey.pack(NS, model.DOMAIN, kind, TOPIC)
    duration_ms = machine.timers[key]
    machine.run_timer(key)
    return duration_ms


# ---------------------------------------------------------------- ids


def test_an_id_is_published_once(machine: FakeMachine) -> None:
    """A second message with the same id and payload is a duplicate, whatever its headers."""
    first = publish(machine, id="42")
    publish(machine)
    again = publish(machine, id="42", headers={"try": "2"})
    assert (first.sequence, first.changed, again.changed) == (1, True, False)
    assert (again.sequence, again.revision) == (first.sequence, first.revision)
    assert len(messages(machine)) == 2
    assert publish(machine, topic="others", id="42").changed, "ids are those of a topic"


def test_an_id_belongs_to_one_payload(machine: FakeMachine) -> None:
    """Another payload under a known id is rejected, and the error names the message that has it."""
    publish(machine, "a", id="42")
    publish(machine, "b", id="43", delay_ms=1000)
    with pytest.raises(AlreadyExists, match="'42' is that of message 1 ") as refusal:
        publish(machine, "other", id="42")
    assert refusal.value.details["sequence"] == 1
    with pytest.raises(AlreadyExists, match="'43' is that of a planned message "):
        publish(machine, "other", id="43")


def test_a_duplicate_skips_the_guard_check(machine: FakeMachine) -> None:
    """A repeated publish returns the original message, even if its guard or expectation is
    outdated."""
    publish(machine, id="42", expected_sequence=0)
    stale = Guard("locks", NS, "a", 7, 1, "me")
    assert not publish(machine, id="42", expected_sequence=0, guard=stale).changed
    with pytest.raises(GuardFailed):
        publish(machine, id="43", guard=stale)


def test_ids_are_known_after_their_messages_are_gone(machine: FakeMachine) -> None:
    """Retention removes messages, not their ids."""
    machine.apply(TopicCreate(NS, TOPIC, Retention(0, 1, 0)))
    publish(machine, id="42")
    publish(machine)
    assert [message.sequence for message in messages(machine)] == [2]
    assert publish(machine, id="42").sequence == 1


def test_the_number_of_ids_is_bounded(
    machine: FakeMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """New ids evict the oldest; the others stay known."""
    monkeypatch.setattr(message_ids, "IDS_MAX", 5)
    for number in range(12):
        publish(machine, id=str(number))
        assert len(machine.scan(*systemkey.children(NS, "topics", "id"))) <= 5
    assert [publish(machine, id=str(number)).changed for number in (11, 7, 6)] == [
        False,
        False,
        True,
    ]
    assert IDS_MAX == 10_000


def test_ids_are_forgotten_with_time(machine: FakeMachine, monkeypatch: pytest.MonkeyPatch) -> None:
    """An id is known for a day and at most an eighth more, by ticks; then nothing is left of it."""
    monkeypatch.setattr(message_ids, "SLICE_MAX", 2)
    for number in range(5):
        publish(machine, id=str(number))
    since_ms = run_timer(machine, "ids")
    publish(machine, id="later")
    elapsed_ms = 0
    while machine.get(systemkey.pack(NS, "topics", "id", TOPIC, "0")) is not None:
        elapsed_ms += run_timer(machine, "ids")
    assert elapsed_ms == KEPT_MS
    assert since_ms == TICK_MS == KEPT_MS // 8
    while machine.get(systemkey.pack(NS, "topics", "id", TOPIC, "4")) is not None:
        assert run_timer(machine, "ids") == model.SLICE_PAUSE_MS
    assert not publish(machine, id="later").changed
    while systemkey.pack(NS, "topics", "ids", TOPIC) in machine.timers:
        run_timer(machine, "ids")
    for kind in ("id", "recent", "ids"):
        assert machine.scan(*systemkey.children(NS, "topics", kind)) == []
    assert publish(machine, id="0").changed


# ---------------------------------------------------------------- compare and append


def test_an_expected_sequence_must_be_the_last(machine: FakeMachine) -> None:
    """A message is appended only behind the one that its publisher knows; 0 stands for none."""
    assert publish(machine, expected_sequence=0).sequence == 1
    assert publish(machine, expected_sequence=1).sequence == 2
    for wrong in (0, 1, 3):
        with pytest.raises(SequenceDiffers, match="is 2, not") as refusal:
            publish(machine, expected_sequence=wrong)
        assert refusal.value.details == {"topic": TOPIC, "last_sequence": 2}
    assert len(messages(machine)) == 2
    with pytest.raises(SequenceDiffers):
        publish(machine, topic="new", expected_sequence=1)
    assert machine.get(model.topic_key(NS, "new")) is None, "what is refused makes no topic"


def test_the_reported_last_sequence_is_the_expected_one(machine: FakeMachine) -> None:
    """The last sequence that `topics.get` reports is the one to expect, also for an empty topic."""
    publish(machine)
    publish(machine)
    machine.apply(TopicDelete(NS, TOPIC))
    assert publish(machine, expected_sequence=0).sequence == 3, "a deleted topic is none"
    machine.apply(TopicDelete(NS, TOPIC))
    while model.key_of("forget", NS, TOPIC) in machine.timers:
        machine.run_timer(model.key_of("forget", NS, TOPIC))
    for topic, expected in (("a", 3), ("b", 0)):
        machine.apply(TopicCreate(NS, topic))
        [shown] = whole(model.topics_view(machine, TopicList(NS, pattern=topic)))
        assert shown.last_sequence == 3
        assert publish(machine, topic=topic, expected_sequence=expected).sequence == 4


# ---------------------------------------------------------------- later


def test_a_planned_message_is_published_at_its_time(machine: FakeMachine) -> None:
    """It gets its sequence when it is published, not before its time, and once."""
    later = publish(machine, "later", headers={"a": "b"}, delay_ms=1000)
    assert (later.sequence, later.at_ms) == (0, NOW_MS + 1000)
    [shown] = planned(machine)
    assert shown == PlannedMessage(TOPIC, later.id, later.at_ms, 5, b"later")
    publish(machine, "now")
    report_time(machine, NOW_MS + 999)
    assert payloads(machine) == "now"
    report_time(machine, NOW_MS + 1000)
    report_time(machine, NOW_MS + 1000)
    [_, message] = messages(machine)
    assert (message.sequence, message.payload, message.headers) == (2, b"later", {"a": "b"})
    assert planned(machine) == []
    assert machine.scan(*records.due_at()) == []


def test_a_message_planned_for_the_past_is_published_at_once(machine: FakeMachine) -> None:
    """A message whose time has passed is published at once."""
    assert publish(machine, at_ms=NOW_MS).sequence == 1
    assert publish(machine, at_ms=NOW_MS + 1).sequence == 0


def test_planned_messages_are_published_in_order(machine: FakeMachine) -> None:
    """The soonest comes first; of equal times the one that was planned first."""
    publish(machine, "c", at_ms=NOW_MS + 20)
    publish(machine, "a", at_ms=NOW_MS + 10)
    drafts = [MessageDraft(TOPIC, b"%d" % n, at_ms=NOW_MS + 20) for n in range(12)]
    machine.apply(TopicPublishMany(NS, drafts))
    assert len({message.id for message in planned(machine)}) == 14
    report_time(machine, NOW_MS + 20)
    assert payloads(machine) == "a c " + " ".join(map(str, range(12)))


def test_planned_messages_are_deduplicated_by_id(machine: FakeMachine) -> None:
    """A message is planned once for an id, and known by it once it is published."""
    first = publish(machine, id="42", delay_ms=1000)
    again = publish(machine, id="42", delay_ms=5000)
    assert (first.id, again.id, again.at_ms) == ("42", "42", first.at_ms)
    assert (again.changed, again.revision) == (False, first.revision)
    report_time(machine, NOW_MS + 1000)
    assert publish(machine, id="42", delay_ms=1000).sequence == 1
    assert len(messages(machine)) == 1


def test_a_planned_message_can_be_cancelled(machine: FakeMachine) -> None:
    """A cancelled message is never published, and can be planned again; a published one can't be
    cancelled."""
    publish(machine, id="42", delay_ms=1000)
    machine.apply(PlannedMessageCancel(NS, TOPIC, "42"))
    assert planned(machine) == []
    report_time(machine, NOW_MS + 1000)
    assert messages(machine) == []
    later = publish(machine, "other", id="42", delay_ms=1000)
    report_time(machine, later.at_ms)
    with pytest.raises(NotFound, match="no message '42' is planned"):
        machine.apply(PlannedMessageCancel(NS, TOPIC, "42"))


def test_one_entry_publishes_a_bounded_part(machine: FakeMachine) -> None:
    """However many are due together, an entry publishes some of them, few if they are large."""
    for _ in range(DUE_PER_ENTRY + 1):
        publish(machine, delay_ms=1)
    for _ in range(3):
        publish(machine, "x" * DUE_BYTES_MAX, "large", delay_ms=2)
    report_time(machine, NOW_MS + 5)
    assert len(messages(machine)) == DUE_PER_ENTRY
    report_time(machine, NOW_MS + 5)
    assert (len(messages(machine)), len(messages(machine, "large"))) == (DUE_PER_ENTRY + 1, 1)


def test_a_planned_message_waits_for_room_in_a_full_topic(machine: FakeMachine) -> None:
    """A planned message whose topic is held by a consumer group is published when there is room.

    Before format 6 it is postponed by itself.
    """
    machine.format = 5
    machine.apply(TopicCreate(NS, "full", Retention(0, 1, 0)))
    machine.apply(ConsumerGroupSet(NS, "slow", "full", hold=True))
    publish(machine, "first", "full")
    publish(machine, "a", "full", delay_ms=10)
    publish(machine, "b", delay_ms=11)
    report_time(machine, NOW_MS + 20)
    assert (payloads(machine, "full"), payloads(machine)) == ("first", "b")
    [waiting] = planned(machine)
    assert waiting.at_ms == NOW_MS + 20 + REFUSED_RETRY_MS
    machine.apply(ConsumerGroupRemove(NS, "slow"))
    report_time(machine, waiting.at_ms)
    assert payloads(machine, "full") == "a"


def test_planned_messages_keep_their_order_in_a_full_topic(machine: FakeMachine) -> None:
    """Later messages queue behind a refused one, and retries write nothing until there is room."""
    machine.apply(TopicCreate(NS, TOPIC, Retention(0, 1, 0)))
    machine.apply(ConsumerGroupSet(NS, "slow", TOPIC, hold=True))
    publish(machine, "first")
    for delay_ms, payload in enumerate(("open", "cancelled", "close"), 1):
        publish(machine, payload, id=payload, delay_ms=delay_ms)
    publish(machine, "free", "other", delay_ms=2)
    report_time(machine, NOW_MS + 2)
    assert payloads(machine, "other") == "free"
    before = machine.published
    assert run_timer(machine, "overdue") == REFUSED_RETRY_MS
    assert machine.published == before

    machine.apply(TopicCreate(NS, TOPIC, Retention(0, 9, 0)))
    report_time(machine, NOW_MS + 3)
    machine.apply(PlannedMessageCancel(NS, TOPIC, "cancelled"))
    assert [message.id for message in planned(machine)] == ["close", "open"]
    run_timer(machine, "overdue")
    assert payloads(machine) == "first open close"
    assert planned(machine) == []
    assert machine.scan(*records.overdue(NS, TOPIC)) == []
    assert publish(machine, "open", id="open").sequence == 2


def test_deleting_a_topic_cancels_its_overdue_messages(machine: FakeMachine) -> None:
    """Nothing of a full topic's queue is left, or published into the topic's successor."""
    machine.apply(TopicCreate(NS, TOPIC, Retention(0, 1, 0)))
    machine.apply(ConsumerGroupSet(NS, "slow", TOPIC, hold=True))
    publish(machine, "first")
    publish(machine, "late", delay_ms=1)
    report_time(machine, NOW_MS + 1)
    machine.apply(TopicDelete(NS, TOPIC))
    run_timer(machine, "overdue")
    assert (messages(machine), machine.scan(*records.overdue(NS, TOPIC))) == ([], [])


def test_a_delay_outlives_a_clock_that_was_ahead(machine: FakeMachine) -> None:
    """A delay that began at a time still in the future restarts; a planned time stays."""
    hour_ms = 3_600_000
    machine.clock_ms = NOW_MS + hour_ms
    publish(machine, "delay", delay_ms=1000)
    at_ms = publish(machine, "time", at_ms=NOW_MS + 2 * hour_ms).at_ms
    machine.clock_ms = NOW_MS
    publish(machine, "right", delay_ms=5 * hour_ms)
    machine.apply(DelayedMessagesMove(records.due_at()[0], NOW_MS))
    times = {message.payload: message.at_ms for message in planned(machine)}
    assert times == {b"delay": NOW_MS + 1000, b"time": at_ms, b"right": NOW_MS + 5 * hour_ms}
    before = machine.published
    machine.apply(DelayedMessagesMove(records.due_at()[0], NOW_MS - AHEAD_MS))
    assert machine.published == before, "clocks differ a little"
    report_time(machine, NOW_MS + 1000)
    assert payloads(machine) == "delay"


def test_planned_messages_are_listed_by_topic(machine: FakeMachine) -> None:
    """A list has the planned messages of the matching topics, and can continue after any of
    them."""
    for topic in ("a.b", "a.c", "a", "b"):
        for id in ("1", "2 2"):
            publish(machine, topic=topic, id=id, delay_ms=1)
    names = [(message.topic, message.id) for message in planned(machine, "a.>")]
    assert names == [("a.b", "1"), ("a.b", "2 2"), ("a.c", "1"), ("a.c", "2 2")]
    assert [message.topic for message in planned(machine, "a")] == ["a", "a"]
    every = planned(machine)
    assert len(every) == 8
    for number, message in enumerate(every, 1):
        assert planned(machine, after=message.place) == every[number:]


def test_a_list_truncates_large_payloads(machine: FakeMachine) -> None:
    """Of a large payload a list has the first characters and the size."""
    for text in ("ä" * 1000, "x" + "ä" * 1000, "x" * 1024):
        publish(machine, text, id="1", delay_ms=1)
        [shown] = planned(machine)
        assert shown.size == len(text.encode())
        assert text.startswith(shown.payload.decode())
        assert 1020 <= len(shown.payload) <= 1024
        machine.apply(PlannedMessageCancel(NS, TOPIC, "1"))


def test_a_list_hides_what_the_user_may_not_read(machine: FakeMachine) -> None:
    """Planned messages are shown to those who may publish, payloads to those who may read them."""
    publish(machine, topic="a", delay_ms=1)
    publish(machine, topic="b", delay_ms=1)
    publish(machine, topic="c", delay_ms=1)
    rights = {("topic:publish", "a"), ("topic:publish", "b"), ("topic:subscribe", "b")}
    requester: Any = SimpleNamespace(
        rights=SimpleNamespace(may=lambda action, _, topic: (action, topic) in rights)
    )
    result = PlannedMessageListResult(planned(machine))
    rule = DOMAIN.queries[PlannedMessageList]
    assert rule.hide is not None
    rule.hide(requester, PlannedMessageList(NS), result)
    assert [(each.topic, each.payload) for each in result.messages] == [("a", b""), ("b", b"x")]


# ---------------------------------------------------------------- a deleted topic


def test_a_deleted_topic_leaves_nothing_behind(
    machine: FakeMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Planned messages and ids of a deleted topic count as gone at once, and go in slices."""
    monkeypatch.setattr(leftovers, "SLICE_MAX", 4)
    for number in range(10):
        publish(machine, id=f"p{number}")
        publish(machine, id=f"l{number}", delay_ms=1000)
    machine.apply(TopicDelete(NS, TOPIC))
    assert planned(machine) == []
    with pytest.raises(NotFound):
        machine.apply(PlannedMessageCancel(NS, TOPIC, "l9"))
    assert publish(machine, "new", id="p9").changed
    assert publish(machine, "new", id="l9", delay_ms=2000).changed
    assert len(planned(machine)) == 1
    report_time(machine, NOW_MS + 1000)
    assert payloads(machine) == "new"
    slices = 0
    while systemkey.pack(NS, "topics", leftovers.KIND, TOPIC) in machine.timers:
        run_timer(machine, leftovers.KIND)
        slices += 1
    assert slices > 1
    for kind, count in (("planned", 1), ("id", 1), ("recent", 1), (leftovers.KIND, 0)):
        assert len(machine.scan(*systemkey.children(NS, "topics", kind))) == count, kind
    report_time(machine, NOW_MS + 2000)
    assert payloads(machine) == "new new"
    assert not publish(machine, "new", id="l9").changed


def test_a_recreated_topic_keeps_ids_for_the_full_time(machine: FakeMachine) -> None:
    """The age of ids is measured afresh when a topic is created again."""
    for number in range(3):
        publish(machine, id=str(number))
    for _ in range(message_ids.TICKS):
        run_timer(machine, "ids")
    machine.apply(TopicDelete(NS, TOPIC))
    publish(machine, id="new")
    for _ in range(message_ids.TICKS):
        run_timer(machine, "ids")
        assert not publish(machine, id="new").changed


def test_a_restore_restarts_the_cleanup_timers(machine: FakeMachine) -> None:
    """Restored ids expire in their time, and the deletion of leftovers resumes."""
    for kind in (message_ids.KIND, leftovers.KIND):
        key = systemkey.pack(NS, "topics", kind, TOPIC)
        with machine.entry() as txn:
            commands.on_return(txn, txn.put(key, b""))
        assert key in machine.timers


def test_a_restored_topic_gets_no_timer_that_it_did_not_have(machine: FakeMachine) -> None:
    """Only its messages age."""
    publish(machine)
    timers = machine.timers
    with machine.entry() as txn:
        commands.on_return(txn, machine.live[model.topic_key(NS, TOPIC)])
    assert machine.timers == timers


# ---------------------------------------------------------------- several at once


def test_a_batch_is_published_in_one_revision(machine: FakeMachine) -> None:
    """Messages of several topics have their order, one revision, and an answer for each."""
    drafts = [MessageDraft(topic, b"%d" % n) for n, topic in enumerate(("a", "b", "a"))]
    drafts.append(MessageDraft("a", b"3", expected_sequence=2, id="42"))
    result = machine.apply(TopicPublishMany(NS, drafts))
    assert [each.sequence for each in result.messages] == [1, 1, 2, 3]
    shown = [*messages(machine, "a"), *messages(machine, "b")]
    assert {message.revision for message in shown} == {result.revision}
    assert (payloads(machine, "a"), payloads(machine, "b")) == ("0 2 3", "1")


def test_one_rejected_message_rejects_the_batch(machine: FakeMachine) -> None:
    """If one message is rejected, none is published, and the error names it."""
    drafts = [MessageDraft("a", b"0"), MessageDraft("b", b"1", expected_sequence=7)]
    with pytest.raises(SequenceDiffers, match=r"^messages\[1\]: expected_sequence") as refusal:
        machine.apply(TopicPublishMany(NS, drafts))
    assert (refusal.value.details["index"], refusal.value.details["last_sequence"]) == (1, 0)
    assert messages(machine, "a") == []
    with pytest.raises(GuardFailed):
        machine.apply(TopicPublishMany(NS, drafts[:1], Guard("locks", NS, "a", 7, 1, "me")))


def test_a_batch_with_ids_can_be_retried(machine: FakeMachine) -> None:
    """A batch whose messages have ids can be sent again as a whole, and changes nothing."""
    drafts = [MessageDraft("a", b"%d" % n, id=str(n)) for n in range(3)]
    first = machine.apply(TopicPublishMany(NS, drafts[:2]))
    again = machine.apply(TopicPublishMany(NS, drafts[:2]))
    assert (again.revision, machine.published) == (first.revision, first.revision)
    more = machine.apply(TopicPublishMany(NS, drafts))
    assert [(each.sequence, each.changed) for each in more.messages] == [
        (1, False),
        (2, False),
        (3, True),
    ]


# ---------------------------------------------------------------- bad input


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ({"id": "x" * 257}, "id"),
        ({"id": "a\nb"}, "id"),
        ({"delay_ms": 1, "at_ms": 1}, "delay_ms"),
        ({"delay_ms": 1, "expected_sequence": 1}, "expected_sequence"),
        ({"delay_ms": 367 * 86_400_000}, "delay_ms"),
        ({"at_ms": 1 << 62}, "at_ms"),
        ({"topic": "a b"}, "topic"),
        ({"headers": {"a": "\0"}}, "headers.a"),
    ],
)
def test_an_invalid_message_is_rejected_by_field(options: dict[str, Any], field: str) -> None:
    """An invalid message is rejected with the name of its field, in a batch too."""
    fields = {"topic": TOPIC, "payload": b"x"} | options
    good, bad = MessageDraft(TOPIC, b"x"), MessageDraft(**fields)
    with pytest.raises(InvalidRequest, match=rf"^messages\[1\]\.{field}: ") as refusal:
        check_publish_many(TopicPublishMany(NS, [good, bad]))
    assert refusal.value.details["field"] == f"messages[1].{field}"
    if field != "headers.a":  # Those are checked for all requests alike.
        with pytest.raises(InvalidRequest, match=f"^{field}: "):
            check_publish(TopicPublish(NS, **fields))


@pytest.mark.parametrize("count", [0, PUBLISHED_MAX + 1, 2000])
def test_the_batch_size_is_limited(count: int) -> None:
    """A batch has from 1 to 250 messages; the error says so."""
    with pytest.raises(InvalidRequest, match="messages: must have from 1 to 250 messages"):
        check_publish_many(TopicPublishMany(NS, [MessageDraft(TOPIC, b"")] * count))
    check_publish_many(TopicPublishMany(NS, [MessageDraft(TOPIC, b"")] * PUBLISHED_MAX))
