"""A consumer group while an entry changes it: order, settling, redelivery and dead letters. Pure.

A message is settled once it is acknowledged, or has become a dead letter.
"""

from __future__ import annotations

import zlib
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from coordinator.domains.topics import model as topics
from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.consumers.records import ConsumerGroupRecord, DeadRecord, Item
from coordinator.state import growth
from coordinator.wire import features, systemkey
from coordinator_sdk.protocol.topics import TopicGap

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.state.domain import DomainTxn
    from coordinator.state.quotas.kinds import Writer
    from coordinator_sdk.protocol.kv import KeyValue

PARKED_MAX: Final = 1000
"""Most messages that may be parked, i.e. wait behind an unsettled one with the same value of the
ordering header; at that limit the group continues only when one is settled."""
WAITING_MAX: Final = 100_000
"""From format 6 on, `PARKED_MAX` applies only while this many messages of the group are waiting."""
DEAD_MAX: Final = 10_000
"""Most dead letters that a group keeps; beyond that it drops the oldest, or stops if it holds."""
DEAD_QUOTA_SHARE: Final = 16
"""The dead letters of a group may use the quota divided by this, unless there is only one."""
NAMESPACE_DEAD_QUOTA_SHARE: Final = 4
"""Likewise for all groups of a namespace together."""
SMALL_DEAD_QUOTA_SHARE: Final = 1024
"""A group whose dead letters use at most the quota divided by this can draw on a reserve."""
RESERVE_DEAD_QUOTA_SHARE: Final = 3
"""Replaces `NAMESPACE_DEAD_QUOTA_SHARE` for such a group, so that others cannot crowd it out."""
FIRST_DEAD_QUOTA_SHARE: Final = 2
"""Replaces it for the only letter of a group."""
DEAD_OVERHEAD_BYTES: Final = 200
"""What a dead letter counts beside its message and reason."""
OVERFLOW_RETRY_MS: Final = 5000
"""How often a group that has stopped at a quota looks for room."""
LETTERS_PER_ENTRY: Final = 100
"""Most letters that are dropped for one new letter, and most that one entry takes from overflow."""
GAPS_MAX: Final = 100
"""Most gaps that a group keeps between entries; older ones remain in its counts."""
BACKOFF_FACTOR: Final = 4
JITTER_SHARE: Final = 4
"""Jitter lengthens a backoff by up to the delay divided by this."""
DELAY_STEP_MS: Final = 1_800_000
"""Longest timer of a delayed redelivery, and so the most that a change of leader adds to it."""


