"""A client that adds a team, fills its namespace from every domain, and removes it again."""

from __future__ import annotations

from contextlib import suppress
from copy import copy
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.machine.namespaces import removal
from coordinator.wire import systemkey
from coordinator_sdk.protocol.namespaces import NamespaceAdd, NamespaceRemove
from tests.simulation.client import Client, Refused, Session
from tests.simulation.domains import SimulatedDomain
from tests.support.namespaces import filling

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload

TEAM: Final = "removed-team"


async def add_and_remove(work: Workload, client: Client) -> None:
    """Repeat the life of a team until the run ends; each removal must leave nothing."""
    while not work.is_ending:
        session = Session(client, 1500)
        try:
            await client.change(NamespaceAdd(TEAM, max_objects=1000))
            await session.open()
        except Refused:
            await work.pause()
            continue
        work.sessions.append(session)
        for command in filling(TEAM, session.id, every="1h"):
            for field in ("value", "payload"):  # The checker of writes needs distinct ones.
                if hasattr(command, field):
                    setattr(command, field, b"team %d" % client.rng.getrandbits(60))
            if client.rng.random() < 0.5:
                with suppress(Refused):
                    await client.change(command)
        await client.change(NamespaceRemove(TEAM))
        session.stop_renewing()
        while (left := await client.read(remains)) is None:
            await work.pause()
        work.counts["removed namespaces"] += 1
        if left:
            client.record.violate(f"a removed namespace has left {left[0]!r}")
            return


def remains(node: Node) -> list[bytes | str] | None:
    """Return the records, keys, timers and roles of the team; None while it is being removed."""
    machine, name = node.machine, systemkey.pack(TEAM)
    if TEAM in machine.removing:
        return None
    stores, floor = machine.keyspace.stores, systemkey.pack("", "topics", "floor", TEAM)
    return [
        *sorted(key for key in stores[SYSTEM].live if name in key and key != floor),
        *sorted(key for key in stores[USER].live if TEAM.encode() in key),
        *sorted(key for key in machine.timers.records if name in key),
        *sorted(role for role in machine.auth.roles if TEAM in role),
    ]


def without_team(record: Record) -> Record:
    """Return a run without the team, for the checkers of domains, whose rules a removal ends."""
    name, rest = systemkey.pack(TEAM), copy(record)
    rest.revisions = [
        replace(each, events=[pair for pair in each.events if name not in pair[1].kv.key])
        for each in record.revisions
    ]
    rest.answered = [ack for ack in record.answered if getattr(ack.body, "namespace", "") != TEAM]
    return rest


def keep_roles(delete_roles: Any) -> Any:
    """The roles stay."""
    return lambda txn, key, progress: False


DOMAIN = SimulatedDomain(
    add_and_remove,
    lambda record: [],  # The client checks what it reads.
    mistakes={"keep the roles of a removed team": (removal, "_delete_roles", keep_roles)},
    clients=1,
    share=0.05,
)
