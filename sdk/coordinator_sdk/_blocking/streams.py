"""Synchronous iterators over the SDK's streams."""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import Any, Generic, Self, TypeVar, cast

from .._base.arguments import Duration, check_timeout
from .._parts.reader import Receives
from .with_blocks import OpenableWrapper
from .wrappers import Attribute, documented_like

T = TypeVar("T")


class SyncIterator(OpenableWrapper[Any], Generic[T]):
    """An ordinary iterator over an asynchronous one."""

    def _prepare(self) -> None:
        super()._prepare()
        self._undelivered: deque[T] = deque()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        self._inner  # noqa: B018 - marks it as used, even if the cluster is unreachable
        try:
            return self._portal.run(self._next, self._keep_undelivered)
        except StopAsyncIteration:
            raise StopIteration from None

    async def _next(self) -> T:
        if self._undelivered:
            return self._undelivered.popleft()
        return self._wrap(await self._inner.__anext__())

    def _wrap(self, item: Any) -> T:
        """Convert an item for the calling thread; runs in the event loop."""
        return cast("T", item)

    def _keep_undelivered(self, item: T) -> None:
        """Keep an item that an interrupted thread did not get, for its next call."""
        self._undelivered.append(item)


class SyncStream(SyncIterator[T], Generic[T]):
    """An ordinary iterator over a stream."""

    resumes = Attribute(int)
    stands_still = Attribute(bool)
    closed = Attribute(bool)


class SyncReceives(SyncIterator[T], Generic[T]):
    """Adds `receive` to an ordinary iterator."""

    @documented_like(Receives.receive)
    def receive(self, timeout: Duration | None = None) -> T | None:
        """See the asynchronous method."""
        receive = partial(self._receive, self._inner, check_timeout(timeout))
        return self._portal.run(receive, self._keep_received)

    async def _receive(self, inner: Receives[T], timeout: float | None) -> T | None:
        if self._undelivered:
            return self._undelivered.popleft()
        return await inner.receive(timeout)

    def _keep_received(self, item: T | None) -> None:
        if item is not None:
            self._keep_undelivered(item)
