"""Session handling for all simulated clients: open a session, and use it until it ends."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.simulation.client import Refused, Session

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.simulation.client import Client
    from tests.simulation.workload import Workload


async def open_session(work: Workload, client: Client, ttls_ms: Sequence[int]) -> Session | None:
    """Open a session with one of some TTLs; None if the cluster refuses it."""
    session = Session(client, client.rng.choice(ttls_ms))
    try:
        await session.open()
    except Refused:
        return None
    work.sessions.append(session)
    return session


def turns(work: Workload, session: Session, end: int) -> Iterator[int]:
    """Count some turns, fewer than ``end``: until the session is lost or the run ends."""
    for turn in range(session.client.rng.randrange(1, end)):
        if session.is_lost or work.is_ending:
            return
        yield turn
