"""The trace context of a request, from its ``traceparent`` header.

The format is W3C Trace Context. An invalid header is ignored, as that standard requires.
"""

from __future__ import annotations

import re
from contextvars import ContextVar
from typing import Final

TRACE: Final[ContextVar[str]] = ContextVar("trace", default="")
"""The trace parent of the request that is served in this task; empty if there is none."""

_FORMAT: Final = re.compile(
    r"(?P<version>(?!ff)[0-9a-f]{2})"
    r"-(?P<trace>(?!0{32})[0-9a-f]{32})-(?P<span>(?!0{16})[0-9a-f]{16})"
    r"-(?P<flags>[0-9a-f]{2})(?P<more>-.*)?"
)


def trace_parent(header: str) -> str:
    """Parse a ``traceparent`` header and normalize it to version 00; empty if it is invalid."""
    parent = _FORMAT.fullmatch(header.strip())
    if parent is None or (parent["version"] == "00" and parent["more"]):
        return ""
    return f"00-{parent['trace']}-{parent['span']}-{parent['flags']}"


def is_sampled(parent: str) -> bool:
    """Return whether the caller records the trace."""
    return bool(parent) and bool(int(parent[-2:], 16) & 1)


def ids(parent: str) -> tuple[str, str]:
    """Return the ids of the trace and of the caller's span."""
    _, trace, span, _ = parent.split("-")
    return trace, span
