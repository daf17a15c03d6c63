"""Validates the filters of discovery, so that a mistake in one does not just select nothing."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from ..errors import InvalidRequest
from ..protocol._filters import ANY_STATUS, status_filter, version_filter
from ..protocol.services import STATUSES
from .arguments import to_str_list

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from ..protocol._filters import Filter


def by_status(statuses: Sequence[str]) -> Filter:
    """Return the predicate for a ``statuses`` argument, or raise `InvalidRequest`."""
    wanted = to_str_list(statuses, "statuses")
    for status in wanted:
        if status != ANY_STATUS and status not in STATUSES:
            text = f"statuses: {status!r} is not one of {', '.join(STATUSES)} or *"
            raise InvalidRequest(text, field="statuses")
    return status_filter(wanted)


def to_tags(tags: Iterable[str]) -> list[str]:
    """Convert a ``tags`` argument to a list, or raise `InvalidRequest`."""
    if isinstance(tags, Mapping) and tags:
        text = "tags: expected a list such as ['prod']; use metadata= for keys with values"
        raise InvalidRequest(text, field="tags")
    return to_str_list(tags, "tags")


def by_version(text: Any) -> Callable[[str], bool]:
    """Return the predicate for a ``version`` argument, or raise `InvalidRequest`."""
    error = InvalidRequest(
        f"version: expected one version, or comparisons such as '>=1.2,<2', got {text!r}",
        field="version",
    )
    if text and not isinstance(text, str):
        raise error
    try:
        return version_filter(text)
    except ValueError:
        raise error from None