class OpenGroup:
    """A consumer group while one entry changes it; `save` writes the changes.

    ``new`` is the record of a group that the entry creates. Older formats use a subclass.

    Raises:
        NotFound: There is no such group.
    """

    def __init__(
        self, txn: DomainTxn, namespace: str, name: str, new: ConsumerGroupRecord | None = None
    ) -> None:
        self._key = records.key("group", namespace, name)
        stored = txn.get(self._key)
        record = new if stored is None else records.decode_group(stored.value)
        if record is None:
            raise records.no_group(name)
        self.txn, self.namespace, self.name = txn, namespace, name
        self.record: ConsumerGroupRecord = record
        self._stored = b"" if stored is None else stored.value
        self._saved_dead_bytes = record.dead_room
        self.has_more = False
        """Whether there may be more messages than were taken."""
        self.parked = 0
        """How many messages this entry has parked."""
        self.skipped = 0
        """How many messages this entry has skipped because of the header filter."""
        self._backing_off: dict[int, list[Item]] = {}
        """The messages that this entry delays, by delay; they share a record and a timer."""

    def save(self) -> bool:
        """Write the group if it has changed, and return whether it has."""
        while self._backing_off:
            delay_ms, items = self._backing_off.popitem()
            self.redeliver(items, delay_ms)
        record = self.record
        del record.gaps[:-GAPS_MAX]
        record.inherited_dead = min(record.inherited_dead, record.dead)
        record.inherited_bytes = min(record.inherited_bytes, record.dead_bytes)
        self.save_dead_bytes(self.record.dead_room)
        value = records.encode_group(self.record)
        if value == self._stored:
            return False
        self.txn.put(self._key, value)
        return True

    def save_dead_bytes(self, dead_bytes: int) -> None:
        """Set the group's part in the size of all dead letters of its namespace."""
        if dead_bytes == self._saved_dead_bytes:
            return
        key = records.key("dead_bytes", self.namespace, "")
        if total := self._dead_bytes_of_others() + dead_bytes:
            self.txn.put(key, records.encode(total))
        else:
            self.txn.delete(key)
        self._saved_dead_bytes = dead_bytes

    def _dead_bytes_of_others(self) -> int:
        stored = self.txn.get(records.key("dead_bytes", self.namespace, ""))
        total = 0 if stored is None else records.decode_size(stored.value)
        return max(0, total - self._saved_dead_bytes)

    def encode(self, items: list[Item]) -> bytes:
        """Encode messages in the cluster's format."""
        return records.encode(items)

    def message_of(self, item: Item) -> KeyValue | None:
        """Read the content of a message; None if it has been removed."""
        return records.find_message(
            self.txn, self.namespace, self.name, self.record, item.topic, item.sequence
        )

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

    # ------------------------------------------------------------- holds and order

    def hold(self, item: Item, batch_key: bytes = b"") -> None:
        """Protect a message from retention until it is settled, if the group holds retention."""
        if self.record.hold and not item.is_held and not item.is_kept:
            item.is_held = True
            self.txn.put(self.key("held", item.topic, item.sequence), batch_key)

    def hold_batch(self, items: Iterable[Item], batch_key: bytes) -> None:
        """Protect the messages of a batch; before format 10, each was protected when it was taken.

        A topic deletes its messages in order, so the oldest of each topic protects the others. Its
        marker names the batch, for `HoldingGroup.blocks`. A work queue marks every message.
        """
        if not self.record.hold or self.txn.format < features.SAFE_GROUPS:
            return
        is_queue, protected = records.is_work_queue(self.name, self.record), set[str]()
        for item in sorted(items, key=attrgetter("sequence")):
            if item.topic in protected or item.is_kept:
                continue
            message = self.txn.get(topics.message_key(self.namespace, item.topic, item.sequence))
            self.hold(item, b"" if is_queue or message is None else batch_key)
            marker = self.txn.get(self.key("held", item.topic, item.sequence))
            if not is_queue and marker is not None and marker.value == batch_key:
                protected.add(item.topic)

    def claim_order(self, order: str) -> bool:
        """Claim an ordering value; False if an unsettled message has it."""
        if not order:
            return True
        key = self.key("busy", order)
        if self.txn.get(key) is not None:
            return False
        self.txn.put(key, b"")
        return True

    def may_park(self, order: str) -> bool:
        """Return whether there is room to park one more message with this ordering value."""
        if self.record.waiting < WAITING_MAX and self.txn.format >= features.ORDERED_CONSUMERS:
            return True
        return self.txn.count(*self.all_of("parked", order), limit=PARKED_MAX) < PARKED_MAX

    def park(self, item: Item) -> None:
        """Queue a message behind the unsettled ones with the same ordering value."""
        self.txn.put(self.new_key("parked", item.order), self.encode([item]))
        self.record.waiting += 1
        self.parked += 1

    def release_order(self, item: Item) -> None:
        """Pass a message's ordering value on to the next one that is parked behind it."""
        if not item.order:
            return
        parked = self.txn.scan(*self.all_of("parked", item.order), limit=1)
        if parked:
            self.txn.delete(parked[0].key)
            self.record.waiting -= 1
            self.redeliver(records.decode_items(parked[0].value))
        else:
            self.txn.delete(self.key("busy", item.order))

    def requeue(self, item: Item) -> None:
        """Queue a message that does not have its ordering value."""
        if not self.record.ordered_by and self.txn.format >= features.ORDERED_CONSUMERS:
            item.order = ""
        if self.claim_order(item.order):
            self.redeliver([item])
        else:
            self.park(item)

    # ------------------------------------------------------------- settling

    def settle(self, items: Iterable[Item]) -> None:
        """Delete the records of settled messages, and unpark the next one behind each."""
        for item in items:
            if item.is_kept or item.is_held:
                self.txn.delete(self.key("kept", item.topic, item.sequence))
            if item.is_held:
                self.txn.delete(self.key("held", item.topic, item.sequence))
            if item.order:
                self.release_order(item)

    def end_batch(self, token: int) -> None:
        """Record that a batch is gone, so that what has waited for it is offered again."""
        if self.record.alone:
            self.record.alone = [each for each in self.record.alone if each[1] != token]

    def redeliver(self, items: list[Item], delay_ms: int = 0) -> None:
        """Queue messages for redelivery, at once or after a delay."""
        if not items:
            return
        self.record.waiting += len(items)
        if delay_ms:
            self.delay(self.new_key("later"), items, delay_ms)
        else:
            self.txn.put(self.new_key("again"), self.encode(items))

    def delay(self, key: bytes, items: list[Item], delay_ms: int) -> None:
        """Delay a redelivery, in steps: before format 9, a new leader restarts the running step."""
        step_ms = min(delay_ms, DELAY_STEP_MS)
        for item in items:
            item.later_ms = delay_ms - step_ms
        self.txn.put(key, self.encode(items))
        self.txn.set_timer(key, step_ms)

    def give_back(
        self,
        items: list[Item],
        reason: str,
        delay_ms: int = 0,
        is_dead: bool = False,
        *,
        backs_off: bool = False,
        is_spared: bool = False,
    ) -> None:
        """Take back unsettled messages: each is redelivered, or becomes a dead letter.

        With ``is_spared``, they are redelivered even if they have no try left.
        """
        again: list[Item] = []
        for item in items:
            has_failed = item.is_begun
            if has_failed:
                item.tries += 1
                item.reason = reason
            item.number, item.is_begun, item.started_ms, item.renewed_ms = 0, False, 0, 0
            if is_dead or (item.tries >= self.record.tries and not is_spared):
                self._add_dead_letter(item)
                continue
            self.hold(item)
            if backs_off and has_failed and self.record.backoff_ms:
                self._backing_off.setdefault(self._backoff_ms(item.tries), []).append(item)
            else:
                again.append(item)
        self.redeliver(again, delay_ms)

    def put_back(self, item: Item) -> None:
        """Return a message that was never started to the front of the queue, in publish order."""
        message = self.message_of(item)
        place = (0, 0) if message is None else topics.place_of(message)
        item.number, item.is_begun, item.started_ms, item.renewed_ms = 0, False, 0, 0
        self.hold(item)
        self.record.waiting += 1
        self.txn.put(self.key("again", 0, *place, item.topic, item.sequence), self.encode([item]))

    def _backoff_ms(self, tries: int) -> int:
        """Return the delay after a number of failed tries; all members derive the same jitter."""
        record = self.record
        longest = max(record.backoff_ms, record.backoff_max_ms)
        grown: int = record.backoff_ms * BACKOFF_FACTOR ** min(tries - 1, 32)
        base = max(record.backoff_ms, min(grown, longest * JITTER_SHARE // (JITTER_SHARE + 1)))
        jitter = zlib.crc32(systemkey.pack(self.txn.revision)) % (base // JITTER_SHARE + 1)
        return min(base + jitter, longest)

    # ------------------------------------------------------------- gaps

    def report_missed(self, gap: TopicGap, count: int) -> None:
        """Count messages that were removed before they were handled, and keep their gap."""
        self.record.missed += count
        if (pattern := self._pattern_of(gap.topic)) is not None:
            pattern.missed += count
        self._add_gap(gap)

    def miss(self, item: Item) -> None:
        """Settle a message that has been removed from its topic, as a gap."""
        self.report_missed(TopicGap(item.topic, item.sequence + 1, item.sequence - 1), 1)
        self.settle([item])

    def _pattern_of(self, topic: str) -> records.GroupPattern | None:
        """Return the newest pattern that matches a topic."""
        patterns = reversed(self.record.patterns)
        return next((each for each in patterns if topics.matches(each.pattern, topic)), None)

    def _add_gap(self, gap: TopicGap) -> None:
        gaps = self.record.gaps
        if gaps and (gaps[-1].topic, gaps[-1].first_sequence) == (
            gap.topic,
            gap.after_sequence + 1,
        ):
            gaps[-1].first_sequence = gap.first_sequence
        else:
            gaps.append(gap)

    def pop_gaps(self, names: Iterable[str]) -> list[TopicGap]:
        """Return the unreported gaps in some topics, which then count as reported."""
        wanted, gaps = set(names), self.record.gaps
        self.record.gaps = [gap for gap in gaps if gap.topic not in wanted]
        return [gap for gap in gaps if gap.topic in wanted]

    # ------------------------------------------------------------- dead letters

    def replay(self, letter: DeadRecord) -> None:
        """Redeliver a dead letter, even if its topic no longer has the message."""
        item = letter.item
        item.tries, item.reason, item.is_kept, item.is_held, item.losses = 0, "", True, False, 0
        self.txn.put(self.key("kept", item.topic, item.sequence), letter.message)
        self.requeue(item)

    def _add_dead_letter(self, item: Item) -> None:
        """Keep a message as a dead letter, or let it wait for room; a holding group then stops."""
        if records.is_stopped(self.record) or not self._try_dead_letter(item):
            self.hold(item)
            if self._wait_for_pattern(item):
                return
            self.txn.put(self.new_key("overflow"), self.encode([item]))
            self.record.overflow += 1
            self.record.waiting += 1

    def drain_overflow(self) -> None:
        """Make dead letters of the messages that had no room, as far as there is room now."""
        for stored in self.txn.scan(*self.all_of("overflow"), limit=LETTERS_PER_ENTRY):
            (item,) = records.decode_items(stored.value)
            if not (self._try_dead_letter(item) or self._wait_for_pattern(item)):
                return
            self.txn.delete(stored.key)
            self.record.overflow -= 1
            self.record.waiting -= 1
        if self.record.overflow:
            self.has_more = True
            self.txn.set_timer(self.key("bury"), OVERFLOW_RETRY_MS)

    def _is_orphan(self, item: Item) -> bool:
        """Return whether a message is of a former or dormant pattern only."""
        patterns = records.active_patterns(self.record)
        return not any(topics.matches(each, item.topic) for each in patterns)

    def _wait_for_pattern(self, item: Item) -> bool:
        """Keep an orphan that has no room as a dead letter for its pattern; False for others.

        It would otherwise stop consumers that can neither read nor drop it.
        """
        if not (self.record.hold and self._is_orphan(item)):
            return False
        self.txn.put(self.new_key("stray"), self.encode([item]))
        self.record.waiting += 1
        self.release_order(item)
        return True

    def _try_dead_letter(self, item: Item) -> bool:
        """Settle a message as a dead letter or a gap; False if it must wait for room."""
        txn, record = self.txn, self.record
        message = self.message_of(item)
        if message is None:
            self.miss(item)
            return True
        size = len(message.value) + len(item.reason) + DEAD_OVERHEAD_BYTES
        writer: Writer = "overdraft" if txn.format >= features.SHARED_QUOTAS else "consumer"
        # A replayed letter has been counted all along.
        is_over_quota = not item.is_kept and bool(
            txn.quota_refusal(self.namespace, writer=writer if record.hold else "publisher")
            or txn.quota_refusal(self.namespace, records.DEAD_USAGE_KIND)
        )
        # Letters leave half of the reserve above the quota to the consumers that free space.
        left = txn.reserve_start_bytes + growth.reserve_bytes(txn.quota_bytes) // 2 - txn.live_bytes
        growth_max = size if item.is_kept else max(0, left)
        if record.hold:
            must_wait = is_over_quota or size > growth_max
        else:  # The group keeps delivering, so only the allowance bounds the messages that wait.
            must_wait = is_over_quota and not txn.quota_refusal(self.namespace, records.USAGE_KIND)
        if must_wait:
            txn.set_timer(self.key("bury"), OVERFLOW_RETRY_MS)
            return False
        is_orphan = self._is_orphan(item)
        if record.hold and not self._has_room(record.dead, record.dead_bytes + size, is_orphan):
            return False
        if not is_over_quota and self._make_room(size, growth_max):
            dead = DeadRecord(item, txn.meta.clock_ms, message.value, size)
            txn.put(self.new_key("dead"), records.encode(dead))
            record.dead += 1
            record.dead_bytes += size
            if is_orphan:
                record.inherited_dead += 1
                record.inherited_bytes += size
            record.dead_room = max(record.dead_room, record.dead_bytes)
        else:
            self._report_dropped(item)
        self.settle([item])
        return True

    def _has_room(self, letters: int, total_bytes: int, is_orphan: bool = False) -> bool:
        """Return whether one more letter fits beside others, given their size together.

        Inherited letters have a room of their own, so that they leave the current patterns theirs.
        """
        quota, record = self.txn.quota_bytes, self.record
        letters_max, share_bytes = DEAD_MAX, quota // DEAD_QUOTA_SHARE
        if not is_orphan:
            letters_max += min(record.inherited_dead, letters_max)
            share_bytes += min(record.inherited_bytes, share_bytes)
        others = self._dead_bytes_of_others()
        if not letters:
            first_max = max(quota // FIRST_DEAD_QUOTA_SHARE - others, record.dead_room)
            return not others or record.hold or total_bytes <= first_max
        is_small = total_bytes <= quota // SMALL_DEAD_QUOTA_SHARE
        share = RESERVE_DEAD_QUOTA_SHARE if is_small else NAMESPACE_DEAD_QUOTA_SHARE
        left_by_others = quota // share - others
        # Other groups can keep this one from growing, but never take the room that it has.
        bytes_max = min(share_bytes, max(left_by_others, record.dead_room))
        return letters < letters_max and total_bytes <= bytes_max

    def _make_room(self, size: int, growth_max: int) -> bool:
        """Drop the oldest letters to make room for one; False if that takes too many.

        The letters together may grow by at most ``growth_max`` bytes.
        """
        record, oldest = self.record, list[tuple[bytes, Item]]()
        letters, dead_bytes = record.dead, record.dead_bytes
        bytes_max = dead_bytes + growth_max
        if size <= growth_max and self._has_room(letters, dead_bytes + size):
            return True
        for stored in self.txn.scan(*self.all_of("dead"), limit=LETTERS_PER_ENTRY):
            letter = records.decode_dead(stored.value)
            oldest.append((stored.key, letter.item))
            letters, dead_bytes = letters - 1, dead_bytes - letter.size
            if dead_bytes + size <= bytes_max and self._has_room(letters, dead_bytes + size):
                break
        else:
            return False
        for key, item in oldest:
            self.txn.delete(key)
            self._report_dropped(item)
        record.dead, record.dead_bytes = letters, dead_bytes
        return True

    def _report_dropped(self, item: Item) -> None:
        self.record.dropped += 1
        if (pattern := self._pattern_of(item.topic)) is not None:
            pattern.dropped += 1
        self._add_gap(TopicGap(item.topic, item.sequence + 1, item.sequence - 1))
