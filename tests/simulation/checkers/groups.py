"""Checks that ranks are contiguous and unique, and that barriers wait for all participants."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from coordinator.recipes.groups.model import GroupRecord, MemberTicket, decode_group, decode_place
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import systemkey
from coordinator_sdk.protocol.groups import GroupArrive

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import Event
    from tests.simulation.record import Record, Revision

WRITTEN = b"ranks/"
"""What keys begin with that are written under the guard of a rank; the value begins with
the ticket."""


@dataclass
class _GroupState:
    """One group as the history tells it.

    Attributes:
        ranks: Ticket by rank.
        places: What is kept of each ticket.
        owners: The owners whose sessions live.
    """

    group: GroupRecord | None = None
    ranks: dict[int, str] = field(default_factory=dict)
    places: dict[str, MemberTicket] = field(default_factory=dict)
    owners: set[str] = field(default_factory=set)


def check_groups(record: Record) -> list[str]:
    """Follow every group through the history, and compare what clients were told."""
    found: list[str] = []
    groups: dict[str, _GroupState] = {}
    passed: dict[tuple[str, int], int] = {}
    for revision in record.revisions:
        changed: dict[str, None] = {}
        for space, event in revision.events:
            parts = systemkey.unpack(event.kv.key) if space == SYSTEM else ()
            if parts[1:2] == ("groups",):
                changed[str(parts[3])] = None
                _follow(groups.setdefault(str(parts[3]), _GroupState()), parts, event)
        for name in changed:
            found += _judge(groups[name], revision, name, passed)
        found += _written(groups, revision)
    for ack in record.answered:
        if type(ack.body) is GroupArrive and ack.result.passed_generation == ack.body.generation:
            generation = ack.body.name, ack.body.generation
            if ack.result.passed > passed.get(generation, 0):
                found.append(f"{ack.body.name}: nothing has passed barrier {ack.result.passed}")
    found += [
        f"{name}: {len(group.ranks)} are left" for name, group in groups.items() if group.ranks
    ]
    return found


def _follow(group: _GroupState, parts: tuple[str | int, ...], event: Event) -> None:
    """Take in an event."""
    kind, last, value = parts[2], parts[-1], event.kv.value
    is_there = bool(event.kv.version)
    if kind == "group":
        group.group = decode_group(value) if is_there else None
    elif kind == "rank":
        group.ranks[int(last)] = value.decode()
        if not is_there:
            del group.ranks[int(last)]
    elif kind == "ticket" and is_there:
        group.places[str(last)] = decode_place(value)
    elif kind == "holder":
        (group.owners.add if is_there else group.owners.discard)(str(last))


def _judge(
    members: _GroupState, revision: Revision, name: str, passed: dict[tuple[str, int], int]
) -> list[str]:
    """Look at a group after a revision that has changed it."""
    found, group, ranks = [], members.group, members.ranks
    if sorted(ranks) != list(range(len(ranks))) or len(set(ranks.values())) < len(ranks):
        found.append(f"revision {revision.number}: {name} has the ranks {ranks}")
    if group is None:
        return found
    if group.generation and group.members != (group.size or len(ranks)):
        found.append(f"revision {revision.number}: {name} is whole with {group.members} members")
    generation = name, group.passed_generation
    if group.passed > passed.get(generation, 0):
        passed[generation] = group.passed
        missing = [
            ticket
            for ticket in ranks.values()
            if not members.places[ticket].has_arrived(group.passed_generation, group.passed)
        ]
        if missing:
            found.append(
                f"revision {revision.number}: {name} passed barrier {group.passed} without "
                f"{', '.join(missing)}"
            )
    return found


def _written(groups: dict[str, _GroupState], revision: Revision) -> list[str]:
    """Look at what was written as the member with some rank."""
    found = []
    for space, event in revision.events:
        if space != SYSTEM and event.kv.key.startswith(WRITTEN) and event.kv.version:
            name, rank = event.kv.key.removeprefix(WRITTEN).decode().split("/")
            ticket = event.kv.value.split()[0].decode()
            if groups[name].ranks.get(int(rank)) != ticket or ticket not in groups[name].owners:
                found.append(f"revision {revision.number}: {ticket} wrote as rank {rank} of {name}")
    return found
