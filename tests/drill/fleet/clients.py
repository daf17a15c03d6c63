"""One process of a fleet of SDK clients, with default settings. It also runs on the SDK of 0.6.0.

A full client registers an instance, holds a lock and keeps a local copy of five services. A light
client is the same `Client`, and so it connects, renews and fails over in the same way. It has a
session with an instance but no streams, and shares its SSL context with the others of its process.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from coordinator_sdk import TLS, Client, Password
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.services import ServiceRegister
from coordinator_sdk.sessions import DEFAULT_TTL, Session
from tests.drill.fleet.commands import Share, serve

T = TypeVar("T")

INSTANCES_PER_SERVICE = 10
COPIED_SERVICES = 5
ATTEMPTS = 20
RETRY_SECONDS = 1.0


def _connection_of(client: Any) -> Any:
    """Return a client's connection, which has another name in the SDK of the drill's baseline."""
    return client._connection if hasattr(client, "_connection") else client._link


@dataclass(slots=True)
class Program:
    """One client, and what it holds."""

    client: Client
    session: Session | None = None
    """The session of a light client, once its instance is registered."""
    registration: Any = None
    lock: Any = None
    copy: Any = None

    def registered_in(self) -> Session | None:
        """Return the session of its instance; None while that is not registered."""
        session = self.session
        if self.registration is not None and self.registration.state == "registered":
            session = self.registration._session
        return session if session is not None and session.alive else None


class SdkShare(Share):
    """The SDK clients of one process, which all log in as one user."""

    def __init__(
        self, index: int, processes: int, urls: list[str], ca: str, password: str, light: bool
    ) -> None:
        super().__init__(index, processes)
        logging.disable()
        self.programs: dict[int, Program] = {}
        self._urls, self._light = urls, light
        self._tls, self._password = TLS(ca=ca), Password(user_of(index), password)
        connection = _connection_of(Client(*urls, tls=self._tls))
        # The drill also runs the SDK of 0.7 and earlier, where the attribute has another name.
        self._tls_attribute = "trust" if hasattr(connection, "trust") else "tls_contexts"
        self._tls_contexts = getattr(connection, self._tls_attribute)
        self._services = COPIED_SERVICES
        self._marked: dict[Session, float] = {}

    async def join(self, first: int, end: int, per_second: float) -> None:
        self._services = max(COPIED_SERVICES, end // INSTANCES_PER_SERVICE)
        await super().join(first, end, per_second)

    async def add(self, number: int) -> None:
        client = await self.persist(self._connect)
        program = self.programs[number] = Program(client)
        service = f"s{number // INSTANCES_PER_SERVICE}"
        if self._light:
            await self.persist(lambda: self._register_light(program, service))
            self.spawn(self._keep_registered(program, service))
            return
        program.registration = await self.persist(
            lambda: client.services.register(service, address="10.0.0.1", port=1024 + number)
        )
        program.lock = await self.persist(lambda: client.locks.lock(f"l{number}").acquire())
        await self.open_copy(number)

    async def persist(self, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat a step that fails, as a supervisor restarts a program, and count the failures."""
        for _ in range(ATTEMPTS - 1):
            try:
                return await step()
            except CoordinatorError as error:
                self.counts[f"failed: {type(error).__name__}"] += 1
                await asyncio.sleep(RETRY_SECONDS)
        return await step()

    async def _connect(self) -> Client:
        client = Client(*self._urls, tls=self._tls, auth=self._password, on_event=self._count)
        if self._light:
            setattr(_connection_of(client), self._tls_attribute, self._tls_contexts)
        return await client.connect()

    async def _count(self, event: Any) -> None:
        if event.kind in ("session_lost", "taken_away", "disconnected"):
            self.counts[event.kind] += 1
        if event.kind == "session_lost":
            self.counts[f"lost: {event.facts['reason']}"] += 1

    async def _register_light(self, program: Program, service: str) -> None:
        client = program.client
        session = await client.sessions.shared(DEFAULT_TTL)
        body = ServiceRegister(client.namespace, service, session.id, "", "10.0.0.1", 80)
        await _connection_of(client).call(body)
        program.session = session

    async def _keep_registered(self, program: Program, service: str) -> None:
        while program.session is not None:
            await program.session.lost.wait()
            await self.persist(lambda: self._register_light(program, service))

    async def open_copy(self, number: int) -> None:
        """Have a client keep a local copy; all services have about as many copies."""
        program, step = self.programs[number], self._services // COPIED_SERVICES
        names = [f"s{(number + k * step) % self._services}" for k in range(COPIED_SERVICES)]
        program.copy = await self.persist(lambda: program.client.cache(services=names).open())

    async def spread_polls(self) -> None:
        """Give each client's polls their own phase, which separate programs have anyway."""
        for program in self.programs.values():
            for poller in _connection_of(program.client).heartbeat.pollers:
                vars(poller)["_phase"] = random.random()

    async def mark(self) -> None:
        """From now on, count a session as ``renewed`` once the cluster has extended it again."""
        sessions = filter(None, (program.registered_in() for program in self.programs.values()))
        self._marked = {session: session._renewal.deadline for session in sessions}

    async def status(self) -> Counter[str]:
        counts = self.counts.copy()
        for program in self.programs.values():
            client, session = program.client, program.registered_in()
            # An instance stays registered while its client moves to another member.
            counts["registered"] += session is not None
            if not client.connected:
                continue
            counts["connected"] += 1
            counts[client.endpoint] += 1
            standby = getattr(_connection_of(client), "standby", None)
            counts["standbys"] += standby is not None and standby.endpoint is not None
            if session is not None:
                counts["renewed"] += session._renewal.deadline > self._marked.get(session, 0.0)
        return counts


def user_of(index: int) -> str:
    """Return the user of a process; each has its own, because of the limits per user."""
    return f"fleet-{index}"


if __name__ == "__main__":
    serve(SdkShare)
