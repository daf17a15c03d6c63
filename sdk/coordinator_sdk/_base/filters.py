"""Applies the filters of discovery in the client, and warns about those that miss silently."""

from __future__ import annotations

import functools
import itertools
import logging
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from ..protocol._filters import ANY_STATUS, is_range, parse_version, status_filter, version_filter
from ..protocol.services import STATUSES
from .arguments import to_str_list

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from ..protocol._filters import Filter
    from ..protocol.services import Instance

_log: Final = logging.getLogger("coordinator_sdk")


@functools.lru_cache(maxsize=1024)
def _occurrences(*subject: str) -> Iterator[int]:
    """Return a counter for one subject of warnings; the least recent subjects are forgotten."""
    return itertools.count()


def _is_first(*subject: str) -> bool:
    return next(_occurrences(*subject)) == 0


def by_status(statuses: Sequence[str]) -> Filter:
    """Return the predicate for a ``statuses`` argument, and warn about unknown statuses."""
    wanted = to_str_list(statuses, "statuses")
    for status in wanted:
        if status != ANY_STATUS and status not in STATUSES and _is_first("status", status):
            known = ", ".join(STATUSES)
            _log.warning("statuses: no instance can have the status %r; use %s or *", status, known)
    return status_filter(wanted)


def to_tags(tags: Iterable[str]) -> list[str]:
    """Convert a ``tags`` argument to a list, and warn if that drops the values of a mapping."""
    names = to_str_list(tags, "tags")
    if names and isinstance(tags, Mapping) and _is_first("tags", repr(names)):
        _log.warning(
            "tags: only the keys %r of this mapping are used; pass a list such as ['prod'], or "
            "use metadata= for keys with values",
            names,
        )
    return names


def warn_of_shorthand(version: object) -> None:
    """Warn about a range in the notation of package managers, such as ``^1.2`` or ``1.*``."""
    if isinstance(version, str) and (version[:1] in ("^", "~") or version.endswith(("*", ".x"))):
        _warn_of_malformed_range(version)


def _warn_of_malformed_range(text: str) -> None:
    if _is_first("range", text):
        _log.warning(
            "version: %r is not a range such as '>=2,<3', so it matches only instances that "
            "have exactly this version",
            text,
        )


def is_valid_range(version: object) -> bool:
    """Return whether a ``version`` argument consists of well-formed comparisons."""
    if not isinstance(version, str) or not is_range(version):
        return False
    try:
        version_filter(version)
    except ValueError:
        return False
    return True


class VersionFilter:
    """The predicate for a ``version`` argument; it warns once if it cannot compare a version.

    A malformed range is taken for one version, because an instance may have any text as its own.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        self._accepts = version_filter(text) if is_valid_range(text) else None
        if not is_range(str(text)):
            warn_of_shorthand(text)
        elif self._accepts is None:
            _warn_of_malformed_range(text)

    def __call__(self, instance: Instance) -> bool:
        """Return whether an instance has a wanted version."""
        if self._accepts is None:
            return not self.text or instance.version == self.text
        if self._accepts(instance.version):
            return True
        is_incomparable = instance.version and parse_version(instance.version) is None
        if is_incomparable and _is_first("version", instance.service, self.text):
            _log.warning(
                "the version range %r skips instances of service %r whose version cannot be "
                "compared, such as %r: register a version such as 2.3.0, 2.3.0rc1 or 2.3.0+build.5",
                self.text,
                instance.service,
                instance.version,
            )
        return False
