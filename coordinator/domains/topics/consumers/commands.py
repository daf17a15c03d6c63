"""What changes consumer groups, as the state machine applies it. Pure.

What a member takes together is one record, the batch, which hangs on its session: when that ends,
the messages go back to the group. So they do when there was no sign of the member for as long as
the group allows. Only what a member had begun to handle has used up one of its tries.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from msgspec.structs import replace

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import holding, records, rules
from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, DeadRecord, Item
from coordinator.domains.topics.selection import LOOKED_AT_MAX, is_selected
from coordinator.replica.domain import DomainCommand, DomainTxn, session_record
from coordinator.wire import systemkey
from coordinator_sdk.errors import Conflict, NotFound, NotHeld
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupRemove,
    ConsumerGroupResult,
    ConsumerGroupRewind,
    ConsumerGroupSet,
    ConsumerGroupSetResult,
    DeadLetterDrop,
    DeadLetterReplay,
    DeadLetterResult,
    Delivery,
    MessageComplete,
    MessageSettle,
    MessagesTaken,
    MessageTake,
)
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.topics import LATEST, TopicGap, TopicMessage

TOPICS_LOOKED_AT_MAX: Final = 100
"""In so many topics one request looks for new messages."""
PARKED_MAX: Final = 1000
"""So many messages may wait for one with the same value of the ordering header; then the group
goes on with that topic only when one of them is settled."""
DEAD_MAX: Final = 10_000
"""Dead letters that a group keeps; the oldest give way."""
REMOVED_PER_ENTRY: Final = 250
"""Records of a removed group that go in one entry."""
WAIT_STEP_MS: Final = 1_800_000
"""How much later a message comes at most for each change of the leader."""
RETURNED_MS: Final = 1000
"""When messages come again that a restore has found waiting for their time."""
LETTERS_MAX: Final = 100
"""Dead letters that one request replays or drops."""
NEW_GROUP: Final[dict[str, Any]] = {
    "ack_within_ms": 30_000,
    "tries": 5,
    "ordered_by": "",
    "headers": {},
    "hold": False,
}
"""How a new group works unless told otherwise."""


class OpenGroup:
    """A consumer group, as one entry changes it; `save` writes what has become of it.

    Raises:
        NotFound: There is none of that name.
    """

    def __init__(self, txn: DomainTxn, namespace: str, name: str) -> None:
        group = records.group_record(txn, namespace, name)
        if group is None:
            raise NotFound(
                f"there is no consumer group {name!r}: make it first, as `consume` does", name=name
            )
        self.txn, self.namespace, self.name = txn, namespace, name
        self.record: ConsumerGroupRecord = group
        self._stored = records.encode(group)
        self.has_more = False
        """Whether there may be more messages than were taken."""
        self.parked = 0
        """How many messages this entry lets wait for others."""

    def save(self) -> None:
        """Write the group if it has changed."""
        value = records.encode(self.record)
        if value != self._stored:
            self.txn.put(records.key("group", self.namespace, self.name), value)

    def key(self, kind: str, *rest: str | int) -> bytes:
        """Give the key of one of its records."""
        return records.key(kind, self.namespace, self.name, self.record.created_revision, *rest)

    def all_of(self, kind: str, *rest: str | int) -> tuple[bytes, bytes]:
        """Give the range of its records of a kind."""
        return records.all_of(kind, self.namespace, self.name, self.record.created_revision, *rest)

    def new_key(self, kind: str, *rest: str | int) -> bytes:
        """Give a key behind those of this kind that there are, of this entry too."""
        of_entry = (*rest, self.txn.revision)
        last = self.txn.scan(*self.all_of(kind, *of_entry), limit=1, reverse=True)
        number = int(systemkey.unpack(last[0].key)[-1]) + 1 if last else 0
        return self.key(kind, *of_entry, number)

    # ------------------------------------------------------------- taking

    def take_again(self, limit: int) -> list[Item]:
        """Take messages that come again, those first that came back first."""
        txn, taken = self.txn, list[Item]()
        for stored in txn.scan(*self.all_of("again"), limit=limit):
            items = records.decode_items(stored.value)
            room = limit - len(taken)
            taken += items[:room]
            if len(items) > room:
                txn.put(stored.key, records.encode(items[room:]))
                break
            txn.delete(stored.key)
        self.record.waiting -= len(taken)
        return taken

    def take_new(self, topic: str, limit: int, gaps: list[TopicGap]) -> list[Item]:
        """Take the next messages of a topic that nobody of the group has had."""
        txn, namespace = self.txn, self.namespace
        record = topics.read_topic(txn, namespace, topic)
        if record is None or not topics.matches(self.record.pattern, topic):
            return []
        kept_from, _ = topics.bounds(txn, namespace, topic, record)
        first = records.unread_from(txn, namespace, self.name, self.record, topic, kept_from)
        is_gone = first < kept_from
        # Of a group that holds what it selects, only what it does not want can have gone.
        may_lack = not (self.record.hold and self.record.headers)
        if is_gone and may_lack and record.distance(first - 1, kept_from - 1):
            gaps.append(TopicGap(topic, kept_from, first - 1))
        following = first = max(first, kept_from)
        taken: list[Item] = []
        look_at = LOOKED_AT_MAX if self.record.headers else limit
        messages = txn.scan(*topics.messages(namespace, topic, first), limit=look_at)
        for message in messages:
            sequence = topics.sequence_of(message.key)
            if not is_selected(message, self.record.headers):
                following = sequence + 1
                continue
            if not limit:
                self.has_more = True
                break
            limit -= 1
            item = Item(topic, sequence)
            if self.record.ordered_by:
                headers = topics.decode_message(message.value).headers
                item.order = headers.get(self.record.ordered_by, "")
            if self._begins_order(item):
                self._hold(item)
                taken.append(item)
            elif self._may_park(item):
                self._hold(item)
                self._park(item)
            else:
                break  # To ask again helps only once one of those is settled.
            following = sequence + 1
        else:
            self.has_more |= len(messages) == look_at
        if following > first or is_gone:
            self.txn.put(self.key("cursor", topic), records.encode(following))
        return taken

    def _hold(self, item: Item) -> None:
        """Keep retention from removing a message until it is settled, if the group wants that."""
        if self.record.hold and not item.is_held and not item.is_kept:
            item.is_held = True
            self.txn.put(self.key("held", item.topic, item.sequence), b"")

    def _begins_order(self, item: Item) -> bool:
        """Tell whether no message is in the way of this one, and note that it is the next."""
        if not item.order:
            return True
        key = self.key("busy", item.order)
        if self.txn.get(key) is not None:
            return False
        self.txn.put(key, b"")
        return True

    def _may_park(self, item: Item) -> bool:
        """Tell whether one more new message may wait for the one before it."""
        parked = self.all_of("parked", item.order)
        return self.txn.count(*parked, limit=PARKED_MAX) < PARKED_MAX

    def _park(self, item: Item) -> None:
        """Let a message wait for the one before it."""
        self.txn.put(self.new_key("parked", item.order), records.encode([item]))
        self.record.waiting += 1
        self.parked += 1

    def begin_anew(self, letter: DeadRecord) -> None:
        """Have a message handled that the group had given up, also if its topic has lost it."""
        item = letter.item
        item.tries, item.reason, item.is_kept, item.is_held = 0, "", True, False
        self.txn.put(self.key("kept", item.topic, item.sequence), letter.message)
        if self._begins_order(item):
            self.come_again([item])
        else:
            self._park(item)

    def next_topics(self) -> list[str]:
        """Give topics that the group may have messages of; the next time those that follow."""
        pattern = self.record.pattern
        if not topics.is_wildcard(pattern):
            self.record.looked_up_to = ""
            return [pattern]
        following = topics.topics(self.namespace, pattern, self.record.looked_up_to)
        names = [
            topics.topic_of(stored.key)
            for stored in self.txn.scan(*following, limit=TOPICS_LOOKED_AT_MAX)
        ]
        self.record.looked_up_to = names[-1] if len(names) == TOPICS_LOOKED_AT_MAX else ""
        return names

    def end_look(self) -> None:
        """Tell whether there may be more in all the topics, once `next_topics` have been used."""
        record = self.record
        if record.looked_up_to:
            record.has_left |= self.has_more
            self.has_more = True
        else:
            self.has_more |= record.has_left
            record.has_left = False

    # ------------------------------------------------------------- settling

    def settled(self, items: Iterable[Item]) -> None:
        """Let the messages follow that waited for these."""
        for item in items:
            if item.is_kept:
                self.txn.delete(self.key("kept", item.topic, item.sequence))
            if item.is_held:
                self.txn.delete(self.key("held", item.topic, item.sequence))
            if not item.order:
                continue
            parked = self.txn.scan(*self.all_of("parked", item.order), limit=1)
            if parked:
                self.txn.delete(parked[0].key)
                self.record.waiting -= 1
                self.come_again(records.decode_items(parked[0].value))
            else:
                self.txn.delete(self.key("busy", item.order))

    def come_again(self, items: list[Item], delay_ms: int = 0) -> None:
        """Have messages taken again, at once or later."""
        if not items:
            return
        self.record.waiting += len(items)
        if delay_ms:
            wait(self.txn, self.new_key("later"), items, delay_ms)
        else:
            self.txn.put(self.new_key("again"), records.encode(items))

    def give_back(
        self, items: list[Item], reason: str, delay_ms: int = 0, is_dead: bool = False
    ) -> None:
        """Take back what a member has not settled: it comes again, or is a dead letter."""
        again: list[Item] = []
        for item in items:
            if item.is_begun:
                item.tries += 1
                item.reason = reason
            item.number, item.is_begun = 0, False
            if is_dead or item.tries >= self.record.tries:
                self._bury(item)
            else:
                self._hold(item)  # if the group has begun to hold only now
                again.append(item)
        self.come_again(again, delay_ms)

    def _bury(self, item: Item) -> None:
        """Keep a message as a dead letter, unless retention has removed it."""
        txn, record = self.txn, self.record
        message = records.find_message(
            txn, self.namespace, self.name, record, item.topic, item.sequence
        )
        if message is not None:
            dead = DeadRecord(item, txn.meta.clock_ms, message.value)
            txn.put(self.new_key("dead"), records.encode(dead))
            record.dead += 1
            if record.dead > DEAD_MAX:
                (oldest,) = txn.scan(*self.all_of("dead"), limit=1)
                txn.delete(oldest.key)
                record.dead -= 1
        self.settled([item])


def wait(txn: DomainTxn, key: bytes, items: list[Item], delay_ms: int) -> None:
    """Have messages wait, in steps: another leader begins anew with the step that runs."""
    step_ms = min(delay_ms, WAIT_STEP_MS)
    for item in items:
        item.later_ms = delay_ms - step_ms
    txn.put(key, records.encode(items))
    txn.set_timer(key, step_ms)


class OpenBatch:
    """What a member has taken, as one entry changes it.

    Raises:
        NotHeld: It has gone back to the group, or was settled.
    """

    def __init__(self, group: OpenGroup, session: int, token: int) -> None:
        self.group = group
        self.key = group.key("batch", token)
        self.timer = group.key("within", token)
        stored = group.txn.get(self.key)
        if stored is None or stored.lease != session:
            raise NotHeld(
                f"these messages of consumer group {group.name!r} are not this member's any more: "
                "all are settled, the session has ended, or too much time passed without a sign",
                name=group.name,
                token=token,
            )
        self.session = session
        self.items = {item.number: item for item in records.decode_items(stored.value)}

    def pop(self, numbers: Iterable[int]) -> list[Item]:
        """Take messages out; those that are settled already are passed over."""
        return [item for number in numbers if (item := self.items.pop(number, None)) is not None]

    def save(self) -> None:
        """Write what is left, which has its full time again."""
        txn = self.group.txn
        if self.items:
            value = records.encode(list(self.items.values()))
            txn.put(self.key, value, lease=self.session)
            txn.set_timer(self.timer, self.group.record.ack_within_ms)
        else:
            txn.delete(self.key)
            txn.cancel_timer(self.timer)


# ---------------------------------------------------------------- commands


def apply_set(txn: DomainTxn, command: ConsumerGroupSet) -> ConsumerGroupSetResult:
    """Make a group, or change of how it works what the request tells.

    Raises:
        NotFound: There is none, and the request does not tell which messages a new one has.
        Exhausted: Too many groups hold retention.
    """
    namespace, name = command.namespace, command.name
    old = records.group_record(txn, namespace, name)
    pattern = command.pattern or (old.pattern if old is not None else "")
    if not pattern:
        text = f"there is no consumer group {name!r}: a new one needs the pattern of its topics"
        raise NotFound(text, name=name)
    wanted = {name: getattr(command, name) for name in NEW_GROUP}
    settings = {name: value for name, value in wanted.items() if value is not None}
    if old is not None:
        group = replace(old, pattern=pattern, **settings)
    else:
        group = ConsumerGroupRecord(
            pattern,
            _start_of(txn, command),
            created_ms=txn.meta.clock_ms,
            created_revision=txn.revision - 1,
            since_ms=command.since_ms,
            **(NEW_GROUP | settings),
        )
    if group == old:
        return ConsumerGroupSetResult(
            txn.revision - 1, False, group.ack_within_ms, tries=group.tries
        )
    holding.note_group(txn, namespace, name, group)
    txn.put(records.key("group", namespace, name), records.encode(group))
    differences = [] if old is None else _differences(old, group)
    return ConsumerGroupSetResult(txn.revision, True, group.ack_within_ms, differences, group.tries)


def _start_of(txn: DomainTxn, command: ConsumerGroupSet | ConsumerGroupRewind) -> str:
    """Tell where a group begins: a time that is still to come means what is published from now."""
    return LATEST if command.since_ms > txn.meta.clock_ms else command.start


def begun_anew(
    group: ConsumerGroupRecord, revision: int, start: str, since_ms: int
) -> ConsumerGroupRecord:
    """Give a group that works as this one does, and has nothing of what it had."""
    return replace(
        group,
        start=start,
        since_ms=since_ms,
        created_revision=revision,
        waiting=0,
        looked_up_to="",
        has_left=False,
    )


def apply_rewind(txn: DomainTxn, command: ConsumerGroupRewind) -> ConsumerGroupResult:
    """Have a group begin anew; what it leaves behind goes in slices, as that of a removed one.

    Raises:
        NotFound: There is no such group.
        Conflict: It has dead letters, which would go, too.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    former = group.record.created_revision
    if group.record.dead:
        raise Conflict(
            f"consumer group {command.name!r} has {group.record.dead} dead letters: replay or drop "
            "them first",
            name=command.name,
        )
    start = _start_of(txn, command)
    group.record = begun_anew(group.record, txn.revision - 1, start, command.since_ms)
    group.save()
    _clear(txn, command.namespace, command.name, former)
    return ConsumerGroupResult(txn.revision, ack_within_ms=group.record.ack_within_ms)


