"""Consumer group commands, applied to an in-memory state machine."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from coordinator.domains.topics.commands import DOMAIN
from coordinator.domains.topics.consumers import open_group, records
from coordinator.domains.topics.consumers.commands import KINDS, REMOVED_PER_ENTRY
from coordinator.domains.topics.consumers.open_group import (
    DELAY_STEP_MS,
    PARKED_MAX,
)
from coordinator.domains.topics.model import message_view
from coordinator.state.keyspace.records import USER
from coordinator.wire import systemkey
from coordinator.wire.command import FORMAT
from coordinator_sdk.errors import Conflict, NotFound, NotHeld, SessionNotFound
from coordinator_sdk.protocol.consumers import (
    TOPICS_PER_TAKE,
    ConsumerGroupInfo,
    ConsumerGroupList,
    ConsumerGroupRemove,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    DeadLetterDrop,
    DeadLetterReplay,
    GivenBack,
    MessageComplete,
    MessageSettle,
    MessagesTaken,
    MessageTake,
)
from coordinator_sdk.protocol.kv import KeyValue, Put
from coordinator_sdk.protocol.topics import (
    LATEST,
    Retention,
    TopicCreate,
    TopicDelete,
    TopicPublish,
)
from tests.domains.fake_txn import FakeMachine, whole

NS, GROUP = "default", "billing"
ONLY_FORMAT_5 = pytest.mark.parametrize("machine", [5], indirect=True)
"""For tests of delivery topic by topic; later formats deliver in the order of publishing."""


@pytest.fixture(params=[5, FORMAT])
def machine(request: pytest.FixtureRequest) -> FakeMachine:
    made = FakeMachine(DOMAIN, sessions=3)
    made.format = request.param
    return made


@pytest.fixture
def low_waiting_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make `PARKED_MAX` apply without 100,000 messages."""
    monkeypatch.setattr(open_group, "WAITING_MAX", PARKED_MAX)


def make(machine: FakeMachine, pattern: str = "orders.>", **options: Any) -> None:
    machine.apply(ConsumerGroupSet(NS, GROUP, pattern, **options))


def publish(machine: FakeMachine, *payloads: str, topic: str = "orders.new", **by: str) -> None:
    for payload in payloads:
        machine.apply(TopicPublish(NS, topic, payload.encode(), by))


def take(machine: FakeMachine, session: int = 1, limit: int = 10, *topics: str) -> MessagesTaken:
    taken: MessagesTaken = machine.apply(MessageTake(NS, GROUP, session, limit, list(topics)))
    return taken


def settle(machine: FakeMachine, token: int, session: int = 1, **fates: Any) -> None:
    machine.apply(MessageSettle(NS, GROUP, session, token, **fates))


def sequences(taken: MessagesTaken) -> list[int]:
    return [delivery.message.sequence for delivery in taken.deliveries]


def info(machine: FakeMachine) -> ConsumerGroupInfo:
    (group,) = whole(records.group_list(machine, ConsumerGroupList(NS)))
    return group


def batch_of(machine: FakeMachine, token: int) -> KeyValue | None:
    group = records.group_record(machine, NS, GROUP)
    assert group is not None
    return machine.get(records.key("batch", NS, GROUP, group.created_revision, token))


def let_time_pass(machine: FakeMachine, kind: str) -> None:
    """Let the timers of a kind run out."""
    for key in [key for key in machine.timers if systemkey.unpack(key)[2] == kind]:
        machine.run_timer(key)


def test_each_message_is_held_by_one_member(machine: FakeMachine) -> None:
    """Members share the messages in order, and none gets a message that another one holds."""
    make(machine)
    publish(machine, *"abcde")
    assert sequences(take(machine, 1, 2)) == [1, 2]
    assert sequences(take(machine, 2, 2)) == [3, 4]
    last = take(machine, 1, 2)
    assert (sequences(last), last.has_more) == ([5], False)
    assert take(machine, 2).token == 0
    assert (info(machine).under_way, info(machine).members) == (5, 2)


