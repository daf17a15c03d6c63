"""Statements on one connection of a state database, past the row objects of SQLAlchemy."""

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

    Goes past SQLAlchemy's row objects, straight to the driver: a start reads every row there is.

    Args:
        connection: Where to read; a pinned one, to see one state.
        query: The statement, without parameters.
        batch_rows: Most rows per list.
        batch_bytes: About the most bytes per list; 0 for no limit.
    """
    driver = await connection.driver()
    count = batch_rows if not batch_bytes else 1
    with sqlite_errors("reading the state database"):
        async with driver.execute(query) as cursor:
            while rows := await cursor.fetchmany(count):
                yield list(rows)
                if batch_bytes:
                    # Values may have a megabyte each: only then is the next list made longer.
                    each = max(1, sum(map(row_bytes, rows)) // len(rows))
                    count = max(1, min(batch_rows, batch_bytes // each, count * 8))


def row_bytes(row: tuple[Any, ...]) -> int:
    """Return about how much a row of any table takes."""
    return 8 * len(row) + sum(len(field) for field in row if isinstance(field, bytes))


async def roll_back(connection: AsyncConnection) -> None:
    """End a failed transaction, unless SQLite has ended it already."""
    try:
        await connection.execute("ROLLBACK")
    except exc.SQLAlchemyError:
        # The error that led here is the one to report.
        return
