"""Wrappers that are used in a ``with``, and are cleaned up even after a `KeyboardInterrupt`.

An exception from a signal handler can keep every line of ``__exit__`` from running. The event loop
notices that the ``with`` has ended all the same, and cleans up: see `TrackedExit`.
"""

from __future__ import annotations

import asyncio
import operator
import threading
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar, cast

from .._workers.slot import CallerMark
from ..errors import CoordinatorError
from .wrappers import Attribute, SyncWrapper

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from ..consumers._message import ReceivedMessage
    from ..signals import Question
    from .background import Background, CleanupRef

T = TypeVar("T")
InnerT = TypeVar("InnerT")


class WithBlock:
    """The state of one ``with`` in the event loop, which enters it and leaves it at most once.

    Attributes:
        background: The thread of the event loop.
        is_begun: Whether ``__enter__`` has begun.
        is_inside: Whether it has been entered and not yet left.
    """

    def __init__(
        self,
        background: Background,
        enter: Callable[[], Coroutine[Any, Any, Any]] | None,
        leave: Callable[[], Coroutine[Any, Any, Any]],
    ) -> None:
        """Create the block; without ``enter`` it counts as already entered."""
        self.background = background
        self.is_begun = False
        self.is_inside = enter is None
        self._enter = enter
        self._leave = leave
        self._cleanup_ref: CleanupRef | None = None
        self.has_exited: bool = False
        """Whether ``__exit__`` ran, so that `error` is known."""
        self.error: BaseException | None = None
        """The exception that ended the body."""
        self._is_over = False
        self._task: asyncio.Task[Any] | None = None

    def exit(self, leave: Callable[..., None]) -> Callable[..., None]:
        """Create the ``__exit__`` of this ``with``; once it is collected, the ``with`` is over."""
        exit = partial(leave, self)
        self._cleanup_ref = self.background.on_collected(exit, self.drop, self.is_in_use)
        return exit

    def is_in_use(self) -> bool:
        """Return whether the ``with`` may end at any moment, so that sweeping must continue."""
        return True

    def is_running(self) -> bool:
        """Return whether the ``with`` still holds its ``__exit__``."""
        return self._cleanup_ref is not None and self._cleanup_ref() is not None

    async def enter(self) -> None:
        """Enter, unless the ``with`` has ended meanwhile."""
        if self._enter is not None and not self._is_over:
            self.background.start_sweeping()
            self._task = asyncio.current_task()
            try:
                await self._enter()
                self.is_inside = True
            finally:
                self._task = None

    async def leave(self, *_: object) -> None:
        """Leave, unless already left."""
        if self.is_inside:
            self.forget()
            await self._leave()

    def forget(self) -> None:
        """Mark the block as left, without running its exit."""
        self.is_inside = False
        if self._cleanup_ref is not None:
            self.background.cancel_cleanup(self._cleanup_ref)

    def drop(self) -> None:
        """Clean up after a ``with`` that has ended, possibly without calling ``__exit__``."""
        self._is_over = True
        if self._task is not None:
            self._task.cancel()
        elif self.is_inside:
            self.background.spawn(self.leave())


def _leave(
    block: WithBlock, kind: object = None, error: BaseException | None = None, trace: object = None
) -> None:
    if block.background.is_inherited:  # in a forked child, the block is the parent's
        return
    block.has_exited, block.error = True, error
    try:
        block.background.run(block.leave, must_finish=True)
    except CoordinatorError:
        if error is None:
            raise


class TrackedExit(property):
    """An ``__exit__`` whose cleanup happens even if the call itself is interrupted.

    A ``with`` statement looks up ``__exit__`` before it enters, and drops the reference when it
    ends. This property returns a new callable for each ``with``, which the event loop tracks by a
    weak reference. An exception from a signal handler can keep every line of ``__exit__`` from
    running, but not the callable from being collected.
    """

    def __call__(self, wrapper: Any, *exc: Any) -> None:
        """Leave when called on the class, as `contextlib.ExitStack` does."""
        wrapper._exit_directly(*exc)


def tracked_exit(exit_of: Callable[[Any], Callable[..., None]]) -> Callable[..., None]:
    """Build a `TrackedExit` from a function that returns an exit for each ``with``."""
    return cast("Callable[..., None]", TrackedExit(exit_of))


