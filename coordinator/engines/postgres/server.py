"""The servers of a PostgreSQL: their addresses, and how to open a session on one."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

import asyncpg

from coordinator.config.postgres_rules import parse_postgres_url
from coordinator.engines.postgres.certificates import require_files, system_context
from coordinator.engines.postgres.passfile import password_from_file
from coordinator.engines.shared.core.ports import LogRefused, LogUnreachable
from coordinator.net.lookups import connect_in_order, resolve

Password = str | Callable[[], str]
Host = tuple[str, int | None]
DURABLY: Final = """
set_config('synchronous_commit',
    CASE current_setting('synchronous_commit') WHEN 'off' THEN 'on'
    ELSE current_setting('synchronous_commit') END, true)
"""
"""Makes the transaction sync before it is acknowledged, whatever the user's settings say."""
START_TIME: Final = "(extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint"
"""When the server started, in microseconds; it tells apart the servers behind one address."""
_GREETING: Final = f"""
SELECT pg_backend_pid() AS process, pg_is_in_recovery() AS is_standby, {START_TIME} AS start_time,
    current_setting('transaction_read_only')::boolean AS is_read_only
"""


class IsStandby(LogUnreachable):
    """A server has answered that it is not the primary."""


class Session(NamedTuple):
    """A new asyncpg connection to a primary, and what its server said about itself."""

    connection: Any
    host: Host
    start_time: int
    is_read_only: bool


def name_of(host: Host) -> str:
    """Return the display name of a server."""
    address, port = host
    return f"PostgreSQL at {address or 'the default address'}{f':{port}' if port else ''}"


class _ResolvingLoop:
    """The running event loop, except that it looks up names with `resolve`.

    asyncpg needs the host's name for TLS and for the password file, and accepts no separate
    address. It leaves the lookup to the loop that it is given.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    async def create_connection(self, factory: Any, host: str, port: int, ssl: Any = None) -> Any:
        """Connect to a host; return the transport and the protocol."""
        connect = partial(self._loop.create_connection, factory)
        return await connect_in_order(connect, await resolve(host, port), ssl, host)


class PostgresServer:
    """A PostgreSQL: one server, or several of which one is the primary.

    Args:
        url: The connection URL; see `coordinator.config.postgres_rules`.
        password: The password, or a function that returns it for each connection; by default the
            driver checks the URL, the environment and ``.pgpass``.

    Attributes:
        hosts: All servers, beginning with the one that was last used.
        start_time: The `START_TIME` of the server that was last used; 0 before the first session.
        connect_seconds: The URL's ``connect_timeout``, if it has one.
        is_pooled: Whether there is a connection pooler. Then each transaction may get another
            session, so prepared statements and notifications don't work. True until known.
        loses_statements: Whether a lost prepared statement has revealed the pooler.
    """

    def __init__(self, url: str, password: Password = "") -> None:
        try:
            address = parse_postgres_url(url, os.environ)
        except ValueError as error:
            raise LogRefused(f"invalid PostgreSQL URL: {error}") from None
        self._address = address
        self.hosts: list[Host] = list(address.hosts)
        self._password = password
        self.connect_seconds = address.connect_seconds
        self.is_pooled = True
        self.loses_statements = False
        self.start_time = 0

    @property
    def name(self) -> str:
        """Display name of the server that the next connection tries first."""
        return name_of(self.hosts[0])

    def use(self, session: Session) -> None:
        """Make a session's server the one that all connections of the replica use."""
        self.hosts.sort(key=lambda host: host != session.host)
        self.start_time = session.start_time

    async def open_session(self, host: str, port: int | None) -> Session:
        """Connect to one server, without a timeout.

        Raises:
            IsStandby: It is not the primary.
        """
        try:
            connection = await asyncpg.connect(
                self._address.url,
                host=host or None,
                port=port,
                loop=_ResolvingLoop(),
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
                raise IsStandby(f"{name_of((host, port))} is a standby")
        except BaseException:
            connection.terminate()
            raise
        # A pooler announces another process id than that of the session behind it.
        has_other_pid = greeting["process"] != connection.get_server_pid()
        self.is_pooled = has_other_pid or self.loses_statements
        return Session(connection, (host, port), greeting["start_time"], greeting["is_read_only"])

    def _credentials(self, host: str, port: int | None) -> dict[str, Any]:
        """Return the driver's arguments that come from files, which may change. Blocks."""
        parameters = self._address.parameters
        return {
            "password": self._password or password_from_file(parameters, host, port),
            "ssl": system_context(parameters) if self._address.trusts_system else None,
        }
