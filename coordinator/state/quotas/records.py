"""The records of quotas. Pure.

======================================  ============================
``("", quotas, namespace, namespace)``  the quota of a namespace
``("", quotas, prefix, prefix)``        the quota of a key prefix
======================================  ============================
"""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from coordinator.wire import systemkey

DOMAIN: Final = "quotas"
NAMESPACE: Final = "namespace"
PREFIX: Final = "prefix"
ALL: Final = systemkey.children("", DOMAIN)
"""The range of all quotas."""


class QuotaRecord(Struct, array_like=True, frozen=True):
    """A quota; a limit of 0 is none. ``namespace`` is the one that a prefix belongs to, if any."""

    max_bytes: int = 0
    max_objects: int = 0
    namespace: str = ""


encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(QuotaRecord).decode


def key(scope: str, name: str) -> bytes:
    """Return the key of a quota; ``scope`` is `NAMESPACE` or `PREFIX`."""
    return systemkey.pack("", DOMAIN, scope, name)


def every(scope: str) -> tuple[bytes, bytes]:
    """Return the range of the quotas of all namespaces, or of all prefixes."""
    return systemkey.children("", DOMAIN, scope)


def range_of(prefix: str) -> tuple[bytes, bytes]:
    """Return the range of the user keys with a prefix, which is not empty."""
    start = prefix.encode()
    return start, start[:-1] + bytes([start[-1] + 1])  # UTF-8 has no byte 255.
