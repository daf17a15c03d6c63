"""Finds the primary among the servers of a PostgreSQL, and connects to it."""

from __future__ import annotations

import asyncio
import os
from collections import deque
from collections.abc import Callable
from typing import Any, Final

import asyncpg

from coordinator.config.postgres_rules import parse_postgres_url
from coordinator.engines.postgres.certificates import require_files, system_context
from coordinator.engines.postgres.errors import log_error
from coordinator.engines.postgres.passfile import password_from_file
from coordinator.engines.shared.core.ports import LogError, LogRefused, LogUnreachable

ReadPassword = Callable[[], str]
CONNECT_SECONDS: Final = 1.5
"""Initial timeout for one server without ``connect_timeout``; short, for quick failovers."""
CONNECT_SECONDS_MAX: Final = 24.0
"""The timeout doubles up to this value while servers do not answer in time."""
DURABLY: Final = """
set_config('synchronous_commit',
    CASE current_setting('synchronous_commit') WHEN 'off' THEN 'on'
    ELSE current_setting('synchronous_commit') END, true)
"""
"""Makes the transaction sync before it is acknowledged, whatever the user's settings say."""
_GREETING: Final = "SELECT pg_backend_pid() AS process, pg_is_in_recovery() AS is_standby"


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
            address = parse_postgres_url(url, os.environ)
        except ValueError as error:
            raise LogRefused(f"the URL of PostgreSQL: {error}") from None
        self._address = address
        self._hosts = deque(address.hosts)
        self._read_password = read_password
        self._connect_seconds = CONNECT_SECONDS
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
        timeouts = 0
        now = asyncio.get_running_loop().time
        for _ in range(len(self._hosts)):
            server, name, began = self._hosts[0], self.name, now()
            try:
                async with asyncio.timeout(self._address.connect_seconds or self._connect_seconds):
                    connection = await self._connect_to(*server)
            except Exception as error:
                errors.append(log_error(error, name))
                timeouts += isinstance(error, TimeoutError)
                if self._hosts[0] == server:  # Else another connection has moved on already.
                    self._hosts.rotate(-1)
            else:
                self._has_connected = True
                self._allow(2 * (now() - began))
                return connection
        # A silent former primary must not slow down the search while its standby is promoted.
        if timeouts == len(errors) or (timeouts and not self._has_connected):
            self._allow(2 * self._connect_seconds)
        text = "; ".join(map(str, errors))
        if not self._has_connected and all(isinstance(error, LogRefused) for error in errors):
            raise LogRefused(text)
        raise LogUnreachable(text)

    def _allow(self, seconds: float) -> None:
        self._connect_seconds = min(max(seconds, CONNECT_SECONDS), CONNECT_SECONDS_MAX)

    async def _connect_to(self, host: str, port: int | None) -> Any:
        try:
            connection = await asyncpg.connect(
                self._address.url,
                host=host or None,
                port=port,
                timeout=None,
                target_session_attrs="any",  # The greeting finds the primary.
                statement_cache_size=0 if self.is_pooled else 100,
                **await asyncio.to_thread(self._credentials, host, port),
            )
        except (FileNotFoundError, PermissionError, IsADirectoryError, NotADirectoryError):
            if not host.startswith("/"):
                require_files(self._address.parameters)  # The error of OpenSSL names no file.
            raise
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

    def _credentials(self, host: str, port: int | None) -> dict[str, Any]:
        """Return the driver's arguments that come from files, which may change. Blocks."""
        parameters = self._address.parameters
        return {
            "password": self._read_password or password_from_file(parameters, host, port),
            "ssl": system_context(parameters) if self._address.trusts_system else None,
        }