def test_acknowledged_messages_leave_no_records(machine: FakeMachine) -> None:
    """Once all is settled, a group has its record and a position in each topic, and no timers."""
    make(machine)
    publish(machine, *"abc")
    taken = take(machine)
    settle(machine, taken.token, begun=[0], done=[0])
    settle(machine, taken.token, done=[1, 2])
    kinds = Counter(systemkey.unpack(key)[2] for key in machine.keys if len(key) > 20)
    assert not kinds.keys() & {"batch", "again", "later", "busy", "parked", "dead"}
    assert not [key for key in machine.timers if systemkey.unpack(key)[2] == "within"]
    with pytest.raises(NotHeld):
        settle(machine, taken.token, done=[0])


def test_messages_of_a_lost_member_are_redelivered(machine: FakeMachine) -> None:
    """Only messages that the member had started use up a try."""
    make(machine)
    publish(machine, *"abc")
    taken = take(machine, 1)
    settle(machine, taken.token, begun=[0])
    machine.end_session(1)
    again = take(machine, 2)
    assert [(each.message.sequence, each.tries) for each in again.deliveries] == [
        (1, 1),
        (2, 0),
        (3, 0),
    ]
    with pytest.raises(SessionNotFound):
        take(machine, 1)


def test_a_silent_member_loses_its_messages(machine: FakeMachine) -> None:
    """A late acknowledgement is rejected, and does not affect the member that has the message
    now."""
    make(machine, ack_within_ms=5000)
    publish(machine, "a")
    late = take(machine, 1)
    settle(machine, late.token, begun=[0])
    assert [duration for duration in machine.timers.values() if duration == 5000]
    let_time_pass(machine, "within")
    now = take(machine, 2)
    with pytest.raises(NotHeld):
        settle(machine, late.token, done=[0])
    assert sequences(now) == [1]
    assert info(machine).under_way == 1


def test_a_message_out_of_tries_becomes_a_dead_letter(machine: FakeMachine) -> None:
    """It keeps its reason and text and can be retried, and the other messages continue."""
    make(machine, tries=2)
    publish(machine, "poison", "fine")
    for attempt in range(2):
        taken = take(machine, limit=1)
        assert taken.deliveries[0].tries == attempt
        settle(machine, taken.token, begun=[0], back=[GivenBack(0, f"no {attempt}")])
        let_time_pass(machine, "later")
    assert sequences(take(machine)) == [2]
    (letter,) = whole(records.dead_list(machine, NS, GROUP, ""))
    assert (letter.payload, letter.reason, letter.tries) == (b"poison", "no 1", 2)
    assert machine.apply(DeadLetterReplay(NS, GROUP, [letter.id])).left == 0
    assert sequences(take(machine, 2)) == [1]


def test_an_untried_message_uses_up_no_try(machine: FakeMachine) -> None:
    """A member that stops returns its messages as if it had never taken them."""
    make(machine, tries=1)
    publish(machine, *"ab")
    taken: MessagesTaken = machine.apply(MessageTake(NS, GROUP, 1, 2, begin=1))
    back = [GivenBack(number, is_unused=True) for number in (0, 1)]
    settle(machine, taken.token, back=back)
    assert info(machine).dead == 0
    machine.apply(MessageTake(NS, GROUP, 1, 2, begin=1))
    machine.end_session(1)
    assert (info(machine).dead, sequences(take(machine, 2))) == (1, [2])