def _differences(old: ConsumerGroupRecord, new: ConsumerGroupRecord) -> list[str]:
    """Tell in words which settings of a group have changed."""
    return [
        f"{name} is {getattr(new, name)!r} and was {getattr(old, name)!r}"
        for name in ("pattern", *NEW_GROUP)
        if getattr(new, name) != getattr(old, name)
    ]


def apply_remove(txn: DomainTxn, command: ConsumerGroupRemove) -> ConsumerGroupResult:
    """Remove a group; what it leaves behind goes in slices.

    Raises:
        NotFound: There is none of that name.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    txn.delete(records.key("group", command.namespace, command.name))
    holding.note_group(txn, command.namespace, command.name, None)
    _clear(txn, command.namespace, command.name, group.record.created_revision)
    return ConsumerGroupResult(txn.revision)


def _clear(txn: DomainTxn, namespace: str, name: str, created: int) -> None:
    """Delete a slice of the records of a removed group, and come back for the next one."""
    room = REMOVED_PER_ENTRY
    for kind in KINDS:
        for stored in txn.scan(*records.all_of(kind, namespace, name, created), limit=room):
            txn.delete(stored.key)
            if kind == "batch":
                token = systemkey.unpack(stored.key)[-1]
                txn.cancel_timer(records.key("within", namespace, name, created, token))
            elif kind == "later":
                txn.cancel_timer(stored.key)
            room -= 1
        if not room:
            txn.set_timer(records.key("remove", namespace, name, created), topics.SLICE_PAUSE_MS)
            return


def apply_take(txn: DomainTxn, command: MessageTake) -> MessagesTaken:
    """Give a member the next messages.

    Raises:
        NotFound: There is no such group.
        SessionNotFound: The session has ended.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    session_record(txn, command.session)
    limit, gaps = command.limit, list[TopicGap]()
    taken = group.take_again(limit)
    last = group.record.looked_up_to
    for topic in command.topics or group.next_topics():
        room = limit - len(taken) - group.parked
        if room <= 0:
            group.has_more = True
            if not command.topics:
                group.record.looked_up_to = last
            break
        taken += group.take_new(topic, room, gaps)
        last = topic
    if not command.topics:
        group.end_look()
    for number, item in enumerate(taken):
        item.number, item.is_begun = number, number < command.begin
    group.save()
    if not taken:
        return MessagesTaken(0, [], gaps, group.has_more)
    token = txn.revision
    txn.put(group.key("batch", token), records.encode(taken), lease=command.session)
    txn.set_timer(group.key("within", token), group.record.ack_within_ms)
    deliveries = [
        Delivery(item.number, item.tries, TopicMessage(item.topic, item.sequence, 0, 0, b""))
        for item in taken
    ]
    has_more = group.has_more or len(taken) == limit
    return MessagesTaken(token, deliveries, gaps, has_more, group.record.ack_within_ms)


