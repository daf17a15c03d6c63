"""The archive of a document: copies of its recent versions, which outlive compaction.

Each copy is a key in the range of the document, so the document's permissions cover it, and every
client deletes it together with the document. Earlier releases ignore these keys.

Pure.

A version that was written directly to the document's key is archived by the SDK's next change,
unless it is compacted first. If several such versions do not all fit, the oldest are omitted.

The archive does not record authors or times. A version is not archived if its copy would exceed the
request size limit or a quota, or if the caller may not write the archive's keys. With the default
request size limit, documents above about 750 kB are too large to archive. If the cluster stores its
log in PostgreSQL or etcd, the threshold is about 450 kB.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec

from .. import ops
from ..protocol.codec import DECODE_ERRORS
from ._document import ConfigVersion

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from ..protocol.kv import KeyValue
    from ._document import DocumentKeys

ARCHIVED_MAX: Final = 20
"""How many versions the archive holds, including the current one."""
ARCHIVED_BYTES_MAX: Final = 2 << 20
"""The total size of the archived versions."""
_SUFFIX: Final = b"#version/"


class Archive:
    """The archived versions among the records of a document's range, read at one revision."""

    def __init__(self, keys: DocumentKeys, records: Sequence[KeyValue]) -> None:
        self._prefix = keys.document + _SUFFIX
        created = next((each.create_revision for each in records if each.key == keys.document), 0)
        self._numbered = {
            int(number): record
            for record in records
            if len(number := record.key.removeprefix(self._prefix)) == 16 and number.isdigit()
        }
        # Copies older than the document are left over from one whose key alone was deleted.
        self._valid = {
            number: record
            for number, record in sorted(self._numbered.items())
            if record.mod_revision >= created
        }
        self._name = keys.name
        self._exists = created > 0

    def versions(self) -> list[ConfigVersion]:
        """Return the archived versions, newest first."""
        versions = []
        for record in self._valid.values():
            with suppress(*DECODE_ERRORS):
                version = msgspec.json.decode(record.value, type=ConfigVersion)
                # A version that is archived as it is written does not know its revision yet.
                version.name, version.revision = self._name, version.revision or record.mod_revision
                versions.append(version)
        return sorted(versions, key=lambda version: version.revision, reverse=True)

    def alternatives(
        self, earlier: Sequence[ConfigVersion], new: ConfigVersion
    ) -> Iterator[list[ops.Op]]:
        """Yield ways to archive a new version and ``earlier`` ones, the most complete first."""
        count = len(earlier)
        while count:
            yield self.add([*earlier[-count:], new])
            count //= 2
        if earlier:
            # The replaced version comes first, since the document's own key holds the new one.
            yield self.add(earlier[-1:])
        yield self.add([new])

    def add(self, versions: Sequence[ConfigVersion]) -> list[ops.Op]:
        """Return the writes that append versions, oldest first, and drop what exceeds a bound."""
        first_new = max(self._numbered, default=0) + 1
        values = {number: record.value for number, record in self._valid.items() if self._exists}
        values.update(enumerate(map(_encode, versions), first_new))
        kept = list(values)[-ARCHIVED_MAX:]
        while len(kept) > 1 and sum(len(values[number]) for number in kept) > ARCHIVED_BYTES_MAX:
            del kept[0]
        writes: list[ops.Op] = [
            ops.put(self._key(number), values[number]) for number in kept if number >= first_new
        ]
        if min(self._numbered, default=first_new) < kept[0]:
            writes.append(ops.delete(self._key(0), range_end=self._key(kept[0])))
        return writes

    def _key(self, number: int) -> bytes:
        return b"%b%016d" % (self._prefix, number)


def _encode(version: ConfigVersion) -> bytes:
    fields = msgspec.structs.asdict(version)
    return msgspec.json.encode(
        {name: value for name, value in fields.items() if value or value == {}}
    )