def test_rejected_messages_are_dead_and_can_be_dropped(machine: FakeMachine) -> None:
    """A message that its member rejects is a dead letter at once."""
    make(machine)
    publish(machine, *"ab")
    taken = take(machine)
    back = [GivenBack(number, "no such customer", is_dead=True) for number in (0, 1)]
    settle(machine, taken.token, begun=[0, 1], back=back)
    assert info(machine).dead == 2
    first, second = whole(records.dead_list(machine, NS, GROUP, ""))
    assert whole(records.dead_list(machine, NS, GROUP, first.id)) == [second]
    assert machine.apply(DeadLetterDrop(NS, GROUP, [first.id])).left == 1
    assert machine.apply(DeadLetterDrop(NS, GROUP)).count == 1
    assert take(machine).token == 0


def test_a_delayed_message_lets_others_go_first(machine: FakeMachine) -> None:
    """A message that is returned with a delay is redelivered once that has passed."""
    make(machine)
    publish(machine, *"ab")
    taken = take(machine, limit=1)
    settle(machine, taken.token, begun=[0], back=[GivenBack(0, "busy", 60_000)])
    assert (info(machine).waiting, sequences(take(machine))) == (1, [2])
    let_time_pass(machine, "later")
    assert sequences(take(machine)) == [1]
    assert info(machine).waiting == 0


def test_a_long_delay_is_waited_for_in_steps(machine: FakeMachine) -> None:
    """A leader change restarts only the current step, not the whole delay."""
    make(machine)
    publish(machine, "a")
    settle(machine, take(machine).token, back=[GivenBack(0, "tomorrow", 86_400_000)])
    waited_ms = 0
    while not (taken := take(machine)).token:
        (step_ms,) = (
            ms for key, ms in machine.timers.items() if systemkey.unpack(key)[2] == "later"
        )
        assert step_ms <= DELAY_STEP_MS
        waited_ms += step_ms
        let_time_pass(machine, "later")
    assert (waited_ms, sequences(taken)) == (86_400_000, [1])
    assert info(machine).waiting == 0


def test_messages_with_one_ordering_value_are_handled_in_order(machine: FakeMachine) -> None:
    """A customer's next message is delivered once the previous one is settled, also after a
    retry."""
    make(machine, ordered_by="customer")
    publish(machine, "a1", "a2", customer="a")
    publish(machine, "b1", customer="b")
    publish(machine, "a3", customer="a")
    publish(machine, "free")
    first = take(machine, 1)
    assert sequences(first) == [1, 3, 5]
    assert take(machine, 2).token == 0
    settle(machine, first.token, begun=[0], back=[GivenBack(0, "again")])
    let_time_pass(machine, "later")
    again = take(machine, 2)
    assert sequences(again) == [1]
    settle(machine, again.token, session=2, begun=[0], done=[0])
    second = take(machine, 2)
    assert sequences(second) == [2]
    reject = [GivenBack(0, "no", is_dead=True)]
    settle(machine, second.token, session=2, begun=[0], back=reject)
    assert sequences(take(machine, 3)) == [4]