def apply_settle(txn: DomainTxn, command: MessageSettle) -> ConsumerGroupResult:
    """Take note of what has become of messages.

    Raises:
        NotFound: There is no such group.
        NotHeld: They are not the member's any more.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    batch = OpenBatch(group, command.session, command.token)
    for number in command.begun:
        if (item := batch.items.get(number)) is not None:
            item.is_begun = True
    group.settled(batch.pop(command.done))
    for back in command.back:
        items = batch.pop([back.number])
        for item in items:
            item.is_begun = not back.is_unused
        group.give_back(items, back.reason, back.delay_ms, back.is_dead)
    batch.save()
    group.save()
    return ConsumerGroupResult(txn.revision, ack_within_ms=group.record.ack_within_ms)


def apply_complete(txn: DomainTxn, command: MessageComplete) -> ConsumerGroupResult:
    """Acknowledge a message and do what it brings with it, all in this revision.

    Raises:
        NotFound: There is no such group.
        NotHeld: The message is not the member's any more.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    batch = OpenBatch(group, command.session, command.token)
    settled = batch.pop([command.number])
    if not settled:
        raise NotHeld(
            f"message {command.number} of this batch is settled already",
            name=command.name,
            token=command.token,
        )
    group.settled(settled)  # before it publishes, perhaps in a topic that was full of it
    for effect in (*command.puts, *command.deletes, *command.publishes):
        txn.perform(effect)
    batch.save()
    group.save()
    return ConsumerGroupResult(txn.revision, ack_within_ms=group.record.ack_within_ms)


