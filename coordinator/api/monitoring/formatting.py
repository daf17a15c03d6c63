"""Format durations, counts, holders and commands for findings and events."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from coordinator.state.grants.grant_records import Holder, Waiter

_UNITS: Final = ((86_400, "days"), (3_600, "h"), (60, "min"), (1, "s"))
QUOTED_MAX: Final = 160
"""Most characters that are quoted of an application's error message."""


def span(milliseconds: int) -> str:
    """Format a duration in the largest unit that fits twice, such as ``90 min``."""
    seconds = max(0, milliseconds) // 1000
    for size, unit in _UNITS:
        if seconds >= 2 * size:
            return f"{seconds // size} {unit}"
    return f"{seconds} s"


def counted(count: int, noun: str) -> str:
    """Format a number with a noun whose plural is regular, such as ``1,200 messages``."""
    return f"1 {noun}" if count == 1 else f"{count:,} {noun}s"


def because(reason: str) -> str:
    """Format an application's reason as the end of a sentence: on one line, and shortened."""
    text = " ".join("".join(each if each.isprintable() else " " for each in reason[:1000]).split())
    if len(text) > QUOTED_MAX:
        text = f"{text[:QUOTED_MAX]}…"
    return f": {text.rstrip('.')}" if text else ""


def in_namespace(namespace: str) -> str:
    """Name a namespace after one of its objects, unless it is the default one."""
    return "" if namespace in ("", "default") else f" in namespace {namespace!r}"


def process(application: str, host: str, pid: int) -> str:
    """Describe a client's process, as far as it is known."""
    name = application or "an unnamed client"
    return name + (f" on {host}" if host else "") + (f" (pid {pid})" if pid else "")


def who(holder: Holder | Waiter) -> str:
    """Describe a holder by its application, host, process and owner."""
    if not holder.application:
        return holder.owner
    place = f" on {holder.host}" if holder.host else ""
    pid = f"pid {holder.pid}, " if holder.pid else ""
    return f"{holder.application}{place} ({pid}{holder.owner})"


def coordctl(verb: str, namespace: str, *names: str, flags: tuple[str, ...] = ()) -> str:
    """Return the command line for an object, quoted for a shell."""
    if namespace != "default":
        flags = (*flags, f"--namespace={namespace}")
    looks_like_flag = any(name.startswith("-") for name in names)
    words = (*flags, "--", *names) if looks_like_flag else (*names, *flags)
    return f"coordctl {verb} {shlex.join(words)}"
