"""Checks that a group tracks each message in one place, and never redelivers acknowledged ones."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from coordinator.domains.topics.consumers.records import Item, decode_dead, decode_items
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.consumers import MessageComplete

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue
    from tests.simulation.record import Record

HANDLED = b"handled/"
"""Below it lies a key for each message that was completed, written in the same revision."""
REWOUND = "rewound"
"""The group that begins anew again and again: what it had goes then."""
LOSSY = "lossy"
"""The group whose messages retention removes; it has a checker of its own."""
Message = tuple[str, str, int]
"""The group that has it, its topic and its sequence."""


def items_in(kind: str, stored: KeyValue) -> list[Item]:
    """Return the messages in a record of a group."""
    if stored.version and kind == "dead":
        return [decode_dead(stored.value).item]
    kinds = ("batch", "again", "later", "parked", "aside", "stray", "overflow")
    return decode_items(stored.value) if stored.version and kind in kinds else []


def _messages(name: str, kind: str, stored: KeyValue) -> list[Message]:
    return [(name, item.topic, item.sequence) for item in items_in(kind, stored)]


def _message_of(key: bytes) -> Message:
    name, topic, sequence = key.removeprefix(HANDLED).decode().split("/")
    return name, topic, int(sequence)


def check_consumers(record: Record) -> list[str]:
    """Follow every message that a group has begun with through the history."""
    found: list[str] = []
    contents: dict[bytes, list[Message]] = {}
    places: Counter[Message] = Counter()
    settled: set[Message] = set()
    for revision in record.revisions:
        touched: dict[Message, None] = {}
        handled: set[Message] = set()
        for space, event in revision.events:
            key = event.kv.key
            if space != SYSTEM:
                if key.startswith(HANDLED) and event.kv.version:
                    handled.add(_message_of(key))
                    if event.kv.version > 1:
                        found.append(f"revision {revision.number}: {key!r} was handled twice")
                continue
            parts = systemkey.unpack(key)
            if parts[1:2] != ("topics",) or len(parts) < 4 or parts[3] in (REWOUND, LOSSY):
                continue
            before, now = contents.pop(key, []), _messages(str(parts[3]), str(parts[2]), event.kv)
            if now:
                contents[key] = now
            places.subtract(before)
            places.update(now)
            touched.update(dict.fromkeys([*before, *now]))
        for message in touched:
            if places[message] > 1:
                found.append(f"revision {revision.number}: {message} is in two places")
            elif places[message] and message in settled:
                found.append(f"revision {revision.number}: {message} comes again after its end")
            elif not places[message]:
                settled.add(message)
                if message not in record.acknowledged:
                    found.append(f"revision {revision.number}: {message} is lost")
        found += [
            f"revision {revision.number}: {message} was handled by somebody who had lost it"
            for message in handled
            if message not in touched or places[message]
        ]
    for ack in record.answered:
        if type(ack.body) is MessageComplete and ack.body.puts:
            message = _message_of(ack.body.puts[0].key)
            if message not in settled:
                found.append(f"{message}: somebody was told that it is acknowledged")
    return found