@ONLY_FORMAT_5
def test_a_blocked_ordering_value_stalls_only_its_topic(machine: FakeMachine) -> None:
    """A bounded number of messages wait behind one; the group resumes there when one is settled."""
    make(machine, ordered_by="customer")
    publish(machine, *["x"] * (PARKED_MAX + 3), customer="a")
    publish(machine, "other", topic="orders.other")
    taken = take(machine, 1, 100, "orders.new")
    while take(machine, 2, 100, "orders.new").token:
        pass
    for _ in range(PARKED_MAX // 100 + 1):
        take(machine, 2, 100, "orders.new")
    assert info(machine).waiting == PARKED_MAX
    assert sequences(take(machine, 2, 100, "orders.new", "orders.other")) == [1]
    settle(machine, taken.token, done=[0])
    assert sequences(take(machine, 2, 1)) == [2]


def test_effects_are_atomic_with_the_acknowledgement(machine: FakeMachine) -> None:
    """Writes happen in its revision, once, and not at all for a message that was lost."""
    make(machine, "orders.new")
    publish(machine, "a")
    taken = take(machine)
    effects: dict[str, Any] = {
        "puts": [Put(b"bill/1", b"7")],
        "publishes": [TopicPublish(NS, "billed", b"1")],
    }
    machine.end_session(1)
    with pytest.raises(NotHeld):
        machine.apply(MessageComplete(NS, GROUP, 1, taken.token, 0, **effects))
    assert machine.state.keyspace.get(USER, b"bill/1") is None
    now = take(machine, 2)
    machine.apply(MessageComplete(NS, GROUP, 2, now.token, 0, **effects))
    bill = machine.state.keyspace.get(USER, b"bill/1")
    assert bill is not None
    assert bill.value == b"7"
    with pytest.raises(NotHeld):
        machine.apply(MessageComplete(NS, GROUP, 2, now.token, 0, **effects))


def test_messages_lost_to_retention_are_reported(machine: FakeMachine) -> None:
    """A group that is too slow learns which messages it has missed."""
    machine.apply(TopicCreate(NS, "orders.new", Retention(0, 3, 0)))
    make(machine, hold=False)
    publish(machine, *"abc")
    settle(machine, take(machine, limit=1).token, done=[0])
    publish(machine, *"defg")
    taken = take(machine)
    (gap,) = taken.gaps
    assert (gap.after_sequence, gap.first_sequence, sequences(taken)) == (1, 5, [5, 6, 7])


def test_a_group_can_start_at_the_latest_message(machine: FakeMachine) -> None:
    """It gets what is published after its creation, also in topics that it sees later."""
    publish(machine, *"abc")
    make(machine, start="latest")
    publish(machine, *"de")
    publish(machine, "x", topic="orders.other")
    assert sequences(take(machine)) == [4, 5, 1]


def test_a_removed_group_leaves_nothing(machine: FakeMachine) -> None:
    """Its records are deleted in slices, and a group of the same name starts afresh."""
    make(machine, ordered_by="customer")
    for number in range(REMOVED_PER_ENTRY + 10):
        publish(machine, "x", customer=str(number))
    machine.apply(MessageTake(NS, GROUP, 1, 1000))
    machine.apply(ConsumerGroupRemove(NS, GROUP))
    with pytest.raises(NotFound):
        take(machine)
    while any(systemkey.unpack(key)[2] == "remove" for key in machine.timers):
        let_time_pass(machine, "remove")
    kinds = {systemkey.unpack(key)[2] for key in machine.keys if b"topics" in key}
    assert kinds == {"topic", "message"}
    make(machine)
    assert sequences(take(machine, limit=1)) == [1]


def test_a_recreated_group_inherits_nothing(machine: FakeMachine) -> None:
    """It starts afresh at once, even while the removed group's records are still being deleted."""
    make(machine, ordered_by="customer")
    for number in range(REMOVED_PER_ENTRY + 10):
        publish(machine, "x", "y", customer=str(number))
    held = take(machine, 1, 100)
    while take(machine, 2, 100).token:
        pass
    reject = [GivenBack(each.number, "no", is_dead=True) for each in held.deliveries[:50]]
    settle(machine, held.token, begun=[], back=reject)
    machine.apply(ConsumerGroupRemove(NS, GROUP))
    make(machine, ordered_by="customer")
    assert (info(machine).under_way, info(machine).waiting, info(machine).dead) == (0, 0, 0)
    assert whole(records.dead_list(machine, NS, GROUP, "")) == []
    first = take(machine, 3, 3 if machine.format == 5 else 2)  # Format 5 counts the parked one.
    assert sequences(first) == [1, 3]
    machine.end_session(1)
    let_time_pass(machine, "later")
    while any(systemkey.unpack(key)[2] == "remove" for key in machine.timers):
        let_time_pass(machine, "remove")
    settle(machine, first.token, 3, done=[0, 1])
    assert sequences(take(machine, 3, 2)) == [2, 4]
    own = records.group_record(machine, NS, GROUP)
    assert own is not None
    made = {systemkey.unpack(key)[4] for key in machine.keys if systemkey.unpack(key)[2] in KINDS}
    assert made == {own.created_revision}


def test_a_group_can_be_moved_to_another_position(machine: FakeMachine) -> None:
    """It gets the messages again, or skips a backlog, and nothing is left of its previous state."""
    make(machine)
    publish(machine, "a", "b", "c")
    first = take(machine, 1, 2)
    settle(machine, first.token, done=[0])
    machine.apply(ConsumerGroupRewind(NS, GROUP))
    with pytest.raises(NotHeld):
        settle(machine, first.token, done=[1])
    assert sequences(take(machine, 2)) == [1, 2, 3]
    machine.apply(ConsumerGroupRewind(NS, GROUP, LATEST))
    assert sequences(take(machine)) == []
    publish(machine, "d")
    last = take(machine)
    assert sequences(last) == [4]
    settle(machine, last.token, back=[GivenBack(0, "no", is_dead=True)])
    with pytest.raises(Conflict, match="replay or drop them first"):
        machine.apply(ConsumerGroupRewind(NS, GROUP))
    machine.apply(DeadLetterDrop(NS, GROUP))
    machine.apply(ConsumerGroupRewind(NS, GROUP, LATEST))
    left = {systemkey.unpack(key)[2] for key in machine.keys if systemkey.unpack(key)[2] in KINDS}
    assert (left, info(machine).dead) == (set(), 0)


def test_restored_records_of_a_removed_group_are_deleted(machine: FakeMachine) -> None:
    """Timers are not part of the history, so restored records get new ones."""
    make(machine, hold=False)
    publish(machine, *"ab")
    taken = take(machine)
    settle(machine, taken.token, back=[GivenBack(0, "", 60_000), GivenBack(1)])
    left = [machine.live[key] for key in machine.keys if systemkey.unpack(key)[2] in KINDS]
    assert len(left) == 3
    machine.apply(ConsumerGroupRemove(NS, GROUP))
    with machine.entry() as txn:
        for record in left:
            txn.put(record.key, record.value)
    assert DOMAIN.on_return is not None
    with machine.entry() as txn:
        for record in left:
            DOMAIN.on_return(txn, record)
    let_time_pass(machine, "remove")
    assert not [key for key in machine.keys if systemkey.unpack(key)[2] in KINDS]
    assert {systemkey.unpack(key)[2] for key in machine.timers} == {"age"}


@pytest.mark.medium
@pytest.mark.usefixtures("low_waiting_limit")
def test_a_blocked_topic_is_not_polled_repeatedly(machine: FakeMachine) -> None:
    """While too many messages are parked behind one, a take reports that there are no more."""
    make(machine, "orders.new", ordered_by="customer")
    publish(machine, *["x"] * (PARKED_MAX + 3), customer="a")
    assert sequences(take(machine, 1, 100)) == [1]
    while (parked := info(machine).waiting) < PARKED_MAX:
        assert take(machine, 2, 1).has_more or info(machine).waiting == PARKED_MAX
        assert info(machine).waiting > parked
    assert not take(machine, 2, 1).has_more
    assert info(machine).waiting == PARKED_MAX


@ONLY_FORMAT_5
def test_one_entry_parks_a_bounded_number_of_messages(machine: FakeMachine) -> None:
    """However many topics there are, an entry parks no more messages than it may take."""
    make(machine, ordered_by="customer")
    names = [f"orders.{number}" for number in range(10)]
    for name in names:
        publish(machine, *"xyz", topic=name, customer="a")
    assert sequences(take(machine, 1, 1, *names)) == [1]
    assert take(machine, 2, 5, *names).has_more
    assert info(machine).waiting == 5


@ONLY_FORMAT_5
def test_repeated_takes_scan_every_topic(machine: FakeMachine) -> None:
    """A member that does not know which topics have messages scans all, a part with each
    request."""
    make(machine, "*.done")
    for number in range(TOPICS_PER_TAKE * 2):
        publish(machine, "x", topic=f"{number:04}.new")
    publish(machine, "x", topic="9999.done")
    tries = [take(machine) for _ in range(3)]
    assert [sequences(taken) for taken in tries] == [[], [], [1]]
    assert [taken.has_more for taken in tries] == [True, True, False]
    assert not take(machine).token


@ONLY_FORMAT_5
def test_a_backlog_starves_no_other_topic(machine: FakeMachine) -> None:
    """However much there is in one topic, the others have their turn, and nothing is left."""
    make(machine)
    publish(machine, *["x"] * 12, topic="orders.a")
    publish(machine, "x", topic="orders.b")
    tries = [take(machine, limit=5) for _ in range(5)]
    names = [{each.message.topic[-1] for each in taken.deliveries} for taken in tries]
    assert names == [{"a"}, {"b"}, {"a"}, set(), {"a"}]
    assert [taken.has_more for taken in tries] == [True, True, True, True, False]


def test_a_dead_letter_outlives_its_topic(machine: FakeMachine) -> None:
    """It can be handled again, and dies again, after the topic has lost the message."""
    make(machine, tries=1)
    publish(machine, "poison")
    settle(machine, take(machine).token, back=[GivenBack(0, "no")])
    machine.apply(TopicDelete(NS, "orders.new"))
    for _ in range(2):
        machine.apply(DeadLetterReplay(NS, GROUP))
        taken = take(machine)
        own = records.group_record(machine, NS, GROUP)
        assert own is not None
        kept = records.find_message(machine, NS, GROUP, own, "orders.new", 1)
        assert kept is not None
        assert message_view("orders.new", kept).payload == b"poison"
        settle(machine, taken.token, back=[GivenBack(0, "still no")])
        (letter,) = whole(records.dead_list(machine, NS, GROUP, ""))
        assert (letter.payload, letter.reason) == (b"poison", "still no")
    machine.apply(DeadLetterReplay(NS, GROUP))
    settle(machine, take(machine).token, done=[0])
    assert not [key for key in machine.keys if systemkey.unpack(key)[2] in set(KINDS) - {"cursor"}]


@pytest.mark.medium
@pytest.mark.usefixtures("low_waiting_limit")
def test_replayed_letters_keep_the_order(machine: FakeMachine) -> None:
    """They wait for the message before them, even if there are very many."""
    make(machine, ordered_by="customer")
    publish(machine, *["x"] * (PARKED_MAX + 2), customer="a")
    settle(machine, take(machine, 1, 1).token, back=[GivenBack(0, "no", is_dead=True)])
    while (taken := take(machine, 2, 100)).has_more or taken.token:
        pass
    assert info(machine).waiting == PARKED_MAX
    machine.apply(DeadLetterReplay(NS, GROUP))
    assert not take(machine, 3).token


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(20))
def test_no_message_is_lost_or_held_by_two_members(seed: int) -> None:
    """Members join, stall and leave at random: each message is held by one, and is finally settled
    once."""
    chance = random.Random(seed)
    machine = FakeMachine(DOMAIN, sessions=2)
    is_changing = seed % 4 == 0
    ordered_by = chance.choice(["", "customer"])
    make(machine, tries=1000, ordered_by=ordered_by)
    batches: dict[int, tuple[int, dict[int, tuple[str, int]]]] = {}
    settled: Counter[tuple[str, int]] = Counter()
    published: dict[tuple[str, int], str] = {}
    last_settled: dict[str, int] = {}
    session = 2

    def lost(token: int) -> bool:
        return batch_of(machine, token) is None

    for step in range(400):
        action = chance.random()
        if is_changing and chance.random() < 0.1:
            make(machine, tries=1000, ordered_by=chance.choice(["", "customer", "size"]))
        if action < 0.35 and step < 300:
            topic, customer = chance.choice(["orders.a", "orders.b"]), chance.choice("xyz")
            headers = {"customer": customer, "size": chance.choice("xl")}
            result = machine.apply(TopicPublish(NS, topic, b"", headers))
            published[topic, result.sequence] = customer
        elif action < 0.6:
            taken = take(machine, chance.choice([session - 1, session]), chance.randint(1, 5))
            if taken.token:
                under_way = {m for _, messages in batches.values() for m in messages.values()}
                messages = {
                    each.number: (each.message.topic, each.message.sequence)
                    for each in taken.deliveries
                }
                assert not under_way & set(messages.values())
                batch = batch_of(machine, taken.token)
                assert batch is not None
                batches[taken.token] = batch.lease, messages
        elif action < 0.9 and batches:
            token = chance.choice(list(batches))
            owner, messages = batches[token]
            number = chance.choice(list(messages))
            if chance.random() < 0.7:
                settle(machine, token, owner, begun=[number], done=[number])
                message = messages[number]
                settled[message] += 1
                if ordered_by and not is_changing and message[0] == "orders.a":
                    customer = published[message]
                    assert last_settled.get(customer, 0) < message[1]
                    last_settled[customer] = message[1]
            else:
                delay = chance.choice([0, 1000])
                settle(machine, token, owner, back=[GivenBack(number, "no", delay)])
            del messages[number]
        elif action < 0.95:
            machine.end_session(session - 1)
            session += 1
            machine.open_session(session)
        else:
            let_time_pass(machine, chance.choice(["within", "later"]))
        batches = {token: batch for token, batch in batches.items() if batch[1] and not lost(token)}
    for _ in range(2000):
        let_time_pass(machine, "within")
        let_time_pass(machine, "later")
        taken = take(machine, session, 50)
        if not taken.token and not taken.has_more:
            break
        if not taken.token:
            continue
        settle(machine, taken.token, session, done=[each.number for each in taken.deliveries])
        settled.update((each.message.topic, each.message.sequence) for each in taken.deliveries)
    assert settled == Counter(dict.fromkeys(published, 1))
    assert (info(machine).waiting, info(machine).under_way) == (0, 0)
    left = {systemkey.unpack(key)[2] for key in machine.keys if systemkey.unpack(key)[2] in KINDS}
    assert left == {"cursor"}


