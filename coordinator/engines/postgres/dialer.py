"""Finds the primary among the servers of a PostgreSQL, and connects to it.

A silent attempt may be slow, or may be lost in a proxy. So it continues while newer attempts begin
beside it, and the first session wins.

``connect_timeout`` limits each attempt, by default to 24 s. A replica moves to a read-only host
only if all others answer as standbys.
"""

from __future__ import annotations

import asyncio
from typing import Final

from coordinator.engines.postgres.errors import log_error
from coordinator.engines.postgres.server import Host, IsStandby, PostgresServer, Session, name_of
from coordinator.engines.shared.core.ports import LogError, LogRefused, LogUnreachable
from coordinator.net.lookups import dial_timeout

WAIT_SECONDS: Final = 1.5
"""How long a silent server delays the next attempt."""
TIMEOUTS: Final = (24.0, 6.0, WAIT_SECONDS)
"""The timeouts of concurrent attempts at one server. ``connect_timeout`` replaces the first."""


class Dialer:
    """Opens the sessions of one connection, one after the other."""

    def __init__(self, server: PostgresServer) -> None:
        self._server = server
        longest = server.connect_seconds or TIMEOUTS[0]
        self._timeouts = [longest, *(each for each in TIMEOUTS[1:] if each < longest)]
        self._attempts: dict[tuple[Host, float], asyncio.Task[Session | LogError]] = {}
        self._start_times: set[int] = set()
        self._outdated: set[asyncio.Task[Session | LogError]] = set()
        """Attempts from before the last restart of a server; a failover may have followed them."""
        self._is_closed = False

    async def connect(self) -> Session:
        """Try each server once, and return a session on the current primary.

        Attempts that have no answer yet continue, and a later call gets their result.

        Raises:
            LogUnreachable: No server answers as the primary, or they refuse credentials that worked
                before: during a rotation, the two sides may briefly have different ones.
            LogRefused: All servers refuse with a permanent error, and none ever accepted.
        """
        server, earlier = self._server, set(self._attempts.values())
        for host in list(server.hosts):
            if self._is_closed or any(not each.is_read_only for each in self._sessions()):
                break
            self._begin(host)
            attempts = [task for (to, _), task in self._attempts.items() if to == host]
            await asyncio.wait(attempts, timeout=WAIT_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        start_times = {each.start_time for each in self._sessions()}
        if start_times - self._start_times:
            self._start_times, self._outdated = start_times, earlier
        current = filter(self._is_current, self._sessions())
        session = min(current, key=lambda each: each.is_read_only, default=None)
        errors = self._collect(session)
        if session is not None:
            server.use(session)
            if not session.is_read_only:
                self._cancel()
            return session
        text = "; ".join(map(str, errors))
        if not server.start_time and all(isinstance(error, LogRefused) for error in errors):
            raise LogRefused(text)
        raise LogUnreachable(text)

    def close(self) -> None:
        """End all attempts, and begin no more."""
        self._is_closed = True
        self._collect(None)
        self._cancel()

    def _begin(self, host: Host) -> None:
        """Begin an attempt with the longest timeout that no other attempt at this server has."""
        for seconds in self._timeouts:
            if (host, seconds) not in self._attempts:
                self._attempts[host, seconds] = asyncio.create_task(self._attempt(host, seconds))
                return

    async def _attempt(self, host: Host, seconds: float) -> Session | LogError:
        try:
            async with dial_timeout(seconds):
                return await self._server.open_session(*host)
        except Exception as error:
            return log_error(error, name_of(host))

    def _sessions(self) -> list[Session]:
        results = [task.result() for task in self._attempts.values() if task.done()]
        return [result for result in results if isinstance(result, Session)]

    def _is_current(self, session: Session) -> bool:
        """Return False for what may be a former primary, which would serve stale data.

        A read-only server is trusted if it is in use and has not restarted, or if no other server
        can be the primary.
        """
        server = self._server
        if not session.is_read_only or session.start_time == server.start_time:
            return True
        same = {each.host for each in self._sessions() if each.start_time == session.start_time}
        standbys = {
            host
            for (host, _), task in self._attempts.items()
            if task not in self._outdated and task.done() and isinstance(task.result(), IsStandby)
        }
        return same | standbys == set(server.hosts)

    def _collect(self, kept: Session | None) -> list[LogError]:
        """Remove the finished attempts and close their sessions; return an error per server."""
        errors = {host: log_error(TimeoutError(), name_of(host)) for host in self._server.hosts}
        for host, seconds in [key for key, task in self._attempts.items() if task.done()]:
            result = self._attempts.pop((host, seconds)).result()
            if isinstance(result, LogError):
                errors[host] = result
            elif result is not kept:
                result.connection.terminate()
                errors[host] = LogUnreachable(f"{name_of(host)} is read-only, and may be outdated")
        return list(errors.values())

    def _cancel(self) -> None:
        while self._attempts:
            self._attempts.popitem()[1].cancel()
