"""Makes TLS reads allocate only as much memory as they can return.

asyncio and uvloop ask for 256 KiB at a time, but OpenSSL returns at most one record. glibc would
map, shrink and unmap so large a block for every message.
"""

import ssl
from typing import Any, Final

RECORD_BYTES: Final = 16_384
"""The largest plain text of a record (RFC 8446, section 5.1)."""


class _RecordReader(ssl.SSLObject):
    def read(self, len: int = 1024, buffer: Any = None) -> bytes:
        return super().read(min(len, RECORD_BYTES), buffer)


def read_by_record(context: ssl.SSLContext) -> None:
    """Limit the reads of a context that this project has built, and never of an application's."""
    if context.sslobject_class is ssl.SSLObject:  # An application may have changed the default.
        context.sslobject_class = _RecordReader