class EnteredWrapper(SyncWrapper[InnerT]):
    """Wraps something that a ``with`` acquires on entry and releases on exit."""

    def _prepare(self) -> None:
        self._prepared_blocks: dict[int, WithBlock] = {}
        self._current: WithBlock | None = None

    def _block(self) -> WithBlock:
        """Create the block for one ``with``; by default it runs the object's ``async with``."""
        inner: Any = self._inner
        return WithBlock(self._portal.background(), inner.__aenter__, inner.__aexit__)

    def _prepare_exit(self) -> Callable[..., None]:
        block = self._block()
        self._prepared_blocks[threading.get_ident()] = block
        return block.exit(self._leave_block)

    def _leave_block(self, block: WithBlock, *exc: Any) -> None:
        if block.is_begun:
            _leave(block, *exc)
        else:  # called by hand, and so was `__enter__`
            self._exit_directly(*exc)

    def _exit_directly(self, *exc: Any) -> None:
        block, self._current = self._current, None
        if block is not None:
            _leave(block, *exc)

    def __enter__(self) -> Self:
        block = self._prepared_blocks.pop(threading.get_ident(), None)
        if block is None or not block.is_running():
            block = self._block()  # a direct call of `__enter__` has not looked up `__exit__`
        block.is_begun = True
        self._portal.run(block.enter, block.leave)
        self._current = block
        return self

    __exit__ = tracked_exit(_prepare_exit)


class MessageBlock(WithBlock):
    """The ``with`` of a message or request; how it ends decides whether that was handled."""

    def __init__(self, background: Background, message: ReceivedMessage | Question) -> None:
        super().__init__(background, self._begin, self._settle)
        self._message = message
        self._mark = CallerMark()

    async def _begin(self) -> None:
        await self._message.__aenter__()
        self._mark.adopt()

    async def _settle(self) -> None:
        if self.has_exited:
            await self._message.__aexit__(None, self.error)
        else:
            self._message._abandon(None)


class OpenedWithBlock(WithBlock):
    """The ``with`` of an object that is already open.

    Its exit callable is created in advance, and the lookup of ``__exit__`` only pops it from a
    list, so no interruptible line of Python runs in between. A debugger may look up ``__exit__``,
    too; so until ``__enter__`` has begun, cleanup waits for the wrapper itself to be collected.

    Attributes:
        exits: The exit callables that the lookup of ``__exit__`` hands out.
    """

    def __init__(
        self, background: Background, wrapper: OpenedWrapper[Any], leave: Callable[[], Any]
    ) -> None:
        super().__init__(background, None, leave)
        self.exits = [self.exit(_leave)]
        self._wrapper = background.on_collected(wrapper, self._forget_if_unused)

    def _forget_if_unused(self) -> None:
        """Stop tracking an object that was dropped without a ``with``; it stays open."""
        if self.is_running() and not self.is_in_use():
            self.forget()
            self.exits.clear()

    def forget(self) -> None:
        super().forget()
        self.background.cancel_cleanup(self._wrapper)

    def is_in_use(self) -> bool:
        return self.is_begun or not self.exits

    def drop(self) -> None:
        wrapper = self._wrapper()
        if self.is_begun or wrapper is None:
            super().drop()
        else:
            self.exits.append(partial(_leave, self))
            self._cleanup_ref = self.background.on_collected(wrapper, super().drop, self.is_in_use)


class OpenedWrapper(SyncWrapper[InnerT]):
    """Wraps an open object that the end of a ``with`` closes; created in the event loop."""

    def _prepare(self) -> None:
        background = self._portal.background()
        inner: Any = self._wrapped
        self._block = OpenedWithBlock(background, self, partial(inner.__aexit__, None, None, None))
        self._next_exit = self._block.exits.pop
        background.start_sweeping()

    async def _undo_open(self) -> None:
        """Close it again, as the thread that opened it was interrupted."""
        await self._block.leave()

    def _exit_directly(self, *exc: Any) -> None:
        _leave(self._block, *exc)

    def __enter__(self) -> Self:
        block = self._block
        if not block.exits:
            block.is_begun = block.is_running()  # false if `__exit__` was only inspected
            block.exits.append(partial(_leave, block))  # for another `with`
            block.background.start_sweeping_threadsafe()
        return self

    __exit__ = tracked_exit(operator.methodcaller("_next_exit"))


class OpenableWrapper(EnteredWrapper[InnerT]):
    """Wraps something with ``open`` and ``close``, which ``with`` calls."""

    def open(self) -> Self:
        """Open it, and wait until it is ready."""
        return self._open_with()

    def _open_with(self, **options: Any) -> Self:
        self._portal.run(partial(_open, self._inner, **options), partial(_close, self._inner))
        return self

    def close(self) -> None:
        """Close it."""
        inner: Any = self._inner
        if not self._portal.is_closed:
            self._portal.run(inner.close, must_finish=True)

    def _block(self) -> WithBlock:
        inner: Any = self._inner
        return WithBlock(self._portal.background(), partial(_open, inner), inner.close)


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


async def _open(stream: Any, **options: Any) -> None:
    try:
        await stream.open(**options)
    except BaseException:
        await stream.close()
        raise


async def _close(stream: Any, _: object) -> None:
    await stream.close()
