"""Drops a subscription's positions in deleted topics, which would otherwise pile up.

No stream item announces a deletion, so the topics are listed whenever the positions have doubled.
That keeps the cost per topic constant.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from .._connection.calls import start_task
from ..errors import CoordinatorError
from ..protocol import topics

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Awaitable, Callable, Collection

    from ._resume_point import ResumePoint

    ListTopics = Callable[[topics.TopicList], Awaitable[topics.TopicListResult]]

POSITIONS_UNCHECKED_MAX: Final = 500
"""The number of positions above which those of deleted topics are dropped from time to time."""


class Pruning:
    """Prunes one resume point, in the background."""

    def __init__(self, point: ResumePoint, namespace: str, pattern: str) -> None:
        self._point = point
        self._first_page = topics.TopicList(namespace, pattern, limit=POSITIONS_UNCHECKED_MAX)
        self._positions_max = POSITIONS_UNCHECKED_MAX
        self._task: asyncio.Task[None] | None = None

    @property
    def is_due(self) -> bool:
        """Whether there are so many positions that a check should start."""
        return len(self._point.positions) > self._positions_max and self._task is None

    def postpone(self) -> None:
        """Wait until the positions have doubled, as the present ones need no check."""
        self._positions_max = max(2 * len(self._point.positions), POSITIONS_UNCHECKED_MAX)

    def start(self, list_topics: ListTopics) -> None:
        """Check the present positions, all of which the seen revision must cover."""
        self._task = start_task(self._prune(list_topics, dict(self._point.positions)))

    async def _prune(self, list_topics: ListTopics, covered: dict[str, int]) -> None:
        try:
            deleted = await self._find_deleted(list_topics, covered)
        except CoordinatorError:
            deleted = set()
        positions = self._point.positions
        self._point.prune([topic for topic in deleted if positions.get(topic) == covered[topic]])
        self.postpone()
        self._task = None

    async def _find_deleted(self, list_topics: ListTopics, names: Collection[str]) -> set[str]:
        """Return the topics among ``names`` that are gone; none if more topics than that exist.

        A longer list would cost more than the positions that it could save.
        """
        request = self._first_page
        existing: set[str] = set()
        while len(existing) < len(names):
            page = await list_topics(request)
            existing.update(each.topic for each in page.topics)
            if not page.next:
                return set(names) - existing
            request = msgspec.structs.replace(request, page=page.next)
        return set()
