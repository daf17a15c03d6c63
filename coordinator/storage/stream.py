"""The format in which a snapshot is transferred: chunks of rows, and a final checksum.

A stream is a series of chunks, each a MessagePack array: one `SnapshotHeader`, any number of
`SnapshotRows`, and one `SnapshotEnd` with the SHA-256 of all chunks before it. It holds rows
instead of database pages, so sender and receiver need to agree only on the schema.
"""

import contextlib
import hashlib
from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING, Any, Final

import msgspec

from coordinator.storage import schema
from coordinator.storage.errors import ArchiveDamaged, SchemaTooNew
from coordinator.storage.state import DUMP_BYTES, decode_meta
from coordinator.wire.command import FORMAT

if TYPE_CHECKING:
    from coordinator.storage.state import StateStore


class SnapshotHeader(msgspec.Struct, array_like=True, tag=0, frozen=True):
    """The first chunk of a snapshot, which describes its state."""

    format: int
    """The cluster's format; a receiver that does not know it refuses the snapshot."""
    schema: str
    """Schema revision of the sender."""
    columns: dict[str, list[str]]
    """The tables that follow, each with its columns in the order of the rows."""
    metadata: dict[str, bytes]
    """The named values of the metadata (`schema.meta`), still encoded; `value` decodes one."""

    def value(self, name: str) -> Any:
        """Return a metadata value, such as "applied_index"; None if the snapshot has none."""
        raw = self.metadata.get(name)
        return None if raw is None else decode_meta(raw)


class SnapshotRows(msgspec.Struct, array_like=True, tag=1, frozen=True):
    """Some rows of one table."""

    table: str
    rows: list[Any]


class SnapshotEnd(msgspec.Struct, array_like=True, tag=2, frozen=True):
    """The end of a snapshot."""

    rows_total: int
    sha256: bytes
    """The digest of all chunks before this one."""


_encoder: Final = msgspec.msgpack.Encoder()
_Chunk = SnapshotHeader | SnapshotRows | SnapshotEnd
_decoder: Final[msgspec.msgpack.Decoder[_Chunk]] = msgspec.msgpack.Decoder(_Chunk)


async def read_snapshot(
    store: "StateStore", chunk_bytes: int = DUMP_BYTES
) -> AsyncGenerator[bytes, None]:
    """Yield the chunks of a snapshot of one state of the database.

    The state is pinned when the first chunk is requested, and released after the last one. Decode
    the first chunk with `read_header` to learn which state it is.

    Args:
        store: The database.
        chunk_bytes: The approximate size of a chunk; a single large row may exceed it.
    """
    digest = hashlib.sha256()
    rows_total = 0
    async with contextlib.aclosing(store.dump(chunk_bytes)) as dump:
        async for table, rows in dump:
            if table == schema.meta.name:
                chunk = _encoder.encode(_header_of(dict(rows)))
            else:
                chunk = _encoder.encode(SnapshotRows(table, rows))
                rows_total += len(rows)
            digest.update(chunk)
            yield chunk
    yield _encoder.encode(SnapshotEnd(rows_total, digest.digest()))


def _columns() -> dict[str, list[str]]:
    tables = (schema.versions, *schema.RECORD_TABLES.values())
    return {str(table.name): [str(name) for name in table.columns.keys()] for table in tables}


def _header_of(metadata: dict[str, bytes]) -> SnapshotHeader:
    format = int(decode_meta(metadata["format"])) if "format" in metadata else 1
    return SnapshotHeader(format, schema.SCHEMA_HEAD, _columns(), metadata)


def read_header(chunk: bytes) -> SnapshotHeader:
    """Return the header of a snapshot from its first chunk.

    Raises:
        ArchiveDamaged: The chunk is not the beginning of a snapshot.
        SchemaTooNew: A newer release made it.
    """
    header = _decode(chunk)
    if not isinstance(header, SnapshotHeader):
        raise ArchiveDamaged("the snapshot does not begin with its header")
    if header.format > FORMAT:
        raise SchemaTooNew("the snapshot", f"format {header.format}", f"format {FORMAT}")
    if header.schema not in schema.SCHEMA_REVISIONS:
        raise SchemaTooNew("the snapshot", header.schema, schema.SCHEMA_HEAD)
    if header.schema != schema.SCHEMA_HEAD or header.columns != _columns():
        raise ArchiveDamaged(
            f"the snapshot has schema {header.schema}, which this release cannot read"
        )
    return header


def _decode(chunk: bytes) -> _Chunk:
    try:
        return _decoder.decode(chunk)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ArchiveDamaged(f"the snapshot has an unreadable chunk: {error}") from None


class SnapshotReader:
    """Decodes the chunks of a snapshot, and verifies that they are exactly what was sent.

    Attributes:
        header: The snapshot's header; None before the first chunk.
        is_complete: Whether the last chunk has arrived, with the right checksum.
    """

    def __init__(self) -> None:
        self.header: SnapshotHeader | None = None
        self.is_complete = False
        self._digest = hashlib.sha256()
        self._rows_total = 0

    def take(self, chunk: bytes) -> SnapshotHeader | SnapshotRows | None:
        """Decode the next chunk; return None for the last one.

        Raises:
            ArchiveDamaged: The chunk does not continue the snapshot.
            SchemaTooNew: A newer release made it.
        """
        if self.is_complete:
            raise ArchiveDamaged("the snapshot has data after its end")
        if self.header is None:
            self.header = read_header(chunk)
            self._digest.update(chunk)
            return self.header
        part = _decode(chunk)
        if isinstance(part, SnapshotEnd):
            if (part.rows_total, part.sha256) != (self._rows_total, self._digest.digest()):
                raise ArchiveDamaged(
                    "the snapshot was damaged in transit: its checksum does not match"
                )
            self.is_complete = True
            return None
        if not isinstance(part, SnapshotRows):
            raise ArchiveDamaged("the snapshot has a second header")
        _check_rows(part)
        self._digest.update(chunk)
        self._rows_total += len(part.rows)
        return part

    def require_complete(self) -> SnapshotHeader:
        """Return the header of a complete snapshot.

        Raises:
            ArchiveDamaged: The end of the snapshot is missing.
        """
        if self.header is None or not self.is_complete:
            raise ArchiveDamaged("the snapshot is incomplete")
        return self.header


def _check_rows(part: SnapshotRows) -> None:
    table = schema.metadata.tables.get(part.table)
    if table is None or part.table == schema.meta.name:
        raise ArchiveDamaged(f"the snapshot has rows of an unknown table {part.table!r}")
    width = len(table.columns)
    if any(not isinstance(row, list) or len(row) != width for row in part.rows):
        raise ArchiveDamaged(f"the snapshot has malformed rows in table {part.table}")
