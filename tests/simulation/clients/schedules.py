"""Workers of schedules that are due every second: they run, write under their guard, and die."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.recipes.schedules import model
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk.errors import GuardFailed
from coordinator_sdk.protocol.kv import Guard, Put
from coordinator_sdk.protocol.schedules import (
    DONE,
    FAILED,
    SKIP,
    STOPPED,
    WAIT,
    ScheduleBegin,
    ScheduleCancel,
    ScheduleFinish,
    ScheduleJoin,
    SchedulePause,
    ScheduleResume,
    ScheduleRun,
    ScheduleSet,
)
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.protocol.tickets import GRANTED, QUEUED
from tests.simulation.checkers.schedules import TRIES
from tests.simulation.client import Client, Refused, Session

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from tests.simulation.workload import Workload

OVERLAPS = {"daily": SKIP, "hourly": WAIT}
TTLS_MS = (600, 1500)
TURNS_AT_THE_END = 2
"""So many planned times must have their turn after the last fault."""


class Worker:
    """One client that serves schedules.

    Args:
        work: The clients of the run, and their notes.
        client: This one.
    """

    def __init__(self, work: Workload, client: Client) -> None:
        self.work = work
        self.client = client
        self.rng = client.rng

    async def serve(self) -> None:
        """Define the schedules and run what is due, until the end."""
        while not self.work.is_ending:
            session = Session(self.client, self.rng.choice(TTLS_MS))
            try:
                for name, tries in TRIES.items():
                    overlap = OVERLAPS[name]
                    await self.client.change(
                        ScheduleSet("default", name, "1s", "UTC", overlap, 5000, tries, 5)
                    )
                await session.open()
            except Refused:
                await self.work.pause()
                continue
            self.work.sessions.append(session)
            for _ in range(self.rng.randrange(1, 6)):
                if session.is_lost or self.work.is_ending:
                    break
                await self._run_once(session)
            session.stop_renewing()
            if self.rng.random() < 0.6:
                session.is_closing = True
                await self._change(SessionClose(session.id))
        for name in TRIES:
            await self._see_turns(name)
            await self._change(SchedulePause("default", name))

    async def _change(self, body: Any) -> Any:
        try:
            return await self.client.change(body)
        except Refused as refused:
            if isinstance(refused.error, GuardFailed):
                self.work.counts["runs lost"] += 1
            return None

    async def _run_once(self, session: Session) -> None:
        """Stand ready for a run, and do it, or some of it."""
        rng, client = self.rng, self.client
        name, owner = rng.choice(list(TRIES)), f"worker-{client.number}"
        ticket = f"{rng.getrandbits(60):x}"
        if rng.random() < 0.1:
            await self._change(ScheduleRun("default", name))
        confirms = rng.random() < 0.7
        join = ScheduleJoin("default", name, session.id, owner, ticket, confirms=confirms)
        is_pausing = rng.random() < 0.05
        if is_pausing:
            await self._change(SchedulePause("default", name))
        state = await self._change(join)
        if is_pausing:
            await self._change(ScheduleResume("default", name))
        patience = client.loop.now + rng.choice((0.5, 3.0))
        while state is not None and state.state == QUEUED:
            if session.is_lost:
                return
            if client.loop.now > patience or self.work.is_ending:
                await self._change(ScheduleCancel("default", name, ticket))
                return
            await self.work.pause()
            state = await client.read(lambda node: ticket_state(node, name, ticket))
        if state is None or state.state != GRANTED:
            return
        if confirms:
            if rng.random() < 0.1:
                return  # It hangs, and never confirms.
            await self._change(ScheduleBegin("default", name, session.id, owner, state.token))
        self.work.counts["runs"] += 1
        guard = Guard("schedules", "default", name, state.token, session.id, owner)
        for _ in range(rng.randrange(3)):
            value = b"%d " % state.token + self.work.fresh_value()
            await self._change(Put(b"scheduled/" + name.encode(), value, guard=guard))
            await self.work.pause()
        if rng.random() < 0.8:
            outcome = rng.choice((DONE, DONE, FAILED, STOPPED))
            await self._change(
                ScheduleFinish("default", name, session.id, owner, state.token, outcome)
            )

    async def _see_turns(self, name: str) -> None:
        """Wait until planned times have their turn again, however wrong the clocks have been."""
        seen = await self.client.read(lambda node: next_ms(node, name))
        turns = 0
        while seen and turns < TURNS_AT_THE_END:
            await self.work.pause()
            now = await self.client.read(lambda node: next_ms(node, name))
            turns += now != seen
            seen = now


def next_ms(node: Node, name: str) -> int:
    """Read the next planned time of a schedule; 0 if it is paused, or not there."""
    stored = node.keyspace.get(SYSTEM, model.schedule_key("default", name))
    return 0 if stored is None else model.decode(stored.value).next_ms


def ticket_state(node: Node, name: str, ticket: str) -> Any:
    """Read where a ticket stands."""
    from tests.simulation.workload import Records

    return model.WORKERS.ticket(Records(node), "default", name, ticket)
