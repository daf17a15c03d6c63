"""Show a client that a large message is making progress, so that it does not leave the member.

A client cannot see how much of its upload has arrived, and a browser sees nothing of a download
until the message is complete. On a slow link, both would look like a frozen member.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

TEXT_PARTS: Final = "text_parts"
"""The feature of a client of the named subprotocol that joins the parts of `text_parts`."""
TEXT_PART_BYTES: Final = 16_384
"""The size of a TLS record, which cannot be read before it is complete either."""
RECEIPT_SECONDS: Final = 0.1
"""While a message is arriving, the member sends a header at most this often."""


def text_parts(message: bytes) -> Iterator[bytes]:
    """Split UTF-8 text between characters. Parts begin with ``+``, and the last one with ``=``."""
    start = 0
    while (end := start + TEXT_PART_BYTES) < len(message):
        while message[end] & 0xC0 == 0x80:  # This byte continues a character.
            end -= 1
        yield b"+" + message[start:end]
        start = end
    yield b"=" + message[start:] if start else message
