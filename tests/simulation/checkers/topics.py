"""Checks that sequence numbers have no gaps, and that acknowledged messages are stored once."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.domains.topics import model
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.topics import TopicPublish

if TYPE_CHECKING:
    from tests.simulation.record import Record

SHORT_LIVED = "short-lived"
"""The namespace in which topics are forgotten, so that their sequences may jump ahead."""


def check_topics(record: Record) -> list[str]:
    """Follow every topic through the history."""
    found: list[str] = []
    last: dict[str, int] = {}
    messages: dict[tuple[str, int], bytes] = {}
    payloads: dict[bytes, int] = {}
    for revision in record.revisions:
        for space, event in revision.events:
            if space != SYSTEM or not event.kv.version or event.kv.version > 1:
                continue
            parts = systemkey.unpack(event.kv.key)
            if parts[1:3] != ("topics", "message"):
                continue
            topic, sequence = str(parts[3]), int(parts[4])
            step = sequence - last.get(topic, 0)
            if step < 1 or (step > 1 and parts[0] != SHORT_LIVED):
                found.append(f"{topic}: message {sequence} follows {last.get(topic, 0)}")
            last[topic] = sequence
            payload = model.decode_message(event.kv.value).payload
            messages[topic, sequence] = payload
            payloads[payload] = payloads.get(payload, 0) + 1
    found += [f"{payload[:12]!r} was published twice" for payload, n in payloads.items() if n > 1]
    for ack in record.answered:
        if type(ack.body) is TopicPublish and ack.result.sequence:
            place = ack.body.topic, ack.result.sequence
            if messages.get(place) != ack.body.payload:
                found.append(f"acknowledged message {place} is lost")
    return found
