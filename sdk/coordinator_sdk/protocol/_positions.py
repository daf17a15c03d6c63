"""The entry among a subscription's positions that is a revision."""

from __future__ import annotations

LAST_REPEATED_MAX = 50
"""Most topics of a start with the last messages, above which their end is announced. A client that
sends only some of its positions would otherwise get the rest again after a reconnect."""


def progress_key(pattern: str) -> str:
    """Return the name in `TopicSubscribe.after` of a revision up to which nothing was missed.

    No topic can have this name, so members before 0.10.0 ignore the entry.
    """
    return f"progress of {pattern}"
