"""The commands that change consumer groups, as the state machine applies them. Pure.

The messages that a member takes together are one record, the batch, which is attached to its
session. They go back to the group when the session ends, or when the member is silent for longer
than the group allows. That uses up a try only of messages that the member had begun to handle.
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

TOPICS_PER_TAKE: Final = 100
"""Most topics that one request scans for new messages."""
PARKED_MAX: Final = 1000
"""Most messages that may be parked behind one value of the ordering header; at that limit the group
continues with the topic only when one of them is settled."""
DEAD_MAX: Final = 10_000
"""Most dead letters that a group keeps; the oldest are dropped first."""
REMOVED_PER_ENTRY: Final = 250
"""Most records of a removed group that one entry deletes."""
DELAY_STEP_MS: Final = 1_800_000
"""Longest timer of a delayed redelivery, and so the most that a change of leader adds to it."""
RESTORED_DELAY_MS: Final = 1000
"""Timer of the delayed redeliveries that a restore has brought back."""
LETTERS_MAX: Final = 100
"""Most dead letters that one request replays or drops."""
DEFAULT_SETTINGS: Final[dict[str, Any]] = {
    "ack_within_ms": 30_000,
    "tries": 5,
    "ordered_by": "",
    "headers": {},
    "hold": False,
}
"""The default settings of a new group."""


class OpenGroup:
    """A consumer group while one entry changes it; `save` writes the changes.

    Raises:
        NotFound: There is no such group.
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
        """How many messages this entry has parked."""

    def save(self) -> None:
        """Write the group if it has changed."""
        value = records.encode(self.record)
        if value != self._stored:
            self.txn.put(records.key("group", self.namespace, self.name), value)

    def key(self, kind: str, *rest: str | int) -> bytes:
        """Return the key of one of its records."""
        return records.key(kind, self.namespace, self.name, self.record.created_revision, *rest)

    def all_of(self, kind: str, *rest: str | int) -> tuple[bytes, bytes]:
        """Return the range of its records of a kind."""
        return records.all_of(kind, self.namespace, self.name, self.record.created_revision, *rest)

    def new_key(self, kind: str, *rest: str | int) -> bytes:
        """Return a key that sorts after all keys of its kind, including this entry's."""
        of_entry = (*rest, self.txn.revision)
        last = self.txn.scan(*self.all_of(kind, *of_entry), limit=1, reverse=True)
        number = int(systemkey.unpack(last[0].key)[-1]) + 1 if last else 0
        return self.key(kind, *of_entry, number)

    # ------------------------------------------------------------- taking

    def take_again(self, limit: int) -> list[Item]:
        """Take messages for redelivery, in the order in which they came back."""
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
        """Take the next messages of a topic that the group has not had yet."""
        txn, namespace = self.txn, self.namespace
        record = topics.read_topic(txn, namespace, topic)
        if record is None or not topics.matches(self.record.pattern, topic):
            return []
        kept_from, _ = topics.bounds(txn, namespace, topic, record)
        first = records.unread_from(txn, namespace, self.name, self.record, topic, kept_from)
        is_gone = first < kept_from
        # A group that holds retention and filters can only have lost messages it does not want.
        may_have_missed = not (self.record.hold and self.record.headers)
        if is_gone and may_have_missed and record.distance(first - 1, kept_from - 1):
            gaps.append(TopicGap(topic, kept_from, first - 1))
        next_sequence = first = max(first, kept_from)
        taken: list[Item] = []
        scan_limit = LOOKED_AT_MAX if self.record.headers else limit
        messages = txn.scan(*topics.messages(namespace, topic, first), limit=scan_limit)
        for message in messages:
            sequence = topics.sequence_of(message.key)
            if not is_selected(message, self.record.headers):
                next_sequence = sequence + 1
                continue
            if not limit:
                self.has_more = True
                break
            limit -= 1
            item = Item(topic, sequence)
            if self.record.ordered_by:
                headers = topics.decode_message(message.value).headers
                item.order = headers.get(self.record.ordered_by, "")
            if self._claim_order(item):
                self._hold(item)
                taken.append(item)
            elif self._may_park(item):
                self._hold(item)
                self._park(item)
            else:
                break  # Asking again helps only once a parked message is settled.
            next_sequence = sequence + 1
        else:
            self.has_more |= len(messages) == scan_limit
        if next_sequence > first or is_gone:
            self.txn.put(self.key("cursor", topic), records.encode(next_sequence))
        return taken

    def _hold(self, item: Item) -> None:
        """Protect a message from retention until it is settled, if the group holds retention."""
        if self.record.hold and not item.is_held and not item.is_kept:
            item.is_held = True
            self.txn.put(self.key("held", item.topic, item.sequence), b"")

    def _claim_order(self, item: Item) -> bool:
        """Claim a message's ordering value; False if an unsettled message has it."""
        if not item.order:
            return True
        key = self.key("busy", item.order)
        if self.txn.get(key) is not None:
            return False
        self.txn.put(key, b"")
        return True

    def _may_park(self, item: Item) -> bool:
        """Return whether there is room to park one more message with this ordering value."""
        parked = self.all_of("parked", item.order)
        return self.txn.count(*parked, limit=PARKED_MAX) < PARKED_MAX

    def _park(self, item: Item) -> None:
        """Queue a message behind the unsettled ones with the same ordering value."""
        self.txn.put(self.new_key("parked", item.order), records.encode([item]))
        self.record.waiting += 1
        self.parked += 1

    def replay(self, letter: DeadRecord) -> None:
        """Redeliver a dead letter, even if its topic no longer has the message."""
        item = letter.item
        item.tries, item.reason, item.is_kept, item.is_held = 0, "", True, False
        self.txn.put(self.key("kept", item.topic, item.sequence), letter.message)
        if self._claim_order(item):
            self.redeliver([item])
        else:
            self._park(item)

    def next_topics(self) -> list[str]:
        """Return the next page of topics to scan for messages, and advance the group's cursor."""
        pattern = self.record.pattern
        if not topics.is_wildcard(pattern):
            self.record.looked_up_to = ""
            return [pattern]
        page = topics.topics(self.namespace, pattern, self.record.looked_up_to)
        names = [
            topics.topic_of(stored.key) for stored in self.txn.scan(*page, limit=TOPICS_PER_TAKE)
        ]
        self.record.looked_up_to = names[-1] if len(names) == TOPICS_PER_TAKE else ""
        return names

    def end_scan(self) -> None:
        """After scanning `next_topics`, set `has_more` for all the group's topics."""
        record = self.record
        if record.looked_up_to:
            record.has_left |= self.has_more
            self.has_more = True
        else:
            self.has_more |= record.has_left
            record.has_left = False

    # ------------------------------------------------------------- settling

    def settle(self, items: Iterable[Item]) -> None:
        """Delete the records of settled messages, and unpark the next one behind each."""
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
                self.redeliver(records.decode_items(parked[0].value))
            else:
                self.txn.delete(self.key("busy", item.order))

    def redeliver(self, items: list[Item], delay_ms: int = 0) -> None:
        """Queue messages for redelivery, at once or after a delay."""
        if not items:
            return
        self.record.waiting += len(items)
        if delay_ms:
            delay_redelivery(self.txn, self.new_key("later"), items, delay_ms)
        else:
            self.txn.put(self.new_key("again"), records.encode(items))

    def give_back(
        self, items: list[Item], reason: str, delay_ms: int = 0, is_dead: bool = False
    ) -> None:
        """Take back unsettled messages: each is redelivered, or becomes a dead letter."""
        again: list[Item] = []
        for item in items:
            if item.is_begun:
                item.tries += 1
                item.reason = reason
            item.number, item.is_begun = 0, False
            if is_dead or item.tries >= self.record.tries:
                self._add_dead_letter(item)
            else:
                self._hold(item)  # In case ``hold`` was switched on since it was taken.
                again.append(item)
        self.redeliver(again, delay_ms)

    def _add_dead_letter(self, item: Item) -> None:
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
        self.settle([item])


