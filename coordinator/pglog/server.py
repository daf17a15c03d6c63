"""Finds the primary among the servers of a PostgreSQL, and connects to it."""

from __future__ import annotations

import ssl
from collections import deque
from collections.abc import Callable
from typing import Any, Final

import asyncpg

from coordinator.config.postgres_rules import parse_postgres_url
from coordinator.pglog.errors import log_error
from coordinator.sharedlog.ports import LogError, LogRefused, LogUnreachable

ReadPassword = Callable[[], str]
CONNECT_SECONDS: Final = 1.5
"""Timeout for one server, short enough to leave time for another."""
DURABLY: Final = """
set_config('synchronous_commit',
    CASE current_setting('synchronous_commit') WHEN 'off' THEN 'on'
    ELSE current_setting('synchronous_commit') END, true)
"""
"""Makes the transaction sync before it is acknowledged, whatever the user's settings say."""
_GREETING: Final = f"""
SELECT pg_backend_pid() AS process, pg_is_in_recovery() AS is_standby, {DURABLY},
    CASE WHEN NOT pg_is_in_recovery()
    THEN pg_logical_emit_message(true, 'coordinator', '')::text END
"""
"""Identifies the session, and commits an empty change.

A restarted primary exposes commits that its synchronous standbys may not have yet, and that a
failover would lose. After this commit the standbys have everything that the connection can see.
"""


class PostgresServer:
    """A PostgreSQL: one server, or several of which one is the primary.

    Args:
        url: The connection URL; see `coordinator.config.postgres_rules`.
        read_password: Returns the password for each connection; by default the driver checks the
            URL, the environment and ``.pgpass``.

    Attributes:
        is_pooled: Whether there is a connection pooler. Then each transaction may get another
            session, so prepared statements and notifications don't work. True until known.
        loses_statements: Whether a lost prepared statement has revealed the pooler.
    """

    def __init__(self, url: str, read_password: ReadPassword | None = None) -> None:
        try:
            address = parse_postgres_url(url)
        except ValueError as error:
            raise LogRefused(f"the URL of PostgreSQL: {error}") from None
        self._url = address.url
        self._hosts = deque(address.hosts)
        self._options: dict[str, Any] = {}
        if read_password is not None:
            self._options["password"] = read_password
        if address.trusts_system:
            self._options["ssl"] = ssl.create_default_context()
        self.is_pooled = True
        self.loses_statements = False
        self._has_connected = False

    @property
    def name(self) -> str:
        """Display name of the server that the next connection tries first."""
        host, port = self._hosts[0]
        return f"PostgreSQL at {host or 'the default address'}{f':{port}' if port else ''}"

    async def connect(self) -> Any:
        """Connect to the primary.

        Raises:
            LogUnreachable: No server answers as the primary, or they refuse credentials that worked
                before: during a rotation, the two sides may briefly have different ones.
            LogRefused: All servers refuse with a permanent error, and none ever accepted.
        """
        errors: list[LogError] = []
        for _ in range(len(self._hosts)):
            try:
                connection = await self._connect_to(*self._hosts[0])
            except Exception as error:
                errors.append(log_error(error, self.name))
                self._hosts.rotate(-1)
            else:
                self._has_connected = True
                return connection
        text = "; ".join(map(str, errors))
        if not self._has_connected and all(isinstance(error, LogRefused) for error in errors):
            raise LogRefused(text)
        raise LogUnreachable(text)

    async def _connect_to(self, host: str, port: int | None) -> Any:
        connection = await asyncpg.connect(
            self._url,
            host=host or None,
            port=port,
            timeout=CONNECT_SECONDS,
            statement_cache_size=0 if self.is_pooled else 100,
            **self._options,
        )
        try:
            greeting = await connection.fetchrow(_GREETING)
            if greeting["is_standby"]:
                raise LogUnreachable(f"{self.name} is a standby")
        except BaseException:
            connection.terminate()
            raise
        # A pooler announces another process id than that of the session behind it.
        has_other_pid = greeting["process"] != connection.get_server_pid()
        self.is_pooled = has_other_pid or self.loses_statements
        return connection
