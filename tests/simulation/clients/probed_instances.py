"""Clients whose instances the cluster probes: they move, drain and die meanwhile."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.domains.services import model
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.protocol.services import (
    CRITICAL,
    DRAINING,
    MAINTENANCE,
    PASSING,
    WARNING,
    Probe,
    ServiceRegister,
    ServiceSetStatus,
)
from tests.simulation.checkers.probes import MANUAL_REASON
from tests.simulation.client import Client, Refused, Session
from tests.simulation.sessions import open_session, turns

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from tests.simulation.workload import Workload

TTLS_MS = (600, 1500)
PORTS = (80, 81, 82, 83)
WAYS = Probe("tcp", "", 100, 2)


async def be_probed(work: Workload, client: Client) -> None:
    """Register instances and tell their status, until the end."""
    rng = client.rng
    while not work.is_ending:
        session = await open_session(work, client, TTLS_MS)
        if session is None:
            await work.pause()
            continue
        names = "default", "probed", f"i{rng.randrange(3)}"
        for _ in turns(work, session, 6):
            status = rng.choice((PASSING, WARNING, CRITICAL))
            await _register(work, client, session, names, rng.choice(PORTS), status)
            for _ in range(rng.randrange(4)):
                await work.pause()
                manual_status = rng.choice((PASSING, DRAINING, DRAINING, MAINTENANCE, CRITICAL))
                await _change(
                    client, ServiceSetStatus(*names, manual_status, MANUAL_REASON, session.id)
                )
        session.stop_renewing()
    await _see_probes(work, client)


async def _see_probes(work: Workload, client: Client) -> None:
    """Wait until probes have their effect again."""
    session = Session(client, TTLS_MS[1])
    await session.open()
    work.sessions.append(session)
    names = "default", "probed", f"last-{client.number}"
    for port, before, after in ((81, PASSING, CRITICAL), (80, CRITICAL, PASSING)):
        if not await _register(work, client, session, names, port, before):
            break  # Not all members know of probes.
        while not session.is_lost and await client.read(lambda node: status(node, names)) != after:
            await work.pause()
    session.stop_renewing()


async def _register(
    work: Workload,
    client: Client,
    session: Session,
    names: tuple[str, str, str],
    port: int,
    status: str,
) -> bool:
    namespace, service, instance = names
    command = ServiceRegister(namespace, service, session.id, instance, "here", port)
    # Each registration can be told from the one before.
    command.version, command.status, command.probe = f"{client.rng.getrandbits(60)}", status, WAYS
    work.counts["probed"] += 1
    return await _change(client, command) is not None


async def _change(client: Client, body: Any) -> Any:
    try:
        return await client.change(body)
    except Refused:
        return None


def status(node: Node, names: tuple[str, str, str]) -> str:
    """Read the status of an instance; empty if it is gone."""
    stored = node.keyspace.get(SYSTEM, model.instance_key(*names))
    return "" if stored is None else model.instance_view(stored).status