def delay_redelivery(txn: DomainTxn, key: bytes, items: list[Item], delay_ms: int) -> None:
    """Delay a redelivery, in steps: a new leader restarts only the running step."""
    step_ms = min(delay_ms, DELAY_STEP_MS)
    for item in items:
        item.later_ms = delay_ms - step_ms
    txn.put(key, records.encode(items))
    txn.set_timer(key, step_ms)


class OpenBatch:
    """The messages that a member has taken, while one entry changes them.

    Raises:
        NotHeld: The batch has gone back to the group, or is settled.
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
        """Remove messages from the batch and return them; skip those already settled."""
        return [item for number in numbers if (item := self.items.pop(number, None)) is not None]

    def save(self) -> None:
        """Write the remaining messages and restart the timer; delete an empty batch."""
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
    """Create a group, or change the settings that the request has.

    Raises:
        NotFound: There is no such group, and the request has no pattern for a new one.
        Exhausted: Too many groups hold retention.
    """
    namespace, name = command.namespace, command.name
    old = records.group_record(txn, namespace, name)
    pattern = command.pattern or (old.pattern if old is not None else "")
    if not pattern:
        text = f"there is no consumer group {name!r}: a new one needs the pattern of its topics"
        raise NotFound(text, name=name)
    requested = {name: getattr(command, name) for name in DEFAULT_SETTINGS}
    settings = {name: value for name, value in requested.items() if value is not None}
    if old is not None:
        group = replace(old, pattern=pattern, **settings)
    else:
        group = ConsumerGroupRecord(
            pattern,
            _start_of(txn, command),
            created_ms=txn.meta.clock_ms,
            created_revision=txn.revision - 1,
            since_ms=command.since_ms,
            **(DEFAULT_SETTINGS | settings),
        )
    if group == old:
        return ConsumerGroupSetResult(
            txn.revision - 1, False, group.ack_within_ms, tries=group.tries
        )
    holding.update_index(txn, namespace, name, group)
    txn.put(records.key("group", namespace, name), records.encode(group))
    differences = [] if old is None else _differences(old, group)
    return ConsumerGroupSetResult(txn.revision, True, group.ack_within_ms, differences, group.tries)


def _start_of(txn: DomainTxn, command: ConsumerGroupSet | ConsumerGroupRewind) -> str:
    """Return where a group starts; a time in the future counts as ``latest``."""
    return LATEST if command.since_ms > txn.meta.clock_ms else command.start


def begun_anew(
    group: ConsumerGroupRecord, revision: int, start: str, since_ms: int
) -> ConsumerGroupRecord:
    """Return a group with the same settings and no progress."""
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
    """Restart a group; its old records are deleted in slices, like those of a removed one.

    Raises:
        NotFound: There is no such group.
        Conflict: It has dead letters, which would be lost.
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
    """Describe the settings of a group that have changed."""
    return [
        f"{name} is {getattr(new, name)!r} and was {getattr(old, name)!r}"
        for name in ("pattern", *DEFAULT_SETTINGS)
        if getattr(new, name) != getattr(old, name)
    ]