def test_an_existing_group_needs_no_pattern(machine: FakeMachine) -> None:
    """An existing group keeps its topics; a new one is not created without a pattern."""
    with pytest.raises(NotFound, match="a new one needs the pattern"):
        machine.apply(ConsumerGroupSet(NS, GROUP, tries=3))
    make(machine)
    machine.apply(ConsumerGroupSet(NS, GROUP, tries=3))
    assert (info(machine).pattern, info(machine).tries) == ("orders.>", 3)


def test_omitted_group_settings_are_kept(machine: FakeMachine) -> None:
    """Joining a group changes only the settings that are passed, and reports the differences."""

    def configure(**settings: Any) -> tuple[bool, int, list[str]]:
        result = machine.apply(ConsumerGroupSet(NS, GROUP, "orders", **settings))
        return result.changed, result.ack_within_ms, result.differences

    wanted = {"ordered_by": "customer", "headers": {"a": "b"}, "hold": True}
    assert configure(tries=3, **wanted) == (True, 30_000, [])
    assert configure() == (False, 30_000, [])
    assert configure(tries=3, hold=True) == (False, 30_000, [])
    differences = ["ack_within_ms is 5000 and was 30000", "tries is 7 and was 3"]
    assert configure(tries=7, ack_within_ms=5000) == (True, 5000, differences)
    group = info(machine)
    assert (group.tries, group.ordered_by, group.headers, group.hold) == (7, *wanted.values())
    assert configure(ordered_by="", headers={}, hold=False)[2] == [
        "ordered_by is '' and was 'customer'",
        "headers is {} and was {'a': 'b'}",
        "hold is False and was True",
    ]
