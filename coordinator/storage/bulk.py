"""Move many rows at once between the driver and plain tuples.

SQLAlchemy compiles these statements, but does not run them: it would convert every row on the event
loop. `docs/adr/0005-the-log-is-the-truth.md` has the measurements.
"""

from bisect import bisect_right
from collections.abc import AsyncIterator, Iterator
from functools import cache
from itertools import accumulate
from typing import Any, Final

from sqlalchemy import ClauseElement, Table, bindparam, delete, insert
from sqlalchemy.dialects import sqlite
from sqlalchemy.ext.asyncio import AsyncConnection

from coordinator.storage import schema
from coordinator.storage.engine import driver_of, sqlite_errors

LOAD_ROWS: Final = 10_000


@cache
def insert_sql(table: Table, *, replaces: bool = False, rows: int = 1) -> str:
    """Return the SQL that inserts whole rows, whose parameters are in the order of the columns."""
    placeholders = dict.fromkeys(table.columns.keys())
    statement = insert(table).values([placeholders] * rows)
    return _compile(statement.prefix_with("OR REPLACE") if replaces else statement)


@cache
def delete_sql(table: Table) -> str:
    """Return the SQL that deletes one row of a table by its primary key."""
    conditions = [column == bindparam(column.name) for column in table.primary_key]
    return _compile(delete(table).where(*conditions))


@cache
def select_sql(table: Table) -> str:
    """Return the SQL that reads every column by name, in the order of the primary key."""
    return _compile(schema.select_all(table))


def _compile(statement: ClauseElement) -> str:
    return str(statement.compile(dialect=sqlite.dialect(paramstyle="qmark")))


async def stream_rows(
    connection: AsyncConnection, table: Table, batch_rows: int = LOAD_ROWS, batch_bytes: int = 0
) -> AsyncIterator[list[Any]]:
    """Yield all rows of a table in the order of its primary key, in lists of plain tuples.

    Args:
        connection: The connection; use a pinned one to see a consistent state.
        table: The table.
        batch_rows: The maximum number of rows per list.
        batch_bytes: The approximate maximum of bytes per list; 0 for no limit.
    """
    driver = await driver_of(connection)
    count = batch_rows if not batch_bytes else 1
    with sqlite_errors("reading the state database"):
        async with driver.execute(select_sql(table)) as cursor:
            while rows := await cursor.fetchmany(count):
                if not batch_bytes:
                    yield list(rows)
                    continue
                sizes = list(map(row_bytes, rows))
                for part in _split(rows, sizes, 2 * batch_bytes):
                    yield part
                # A value can be a megabyte, so size the next list by the rows just read.
                each = max(1, sum(sizes) // len(rows))
                count = max(1, min(batch_rows, batch_bytes // each, count * 8))


def _split(rows: list[Any], sizes: list[int], bytes_max: int) -> Iterator[list[Any]]:
    """Split rows that are much larger than their predecessors, so that each list fits a frame."""
    ends = list(accumulate(sizes))
    start = 0
    while start < len(rows):
        limit = ends[start] - sizes[start] + bytes_max
        end = bisect_right(ends, limit, lo=start + 1)
        yield rows[start:end]
        start = end


def row_bytes(row: tuple[Any, ...]) -> int:
    """Estimate the size of a row of any table."""
    return 8 * len(row) + sum(len(field) for field in row if isinstance(field, bytes))