def apply_replay(txn: DomainTxn, command: DeadLetterReplay) -> DeadLetterResult:
    """Have dead letters handled again.

    Raises:
        NotFound: There is no such group.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    letters = _letters(group, command.ids)
    for stored in letters:
        group.begin_anew(records.decode_dead(stored.value))
    return _without(group, letters)


def apply_drop(txn: DomainTxn, command: DeadLetterDrop) -> DeadLetterResult:
    """Forget dead letters.

    Raises:
        NotFound: There is no such group.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    return _without(group, _letters(group, command.ids))


def _letters(group: OpenGroup, ids: list[str]) -> list[KeyValue]:
    if not ids:
        return group.txn.scan(*group.all_of("dead"), limit=LETTERS_MAX)
    keys = dict.fromkeys(group.key("dead", *records.parts_of(letter)) for letter in ids)
    return [stored for key in keys if (stored := group.txn.get(key)) is not None]


def _without(group: OpenGroup, letters: list[KeyValue]) -> DeadLetterResult:
    for stored in letters:
        group.txn.delete(stored.key)
    group.record.dead -= len(letters)
    group.save()
    revision = group.txn.revision if letters else group.txn.revision - 1
    return DeadLetterResult(revision, len(letters), group.record.dead)


# ---------------------------------------------------------------- what happens by itself