def apply_remove(txn: DomainTxn, command: ConsumerGroupRemove) -> ConsumerGroupResult:
    """Remove a group; its records are deleted in slices.

    Raises:
        NotFound: There is no such group.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    txn.delete(records.key("group", command.namespace, command.name))
    holding.update_index(txn, command.namespace, command.name, None)
    _clear(txn, command.namespace, command.name, group.record.created_revision)
    return ConsumerGroupResult(txn.revision)


def _clear(txn: DomainTxn, namespace: str, name: str, created: int) -> None:
    """Delete a slice of a removed group's records, and set the timer for the next one."""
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
    """Hand the next messages to a member, as a new batch.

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
        group.end_scan()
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
    """Record which messages of a batch are begun, acknowledged or given back.

    Raises:
        NotFound: There is no such group.
        NotHeld: They are not the member's any more.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    batch = OpenBatch(group, command.session, command.token)
    for number in command.begun:
        if (item := batch.items.get(number)) is not None:
            item.is_begun = True
    group.settle(batch.pop(command.done))
    for back in command.back:
        items = batch.pop([back.number])
        for item in items:
            item.is_begun = not back.is_unused
        group.give_back(items, back.reason, back.delay_ms, back.is_dead)
    batch.save()
    group.save()
    return ConsumerGroupResult(txn.revision, ack_within_ms=group.record.ack_within_ms)


def apply_complete(txn: DomainTxn, command: MessageComplete) -> ConsumerGroupResult:
    """Acknowledge a message and apply its writes and publishes, all in this revision.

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
    group.settle(settled)  # First: it may be what keeps a target topic full.
    for effect in (*command.puts, *command.deletes, *command.publishes):
        txn.perform(effect)
    batch.save()
    group.save()
    return ConsumerGroupResult(txn.revision, ack_within_ms=group.record.ack_within_ms)


def apply_replay(txn: DomainTxn, command: DeadLetterReplay) -> DeadLetterResult:
    """Redeliver dead letters.

    Raises:
        NotFound: There is no such group.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    letters = _letters(group, command.ids)
    for stored in letters:
        group.replay(records.decode_dead(stored.value))
    return _delete_letters(group, letters)


