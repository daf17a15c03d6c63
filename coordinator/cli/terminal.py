"""The layer through which all commands print, so that stored data cannot control a terminal.

Text for people is always escaped, because a pipe often ends at a terminal too. Raw keys and values
are escaped only on a terminal: scripts get their exact bytes.
"""

from __future__ import annotations

import re
import sys
from typing import Final

from coordinator_sdk.protocol.urls import mask_passwords

_CONTROLS: Final = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069\ud800-\udfff]"
)
"""C0 without tab and newline, DEL, C1, bidirectional controls, and undecodable bytes."""


def escape_controls(text: str) -> str:
    """Escape control characters other than newline and tab; encoded JSON keeps its meaning."""
    return _CONTROLS.sub(_escape, text)


def _escape(match: re.Match[str]) -> str:
    code = ord(match[0])
    # A JSON encoder has escaped C0 already, and JSON has only the second form.
    return f"\\x{code:02x}" if code < 0x20 else f"\\u{code:04x}"


def safe_message(text: str) -> str:
    """Prepare an error or a log line: escape control characters, and mask passwords in URLs."""
    return escape_controls(mask_passwords(text))


def write(data: bytes) -> None:
    """Write raw data to standard output, and flush; on a terminal it is escaped."""
    if sys.stdout.isatty():
        data = escape_controls(data.decode("utf-8", "backslashreplace")).encode()
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def print_line(text: str) -> None:
    """Print a line of text to standard output, and flush."""
    print(escape_controls(text), flush=True)


def print_error(text: str) -> None:
    """Print a message to standard error, and flush."""
    print(safe_message(text), file=sys.stderr, flush=True)


def print_question(text: str) -> None:
    """Print a question to standard error, and leave the cursor on its line."""
    print(safe_message(text), end="", file=sys.stderr, flush=True)
