"""Run statements on a connection to a state database, bypassing SQLAlchemy's row objects."""

from collections.abc import AsyncIterator
from typing import Any, Final

from sqlalchemy import exc

from coordinator.storage.connections import AsyncConnection
from coordinator.storage.engine import sqlite_errors

LOAD_ROWS: Final = 10_000


async def execute(
    connection: AsyncConnection, query: str, parameters: tuple[Any, ...] = ()
) -> list[Any]:
    """Run one statement and return its rows as plain tuples."""
    with sqlite_errors("using the state database"):
        return await connection.execute(query, parameters)


async def stream_rows(
    connection: AsyncConnection, query: str, batch_rows: int = LOAD_ROWS, batch_bytes: int = 0
) -> AsyncIterator[list[Any]]:
    """Yield the rows of a query in lists of plain tuples.

    This uses the driver directly, for speed: a start reads every row of the database.

    Args:
        connection: The connection; use a pinned one to see a consistent state.
        query: The statement, without parameters.
        batch_rows: The maximum number of rows per list.
        batch_bytes: The approximate maximum of bytes per list; 0 for no limit.
    """
    driver = await connection.driver()
    count = batch_rows if not batch_bytes else 1
    with sqlite_errors("reading the state database"):
        async with driver.execute(query) as cursor:
            while rows := await cursor.fetchmany(count):
                yield list(rows)
                if batch_bytes:
                    # A value can be a megabyte, so size the next list by the rows just read.
                    each = max(1, sum(map(row_bytes, rows)) // len(rows))
                    count = max(1, min(batch_rows, batch_bytes // each, count * 8))


def row_bytes(row: tuple[Any, ...]) -> int:
    """Estimate the size of a row of any table."""
    return 8 * len(row) + sum(len(field) for field in row if isinstance(field, bytes))


async def roll_back(connection: AsyncConnection) -> None:
    """End a failed transaction, unless SQLite has ended it already."""
    try:
        await connection.execute("ROLLBACK")
    except exc.SQLAlchemyError:
        # The caller reports the original error instead.
        return
