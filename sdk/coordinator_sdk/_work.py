"""Functions that do the work of a job: which are accepted, and how they are called."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar, copy_context
from functools import partial
from typing import Any

from ._arguments import check_whole
from .errors import InvalidRequest, WouldDeadlock

ERROR_CHARACTERS_MAX = 1000


class Work:
    """A function that does the work of a job.

    Args:
        function: What the user gave.
        is_async: Whether it has to be asynchronous; else it must not be.

    Attributes:
        name: What people know it by.

    Raises:
        InvalidRequest: It cannot do the work, and why.
    """

    def __init__(self, function: Any, *, is_async: bool) -> None:
        if inspect.iscoroutine(function):
            function.close()
            raise _invalid_work(
                f"got the coroutine {function.__name__}(): pass the function itself, without "
                "brackets; it is called only where the job runs"
            )
        if not callable(function):
            raise _invalid_work(f"expected a function, got {function!r}")
        self.name: str = _name_of(function)
        self._function = function
        if is_async and not may_be_async(function):
            raise _invalid_work(
                f"{self.name} is not asynchronous, and would stop the event loop: define it with "
                f"`async def`, or pass `lambda: asyncio.to_thread({self.name.split('.')[-1]})`"
            )
        self._is_async = is_async
        if not is_async and is_coroutine_function(function):
            raise self._asynchronous_error()
        self._takes_run = _takes_run(function, self.name)

    def _asynchronous_error(self) -> InvalidRequest:
        return _invalid_work(
            f"{self.name} is asynchronous: use `coordinator_sdk.Client`, or pass "
            f"`lambda: asyncio.run({self.name.split('.')[-1]}())`"
        )

    def call(self, run: object) -> Any:
        """Call it, with the run if it wants that.

        Raises:
            InvalidRequest: It has to be awaited, and nobody does that.
        """
        answer = self._function(run) if self._takes_run else self._function()
        if not self._is_async and inspect.iscoroutine(answer):  # as of a lambda: nothing is done
            answer.close()
            raise self._asynchronous_error()
        return answer

    async def start(self, run: object) -> Any:
        """Call it, and await what it gives.

        Raises:
            InvalidRequest: That cannot be awaited.
        """
        awaitable = self.call(run)
        if not isinstance(awaitable, Awaitable):
            raise _invalid_work(
                f"{self.name} gave {type(awaitable).__name__}, which cannot be awaited: it has to "
                "give a coroutine, such as `asyncio.to_thread(function)`"
            )
        return await awaitable


async def call_in_thread(
    function: Callable[[], object], name: str, *, is_daemon: bool | None = None
) -> None:
    """Call a function in a thread of its own: the event loop has few, and needs them for names.

    The end of the process does not wait for a daemon.

    Raises:
        RuntimeError: It raised what would end the event loop, or confuse it.
    """
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[None] = loop.create_future()

    def settle(error: BaseException | None) -> None:
        if ended.done():
            return
        if error is None:
            ended.set_result(None)
        else:
            ended.set_exception(error)

    def run() -> None:
        error: BaseException | None = None
        try:
            function()
        except SystemExit as exited:
            if exited.code not in (None, 0):
                error = RuntimeError(f"it ended with {exited!r}")
        except Exception as raised:
            error = raised
            if isinstance(raised, StopIteration):  # no future takes it
                error = RuntimeError(f"it raised {raised!r}")
                error.__cause__ = raised
        except BaseException as raised:
            error = RuntimeError(f"it raised {raised!r}")
        with suppress(RuntimeError):  # the loop has been closed
            loop.call_soon_threadsafe(settle, error)

    target = copy_context().run
    threading.Thread(target=target, args=(run,), name=name, daemon=is_daemon).start()
    await ended


async def start_function(function: Callable[[], object], name: str) -> object:
    """Call a program's function; one that is not asynchronous runs in a thread called ``name``.

    What it gives may still have to be awaited, also if it ran in a thread: so it is with a lambda.
    """
    if is_coroutine_function(function):
        return function()
    answers: list[object] = []
    await call_in_thread(lambda: answers.append(function()), name, is_daemon=True)
    return answers[0] if answers else None  # The thread may have exited.


async def call_function(function: Callable[[], object], name: str) -> object:
    """Call a program's function as `start_function` does, and await what it gives."""
    answer = await start_function(function, name)
    return await answer if isinstance(answer, Awaitable) else answer


