"""One connection to PostgreSQL, opened on demand and dropped when a call times out."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from coordinator.pglog.errors import READ_ONLY, STATEMENT_LOST, log_error, state_of
from coordinator.sharedlog.ports import LogError, LogFull, LogUnreachable

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from coordinator.pglog.server import PostgresServer

CALL_SECONDS: Final = 3.0
"""Default timeout of a call, including connecting."""


class PostgresConnection:
    """Runs statements one at a time on a connection of its own.

    Args:
        server: The PostgreSQL to connect to.
        on_connect: Called with each new asyncpg connection.
    """

    def __init__(
        self, server: PostgresServer, on_connect: Callable[[Any], Awaitable[None]] | None = None
    ) -> None:
        self._server = server
        self._on_connect = on_connect
        self._lock = asyncio.Lock()
        self._connection: Any = None
        self._is_closed = False
        self._warning = ""

    async def fetch(
        self, query: str, *arguments: object, seconds: float = CALL_SECONDS
    ) -> list[Any]:
        """Run one statement, and return its rows.

        Args:
            query: The statement, in a transaction of its own.
            arguments: The values of its parameters.
            seconds: The timeout.

        Raises:
            LogError: It failed; after `LogUnreachable` it may still have taken effect.
        """
        rows: list[Any] = await self._run(
            lambda connection: connection.fetch(query, *arguments), seconds
        )
        return rows

    async def run(self, script: str, seconds: float = CALL_SECONDS) -> None:
        """Run several statements in one transaction."""
        await self._run(lambda connection: connection.execute(script), seconds)

    async def write(self, query: str, *arguments: object, seconds: float = CALL_SECONDS) -> Any:
        """Run a statement whose changes must be durable, and return its only row.

        If the wait for synchronous standbys is cancelled, PostgreSQL commits with only a warning.
        That outcome is treated as in doubt, too.
        """
        self._warning = ""
        (row,) = await self.fetch(query, *arguments, seconds=seconds)
        if self._warning:
            raise LogUnreachable(f"{self._server.name}: {self._warning}")
        return row

    def disconnect(self) -> None:
        """Drop the connection at once; a call in progress raises `LogUnreachable`."""
        if self._connection is not None:
            self._connection.terminate()
            self._connection = None

    def close(self) -> None:
        """Disconnect for good."""
        self._is_closed = True
        self.disconnect()

    async def _run(self, start: Callable[[Any], Awaitable[Any]], seconds: float) -> Any:
        try:
            async with asyncio.timeout(seconds), self._lock:
                connection = await self._connected()
                try:
                    return await start(connection)
                except asyncio.CancelledError:
                    # Disconnect before the driver can send a cancel request: PostgreSQL would stop
                    # waiting for the standbys, and expose a commit that they may not have.
                    self.disconnect()
                    raise
                except Exception as error:
                    await self._classify(error, connection)
                    raise
        except TimeoutError:
            text = f"{self._server.name} has not answered for {seconds:g} s"
            raise LogUnreachable(text) from None
        except LogError:
            raise
        except Exception as error:
            raise log_error(error, self._server.name) from error

    async def _connected(self) -> Any:
        self._check_open()
        if self._connection is None or self._connection.is_closed():
            connection = await self._server.connect()
            try:
                connection.add_log_listener(self._on_notice)
                if self._on_connect is not None:
                    await self._on_connect(connection)
                self._check_open()
            except BaseException:
                connection.terminate()
                raise
            self._connection = connection
        return self._connection

    def _check_open(self) -> None:
        if self._is_closed:
            raise LogUnreachable("the log is closed")

    def _on_notice(self, _connection: Any, message: Any) -> None:
        if message.severity_en == "WARNING":
            self._warning = message.message

    async def _classify(self, error: Exception, connection: Any) -> None:
        """Handle the errors that depend on the connection: broken, pooled, or read-only."""
        state = state_of(error)
        if not state:
            self.disconnect()  # Without a SQLSTATE, the connection itself is broken.
        if state in STATEMENT_LOST:
            self._server.is_pooled = self._server.loses_statements = True
            self.disconnect()
            raise LogUnreachable(f"{self._server.name}: {error}") from error
        if state == READ_ONLY:
            if await connection.fetchval("SELECT pg_is_in_recovery()"):
                self.disconnect()
                raise LogUnreachable(f"{self._server.name} is a standby now") from error
            raise LogFull(
                f"{self._server.name} takes no changes, as default_transaction_read_only is on: "
                "hosting services set that when the disk is nearly full"
            ) from error