def on_lease_end(txn: DomainTxn, record: KeyValue) -> None:
    """Give back what a member had when its session ended."""
    namespace, _, _, name, created, token = systemkey.unpack(record.key)
    txn.cancel_timer(records.key("within", str(namespace), str(name), created, token))
    _take_back(txn, str(namespace), str(name), record, "its member was lost")


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """A batch without a sign of its member, messages whose time has come, a removed group."""
    namespace, name, created = _group_of(key)
    kind, token = systemkey.unpack(key)[2], systemkey.unpack(key)[-1]
    if not _is_there(txn, key):
        _clear(txn, namespace, name, created)
    elif kind == "within":
        batch = txn.delete(records.key("batch", namespace, name, created, token))
        if batch is not None:
            _take_back(txn, namespace, name, batch, "there was no sign of its member in time")
    elif kind == "later" and (stored := txn.get(key)) is not None:
        items = records.decode_items(stored.value)
        if items[0].later_ms:
            wait(txn, key, items, items[0].later_ms)
            return
        txn.delete(key)
        group = OpenGroup(txn, namespace, name)
        group.record.waiting -= len(items)
        group.come_again(items)
        group.save()


def on_return(txn: DomainTxn, record: KeyValue) -> None:
    """Time anew what a restore has brought back, also the end of what a removed group had."""
    namespace, name, created = _group_of(record.key)
    if not _is_there(txn, record.key):
        txn.set_timer(records.key("remove", namespace, name, created), topics.SLICE_PAUSE_MS)
    elif systemkey.unpack(record.key)[2] == "later":
        txn.set_timer(record.key, RETURNED_MS)


