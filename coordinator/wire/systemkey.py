"""System keys: order-preserving tuples of text and numbers.

A key of the system space is a tuple such as ``(namespace, domain, kind, name, sequence)``.
The encoding keeps the tuples' order, element by element, and no tuple's encoding is a
prefix of another one's unless the tuple itself is. It follows the tuple layer of
FoundationDB: a type byte, then the value; text ends with a zero byte, and a zero byte
inside it is escaped.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any

_TEXT = b"\x02"
_NUMBER = b"\x15"
_NEXT_TEXT = b"\x00" + _TEXT
_DOMAIN_AND_KIND = re.compile(rb"\x00\x02[^\x00]*\x00(?:\x02[^\x00]*)?")

number: Callable[[Any], bytes] = partial(struct.Struct(">cQ").pack, _NUMBER)
"""Encodes a number that is an element of a tuple."""

Part = str | int


def pack(*parts: Part) -> bytes:
    """Encode a tuple.

    Args:
        parts: Text, or numbers from 0 to 2**63 - 1.

    Returns:
        The key. Keys compare as their tuples do.
    """
    # Keys differ mostly in their last element, so the rest is cached.
    last = parts[-1]
    return _join(parts[:-1]) + (_text(last) if type(last) is str else number(last))


@lru_cache(maxsize=4096)
def _join(parts: tuple[Part, ...]) -> bytes:
    return b"".join([_text(part) if type(part) is str else number(part) for part in parts])


@lru_cache(maxsize=4096)
def _text(part: str) -> bytes:
    return _TEXT + part.encode("utf-8", "surrogatepass").replace(b"\x00", b"\x00\xff") + b"\x00"


def children(*parts: Part) -> tuple[bytes, bytes]:
    """Return the range [start, end) of all keys that extend the tuple ``parts``."""
    prefix = pack(*parts)
    return prefix, prefix + b"\xff"


def text_prefix(*parts: Part, prefix: str, after: str = "") -> tuple[bytes, bytes]:
    """Return the range of keys whose next element is text that starts with ``prefix``.

    With ``after``, only the keys whose next element sorts after it.
    """
    start = pack(*parts) + _text(prefix)[:-1]
    end = start + b"\xff" * 5
    return (max(start, children(*parts, after)[1]) if after else start), end


def kind_of(key: bytes) -> bytes:
    """Return a label for a key's domain and kind, whatever its namespace; faster than `unpack`."""
    found = _DOMAIN_AND_KIND.search(key)
    return b"" if found is None else found[0]


def unpack(key: bytes) -> tuple[Part, ...]:
    """Decode a key that `pack` made.

    Raises:
        ValueError: ``key`` is not a packed tuple.
    """
    if key[:1] == _TEXT and key[-1] == 0 and key.count(0) == key.count(_NEXT_TEXT) + 1:
        # Most keys have only text, without escapes, and so can be split in one step.
        return tuple(key[1:-1].decode("utf-8", "surrogatepass").split("\x00\x02"))
    parts: list[Part] = []
    at, size = 0, len(key)
    while at < size:
        kind = key[at]
        if kind == _TEXT[0]:
            end = key.index(0, at + 1)
            if end + 1 < size and key[end + 1] == 0xFF:
                while key[end + 1 : end + 2] == b"\xff":
                    end = key.index(0, end + 2)
                text = key[at + 1 : end].replace(b"\x00\xff", b"\x00")
            else:
                text = key[at + 1 : end]
            parts.append(text.decode("utf-8", "surrogatepass"))
            at = end + 1
        elif kind == _NUMBER[0]:
            parts.append(int.from_bytes(key[at + 1 : at + 9], "big"))
            at += 9
        else:
            raise ValueError(f"not a system key: unknown type byte {kind:#04x} at {at}")
    return tuple(parts)
