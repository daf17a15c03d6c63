"""A minimal asyncio wrapper for the engine and connections of SQLAlchemy Core.

`sqlalchemy.ext.asyncio` offers the same, but imports the whole ORM, which we don't use and which
would cost every member start-up time and memory.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from sqlalchemy import create_engine
from sqlalchemy.util import greenlet_spawn

if TYPE_CHECKING:
    from collections.abc import Sequence

    from sqlalchemy import URL, Connection

    Row = tuple[Any, ...]


class AsyncConnection:
    """A connection to a database, for one task at a time; get one from `AsyncEngine.connect`."""

    def __init__(self, sync_connection: Connection) -> None:
        """Wrap a connection whose driver is asynchronous."""
        self.sync_connection = sync_connection

    async def execute(self, statement: str, parameters: Row | Sequence[Row] = ()) -> list[Row]:
        """Run a statement in the driver's SQL dialect, and return its rows as plain tuples.

        Args:
            statement: The SQL.
            parameters: The statement's parameters, or a list of them to run it once for each.
        """
        return await greenlet_spawn(self._execute, statement, parameters)

    def _execute(self, statement: str, parameters: Any) -> list[Row]:
        result = self.sync_connection.exec_driver_sql(statement, parameters)
        return [tuple(row) for row in result.all()] if result.returns_rows else []

    async def driver(self) -> Any:
        """Return the underlying aiosqlite connection."""
        pooled = await greenlet_spawn(getattr, self.sync_connection, "connection")
        return pooled.driver_connection

    async def close(self) -> None:
        """Return the connection to its engine's pool."""
        await greenlet_spawn(self.sync_connection.close)


class AsyncEngine:
    """A pool of connections to a database.

    Attributes:
        sync_engine: The underlying SQLAlchemy engine, for event listeners.
    """

    def __init__(self, url: URL, **options: Any) -> None:
        """Take the arguments of `sqlalchemy.create_engine`; the driver must be asynchronous."""
        self.sync_engine = create_engine(url, **options)

    async def connect(self) -> AsyncConnection:
        """Take a connection from the pool, for exclusive use."""
        return AsyncConnection(await greenlet_spawn(self.sync_engine.connect))

    async def dispose(self) -> None:
        """Close the idle connections in the pool."""
        await greenlet_spawn(self.sync_engine.dispose)