def check_function(function: object, *, is_async: bool) -> None:
    """Check that a function can handle messages.

    Raises:
        InvalidRequest: It is none, or would have to be called in another way.
    """
    if not callable(function):
        raise InvalidRequest(f"function: expected a function, got {function!r}", field="function")
    if is_async and not may_be_async(function):
        raise InvalidRequest(
            f"function: {function!r} is not asynchronous, and would stop the event loop: define "
            "it with `async def`",
            field="function",
        )
    if not is_async and is_coroutine_function(function):
        raise InvalidRequest(
            f"function: {function!r} is asynchronous: use `coordinator_sdk.Client`",
            field="function",
        )


def check_workers(workers: int) -> None:
    """Check how many messages are to be handled at the same time.

    Raises:
        InvalidRequest: It is no number of workers.
    """
    check_whole(workers, "workers")
    if workers < 1:
        raise InvalidRequest("workers: at least 1", field="workers")


def text_of(error: BaseException) -> str:
    """Say why some work has failed, as the cluster keeps it for people."""
    text = f"{type(error).__name__}: {error}"[:ERROR_CHARACTERS_MAX]
    return "".join(c if c.isprintable() or c in "\t\n" else "?" for c in text)


def _invalid_work(why: str) -> InvalidRequest:
    return InvalidRequest(f"work: {why}", field="work")


def _without_partials(function: Any) -> Any:
    while isinstance(function, partial):
        function = function.func
    return function


def _unwrap(function: Any) -> Any:
    """Take off what `functools` and decorators have put around a function."""
    return inspect.unwrap(_without_partials(function))


def _name_of(function: Any) -> str:
    unwrapped = _unwrap(function)
    name = getattr(unwrapped, "__qualname__", type(unwrapped).__qualname__)
    module = getattr(unwrapped, "__module__", "")
    return f"{module}.{name}" if module else str(name)


def is_coroutine_function(function: Any) -> bool:
    """Tell whether calling a function gives a coroutine for certain."""
    function = _without_partials(function)
    call = getattr(type(function), "__call__", None)  # noqa: B004 - looked at, not asked for
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(call)


def wraps_coroutine_function(function: Any) -> bool:
    """Tell whether a function is asynchronous, or a decorator has made it of one that is.

    Then it may be either: a decorator can await what it was given, or wait for it.
    """
    return is_coroutine_function(function) or is_coroutine_function(_unwrap(function))


def may_be_async(function: Any) -> bool:
    """Tell whether calling a function may give a coroutine: of a lambda nobody knows."""
    return (
        wraps_coroutine_function(function)
        or getattr(_unwrap(function), "__name__", "") == "<lambda>"
    )


def _takes_run(function: Callable[..., Any], name: str) -> bool:
    """Tell whether a function needs one argument, the run."""
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError):  # a function that is not written in Python may not tell
        return False
    for arguments in ((), (None,)):
        try:
            signature.bind(*arguments)
        except TypeError:
            continue
        return bool(arguments)
    raise _invalid_work(
        f"{name}{signature} needs more than one argument: it is called without any, or with the "
        "run; give it the others with `functools.partial`"
    )


class _EnclosingJobs:
    """The jobs that the running code does the work of, so that none waits for itself."""

    def __init__(self) -> None:
        self._jobs: ContextVar[frozenset[tuple[str, str, object]]] = ContextVar(
            "jobs", default=frozenset()
        )
        self._live: set[tuple[str, str, object]] = set()

    @contextmanager
    def enter(self, namespace: str, name: str) -> Iterator[None]:
        """Count what is called and started in the body as work of a job."""
        job = (namespace, name, object())
        token = self._jobs.set(self._jobs.get() | {job})
        self._live.add(job)
        try:
            yield
        finally:
            self._live.discard(job)  # What the work has left behind may ask for its outcome.
            self._jobs.reset(token)

    def check_deadlock(self, namespace: str, name: str) -> None:
        """Refuse a job that would wait for itself.

        Raises:
            WouldDeadlock: The code that asks belongs to it.
        """
        if any(job[:2] == (namespace, name) for job in self._jobs.get() & self._live):
            raise WouldDeadlock(
                f"job {name!r} is run by the work that asks for it: that would wait for itself",
                name=name,
            )


enclosing_jobs = _EnclosingJobs()