def apply_drop(txn: DomainTxn, command: DeadLetterDrop) -> DeadLetterResult:
    """Delete dead letters.

    Raises:
        NotFound: There is no such group.
    """
    group = OpenGroup(txn, command.namespace, command.name)
    return _delete_letters(group, _letters(group, command.ids))


def _letters(group: OpenGroup, ids: list[str]) -> list[KeyValue]:
    if not ids:
        return group.txn.scan(*group.all_of("dead"), limit=LETTERS_MAX)
    keys = dict.fromkeys(group.key("dead", *records.parse_letter_id(letter)) for letter in ids)
    return [stored for key in keys if (stored := group.txn.get(key)) is not None]


def _delete_letters(group: OpenGroup, letters: list[KeyValue]) -> DeadLetterResult:
    for stored in letters:
        group.txn.delete(stored.key)
    group.record.dead -= len(letters)
    group.save()
    revision = group.txn.revision if letters else group.txn.revision - 1
    return DeadLetterResult(revision, len(letters), group.record.dead)


# ---------------------------------------------------------------- sessions and timers


def on_lease_end(txn: DomainTxn, record: KeyValue) -> None:
    """Return the batch of a member whose session has ended to its group."""
    namespace, _, _, name, created, token = systemkey.unpack(record.key)
    txn.cancel_timer(records.key("within", str(namespace), str(name), created, token))
    _take_back(txn, str(namespace), str(name), record, "its member was lost")


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Handle a timer: expire a batch, redeliver delayed messages, or clear a removed group."""
    namespace, name, created = _group_of(key)
    kind, token = systemkey.unpack(key)[2], systemkey.unpack(key)[-1]
    if not _group_exists(txn, key):
        _clear(txn, namespace, name, created)
    elif kind == "within":
        batch = txn.delete(records.key("batch", namespace, name, created, token))
        if batch is not None:
            _take_back(txn, namespace, name, batch, "there was no sign of its member in time")
    elif kind == "later" and (stored := txn.get(key)) is not None:
        items = records.decode_items(stored.value)
        if items[0].later_ms:
            delay_redelivery(txn, key, items, items[0].later_ms)
            return
        txn.delete(key)
        group = OpenGroup(txn, namespace, name)
        group.record.waiting -= len(items)
        group.redeliver(items)
        group.save()


def on_return(txn: DomainTxn, record: KeyValue) -> None:
    """Restart the timer of a restored record: a redelivery, or part of a removed group."""
    namespace, name, created = _group_of(record.key)
    if not _group_exists(txn, record.key):
        txn.set_timer(records.key("remove", namespace, name, created), topics.SLICE_PAUSE_MS)
    elif systemkey.unpack(record.key)[2] == "later":
        txn.set_timer(record.key, RESTORED_DELAY_MS)


def _group_of(key: bytes) -> tuple[str, str, int]:
    """Return namespace, name and ``created_revision`` of the group of a record or timer."""
    namespace, _, _, name, created, *_ = systemkey.unpack(key)
    return str(namespace), str(name), int(created)


def _group_exists(txn: DomainTxn, key: bytes) -> bool:
    """Return whether the group that a record or timer belongs to still exists."""
    namespace, name, created = _group_of(key)
    group = records.group_record(txn, namespace, name)
    return group is not None and group.created_revision == created


def _take_back(txn: DomainTxn, namespace: str, name: str, batch: KeyValue, reason: str) -> None:
    if not _group_exists(txn, batch.key):
        return
    group = OpenGroup(txn, namespace, name)
    group.give_back(records.decode_items(batch.value), reason)
    group.save()


KINDS: Final = ("batch", "again", "later", "busy", "parked", "kept", "held", "cursor", "dead")
"""The kinds of a group's records, other than the ``group`` record itself."""
TIMERS: Final = ("remove", "within", "later")
"""The kinds of timers of the topics domain that belong to consumer groups."""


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
"""Part of the commands of the topics domain.

Members can take and settle while the quota is used up: retention may be waiting for them.
"""
