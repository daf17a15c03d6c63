"""Run users' synchronous functions in threads, for schedules and message handlers."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from .._base.work import Work, check_handler
from .._workers.slot import run_in_thread

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from .portal import Portal

FunctionT = TypeVar("FunctionT", bound="Callable[..., Any]")


def run_on_schedule(
    portal: Portal, wrap: Callable[[Any], Any], args: Any, options: Any
) -> Callable[[FunctionT], FunctionT]:
    """Return a decorator that runs a function on a schedule, in a thread.

    Args:
        portal: The portal to the asynchronous client.
        wrap: Wraps a run for synchronous use.
        args: Positional arguments of `Schedules.every`.
        options: Keyword arguments of `Schedules.every`.
    """

    def decorate(function: FunctionT) -> FunctionT:
        work = Work(function, is_async=False, argument="function")

        async def call(run: Any) -> None:
            await run_in_thread(partial(work.call, wrap(run)), run.name)

        portal.register(lambda client: client.schedules.every(*args, **options)(call))
        return function

    return decorate


def handle_messages(
    portal: Portal, wrap: Callable[[Any], Any], args: Any, options: Any
) -> Callable[[FunctionT], FunctionT]:
    """Like `run_on_schedule`, for a message handler and the arguments of `Topics.handler`."""

    def decorate(function: FunctionT) -> FunctionT:
        call = threaded_handler(function, wrap)
        portal.register(lambda client: client.topics.handler(*args, **options)(call))
        return function

    return decorate


def threaded_handler(
    function: Callable[[Any], object], wrap: Callable[[Any], Any]
) -> Callable[[Any], Awaitable[None]]:
    """Make a synchronous handler fit for `Consumer.handle`."""
    check_handler(function, is_async=False)
    return lambda message: run_in_thread(partial(function, wrap(message)), "coordinator-handler")
