"""The tables of the state database.

This is the only list of tables; the store, the migrations, snapshots and backups all use it. All
rows are replicated state: the same on every member that applied the same entries.

To add a record table, add a line to `RECORD_TABLES` and write a migration.
"""

from typing import Any, Final

from sqlalchemy import (
    Column,
    Executable,
    Integer,
    LargeBinary,
    MetaData,
    PrimaryKeyConstraint,
    Select,
    String,
    Table,
    Text,
    func,
    insert,
    select,
)
from sqlalchemy.schema import CreateTable

SCHEMA_REVISIONS: Final = ("0001", "0002")
"""All migrations, oldest first; checked against the scripts by a test."""

SCHEMA_HEAD: Final = SCHEMA_REVISIONS[-1]

metadata: Final = MetaData(
    naming_convention={
        "ix": "ix_%(column_0_label)s",
        "uq": "uq_%(table_name)s_%(column_0_name)s",
        "ck": "ck_%(table_name)s_%(constraint_name)s",
        "fk": "fk_%(table_name)s_%(column_0_name)s_%(referred_table_name)s",
        "pk": "pk_%(table_name)s",
    }
)

versions: Final = Table(
    "versions",
    metadata,
    Column("mod_revision", Integer, primary_key=True, autoincrement=False),
    Column("sub", Integer, primary_key=True, autoincrement=False),
    Column("space", Integer, nullable=False),
    Column("key", LargeBinary, nullable=False),
    Column("create_revision", Integer, nullable=False),
    Column("version", Integer, nullable=False),
    Column("lease", Integer, nullable=False),
    Column("value", LargeBinary, nullable=False),
    sqlite_with_rowid=False,
)
"""Every retained version of every key. `version` 0 marks a deletion, with an empty value.

`sub` numbers the changes within a revision; `space` is 0 for user keys."""

stored_versions: Final = versions.to_metadata(MetaData())
"""The same table with the column that `checksums.py` adds; it is not replicated."""
stored_versions.append_column(Column("checksum", Integer))

meta: Final = Table(
    "meta",
    metadata,
    Column("name", Text, primary_key=True),
    Column("value", LargeBinary, nullable=False),
    sqlite_with_rowid=False,
)
"""Metadata: named values in MessagePack, such as applied_index, revision and chain."""


def _record_table(name: str, key: str, key_type: Any) -> Table:
    return Table(
        name,
        metadata,
        Column(key, key_type, primary_key=True, autoincrement=False),
        Column("data", LargeBinary, nullable=False),
        sqlite_with_rowid=False,
    )


RECORD_TABLES: Final[dict[str, Table]] = {
    str(table.name): table
    for table in (
        _record_table("leases", "id", Integer),
        _record_table("timers", "key", LargeBinary),
        _record_table("requests", "client", Integer),
        _record_table("members", "id", Integer),
        _record_table("users", "name", Text),
        _record_table("roles", "name", Text),
        _record_table("alarms", "key", LargeBinary),
        _record_table("api_keys", "id", Integer),
        _record_table("audit", "revision", Integer),
    )
}
"""Record tables, with one key and one opaque value per row, for state outside the keyspace."""

alembic_version: Final = Table(
    "alembic_version",
    MetaData(),
    Column("version_num", String(32), nullable=False),
    PrimaryKeyConstraint("version_num", name="alembic_version_pkc"),
)
"""Alembic's record of the schema revision. It is not replicated, so `metadata` omits it."""

COUNT_VERSIONS: Final = select(func.count()).select_from(versions)


def create_statements() -> list[Executable]:
    """Return the statements that create the newest schema, with its revision."""
    tables = [CreateTable(table) for table in (*metadata.sorted_tables, alembic_version)]
    return [*tables, insert(alembic_version).values(version_num=SCHEMA_HEAD)]


def select_all(table: Table) -> Select[*tuple[Any, ...]]:
    """Return the query for all rows of a table, in the order of its primary key."""
    return select(table).order_by(*table.primary_key)
