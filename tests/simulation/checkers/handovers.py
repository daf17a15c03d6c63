"""Checks that a hand-over replaces only the requested holder, and with the chosen successor."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.grants.grant_records import decode_sole_holder, decode_ticket, decode_waiter
from coordinator.state.grants.planned_handover import NOT_LEFT
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.locks import LockHandOver

if TYPE_CHECKING:
    from tests.simulation.record import Record


def check_hand_overs(record: Record) -> list[str]:
    """Follow the holders and queues of all locks through the history."""
    found: list[str] = []
    asked: dict[str, str] = {}
    """By lock, the ticket of a holder that is asked to leave."""
    queues: dict[str, dict[int, str]] = {}
    """By lock, the host of each waiter by its place."""
    first: dict[tuple[int, str], str] = {}
    """By revision and lock, the host of who was the next."""
    for revision in record.revisions:
        before = dict(asked)
        for space, event in revision.events:
            parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
            if parts[1:2] != ("locks",):
                continue
            kind, name, value = parts[2], str(parts[3]), event.kv.value
            queue = queues.setdefault(name, {})
            if kind == "holder":
                asked.pop(name, None)
                if event.kv.version:
                    holder = decode_sole_holder(value)
                    if holder.asked_to_leave:
                        asked[name] = holder.ticket
                        if queue:  # Else it is asked for another lock, which it took with this.
                            first[revision.number, name] = queue[min(queue)]
            elif kind == "waiter":
                queue.pop(int(parts[4]), None)
                if event.kv.version:
                    queue[int(parts[4])] = decode_waiter(value).host
            elif kind == "ticket" and event.kv.version:
                is_replaced = decode_ticket(value).reason.startswith(NOT_LEFT)
                if is_replaced and before.get(name) != parts[4]:
                    found.append(f"revision {revision.number}: {parts[4]} lost {name} unasked")
    for ack in record.answered:
        if type(ack.body) is LockHandOver:
            follows = first.get((ack.result.revision, ack.body.name))
            if follows != ack.result.host or ack.body.to not in ("", follows):
                found.append(f"{ack.body.name}: {follows} is next, not {ack.result.host}")
    return found