def _group_of(key: bytes) -> tuple[str, str, int]:
    """Give namespace and name of the group that a record or timer belongs to, and its revision."""
    namespace, _, _, name, created, *_ = systemkey.unpack(key)
    return str(namespace), str(name), int(created)


def _is_there(txn: DomainTxn, key: bytes) -> bool:
    """Tell whether the group that a record or timer belongs to has not been removed."""
    namespace, name, created = _group_of(key)
    group = records.group_record(txn, namespace, name)
    return group is not None and group.created_revision == created


def _take_back(txn: DomainTxn, namespace: str, name: str, batch: KeyValue, reason: str) -> None:
    if not _is_there(txn, batch.key):
        return
    group = OpenGroup(txn, namespace, name)
    group.give_back(records.decode_items(batch.value), reason)
    group.save()


KINDS: Final = ("batch", "again", "later", "busy", "parked", "kept", "held", "cursor", "dead")
"""The kinds of records that a group has beside its own."""
TIMERS: Final = ("remove", "within", "later")
"""The kinds of timers that are the groups', of all that topics have."""


COMMANDS: Final[dict[type[Any], DomainCommand]] = {
    ConsumerGroupSet: DomainCommand(apply_set, rules.SET, since=5),
    ConsumerGroupRemove: DomainCommand(apply_remove, rules.OPERATE, since=5),
    ConsumerGroupRewind: DomainCommand(apply_rewind, rules.OPERATE, since=5),
    MessageTake: DomainCommand(apply_take, rules.CONSUME, since=5),
    MessageSettle: DomainCommand(apply_settle, rules.CONSUME, since=5),
    MessageComplete: DomainCommand(apply_complete, rules.COMPLETE, is_consuming=True, since=5),
    DeadLetterReplay: DomainCommand(apply_replay, rules.OPERATE, since=5),
    DeadLetterDrop: DomainCommand(apply_drop, rules.OPERATE, since=5),
}
"""What changes groups; they belong to the domain of topics.

Members go on while the quota is used up: retention may wait for what they handle.
"""
