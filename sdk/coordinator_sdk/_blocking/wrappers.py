"""Wrap asynchronous objects for ordinary threads: the same methods without ``await``.

A wrapper holds no state of its own. What is entered with ``with`` is left when the ``with`` has
ended, whatever an exception out of a signal handler prevented: see `TrackedExit`.
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
from functools import partial
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, TypeVar, cast

from .._arguments import check_timeout
from .._connection.process import PROCESS
from .._unused import Unused, made_at
from ..errors import ClientClosed

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from .portal import Portal
    from .with_blocks import OpenedWrapper

P = ParamSpec("P")
T = TypeVar("T")
InnerT = TypeVar("InnerT")
WrapperT = TypeVar("WrapperT", bound="SyncWrapper[Any]")
OpenedT = TypeVar("OpenedT", bound="OpenedWrapper[Any]")


class SyncWrapper(Generic[InnerT]):
    """Gives ordinary threads an asynchronous object.

    With ``covers``, the class of that object, a subclass has all its public methods that are
    awaited; else those that it names.
    """

    def __init_subclass__(cls, *, covers: type[Any] | None = None, **options: Any) -> None:
        """Give a subclass the methods of the class that it covers."""
        super().__init_subclass__(**options)
        if covers is not None:
            for name, method in inspect.getmembers(covers, inspect.iscoroutinefunction):
                if not name.startswith("_") and name not in vars(cls):
                    setattr(cls, name, blocking(method))

    def __init__(
        self, portal: Portal, inner: InnerT, factory: Callable[[], InnerT] | None = None
    ) -> None:
        """Wrap ``inner``; ``again`` makes its like in a forked child."""
        self._portal = portal
        self._wrapped = inner
        self._factory = factory
        self._generation = PROCESS.generation
        self._prepare()

    def _prepare(self) -> None:
        """Make what the kind of wrapper needs besides."""

    @property
    def _inner(self) -> InnerT:
        """The asynchronous object of this process.

        Raises:
            ClientClosed: It belongs to the process that this one was forked from.
        """
        if self._generation != PROCESS.generation:
            self._portal.renew_after_fork()
            if self._factory is None:
                raise ClientClosed(
                    f"this {type(self).__name__.lower()} belongs to the process that was forked: "
                    "open one in each process"
                )
            self._wrapped, self._generation = self._factory(), PROCESS.generation
        if isinstance(self._wrapped, Unused):
            self._wrapped._made_at = None
        return self._wrapped

    def _read(self, name: str) -> Any:
        """Read an attribute of the inner object, in the loop while there is one."""
        inner = self._inner
        if self._portal.is_closed:
            return getattr(inner, name)
        return self._portal.run_now(partial(getattr, inner, name))

    def __repr__(self) -> str:
        return f"<sync {self._wrapped!r}>"


def bare(value: Any) -> Any:
    """The asynchronous object behind a wrapper; anything else as it is."""
    return value._inner if isinstance(value, SyncWrapper) else value


def bind_call(
    method: Callable[..., T], wrapper: SyncWrapper[Any], args: Any, kwargs: Any
) -> partial[T]:
    """A call of the asynchronous object's own method of that name; wrapped arguments are bared."""
    own: Callable[..., T] = getattr(wrapper._inner, method.__name__)
    return partial(own, *map(bare, args), **{name: bare(value) for name, value in kwargs.items()})


def arguments_of(
    method: Callable[Concatenate[Any, P], T],
) -> Callable[[Callable[..., T]], Callable[Concatenate[Any, P], T]]:
    """Decorate a method that takes the arguments of another one, and is checked with them."""

    def decorate(function: Callable[..., T]) -> Callable[Concatenate[Any, P], T]:
        function.__wrapped__ = method  # type: ignore[attr-defined]
        return function

    return decorate


_WITHOUT_AWAIT = {
    "async with": "with",
    "async for": "for",
    "async def": "def",
    "await ": "",
    "asyncio.": "time.",
    "httpx.Async": "httpx.",
    "grpc.aio.": "grpc.",
    "o be awaited, or used": "o be used",
    "An asynchronous iterator": "An iterator",
    "asynchronous function": "ordinary function",
    "The function is asynchronous, and": "The function",
    " without ``await``": "",
}


def without_await(text: str) -> str:
    """Tell the users of threads what a docstring tells those of asyncio."""
    for phrase, plain in _WITHOUT_AWAIT.items():
        text = text.replace(phrase, plain)
    return text


def _mirrors(
    method: Callable[..., Any], result: type[Any] | None = None
) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Decorate what has the name and the arguments of an asynchronous method, and explain it."""

    def decorate(function: Callable[P, T]) -> Callable[P, T]:
        functools.update_wrapper(function, method)
        function.__doc__ = without_await(method.__doc__ or "")
        if result is not None:
            signature = inspect.signature(method).replace(return_annotation=result.__name__)
            function.__signature__ = signature  # type: ignore[attr-defined]
        return function

    return decorate


def explained_by(twin: object) -> Callable[[T], T]:
    """Decorate what is explained as its asynchronous twin is, a method or a class.

    What it says by itself, beyond a single line, takes the place of all but the arguments.
    """

    def decorate(member: T) -> T:
        before, heading, rest = without_await(twin.__doc__ or "").partition("Args:\n")
        own = member.__doc__ or ""
        member.__doc__ = (own if "\n" in own else before) + heading + rest
        return member

    return decorate


def blocking(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]], *, must_finish: bool = False
) -> Callable[Concatenate[Any, P], T]:
    """The same method without ``await``; a firm one is done even if its thread is interrupted."""

    @_mirrors(method)
    def call(self: SyncWrapper[Any], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._portal.run(bind_call(method, self, args, kwargs), must_finish=must_finish)

    return call


def in_loop(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], T]:
    """The same method, which does not wait, run in the loop."""

    @_mirrors(method)
    def call(self: SyncWrapper[Any], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._portal.run_now(bind_call(method, self, args, kwargs))

    return call


def direct(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], T]:
    """The same method, which any thread may call, without a way through the loop."""

    @_mirrors(method)
    def call(self: SyncWrapper[Any], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return bind_call(method, self, args, kwargs)()

    return call


def creating(
    method: Callable[Concatenate[Any, P], Any], wrapper: type[WrapperT]
) -> Callable[Concatenate[Any, P], WrapperT]:
    """The same method; what it makes gets a wrapper. Nothing is awaited."""

    @_mirrors(method, wrapper)
    def call(self: SyncWrapper[Any], /, *args: P.args, **kwargs: P.kwargs) -> WrapperT:
        make = partial(in_loop(method), self, *args, **kwargs)
        inner = make()
        if isinstance(inner, Unused):
            made_at(inner, sys._getframe(1), is_sync=True)
        return wrapper(self._portal, inner, make)

    return call


def opening(
    method: Callable[Concatenate[Any, P], Any], wrapper: type[OpenedT]
) -> Callable[Concatenate[Any, P], OpenedT]:
    """The same method; what it makes is opened at once, and gets a wrapper."""

    @_mirrors(method, wrapper)
    def call(self: SyncWrapper[Any], /, *args: P.args, **kwargs: P.kwargs) -> OpenedT:
        portal, start = self._portal, bind_call(method, self, args, kwargs)

        async def run() -> OpenedT:
            return wrapper(portal, await start())

        return portal.run(run, undo=wrapper._undo_open)

    return call


def closing(
    method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Any, P], T]:
    """The same method, which ends what was opened, even if its thread is interrupted."""

    @_mirrors(method)
    def call(self: OpenedWrapper[Any], /, *args: P.args, **kwargs: P.kwargs) -> T:
        work = bind_call(method, self, args, kwargs)

        async def run() -> T:
            self._block.forget()
            return await work()

        return self._portal.run(run, must_finish=True)

    return call


class Attribute(Generic[T]):
    """An attribute of the inner object, read in the loop."""

    def __init__(self, kind: type[T]) -> None:
        self._kind = kind
        self._name = ""

    def __set_name__(self, owner: type[Any], name: str) -> None:
        self._name = name

    def __get__(self, wrapper: SyncWrapper[Any] | None, owner: type[Any] | None = None) -> T:
        if wrapper is None:  # whoever asks the class, as `help` and mocks do
            return cast("T", self)
        return self._value(wrapper)

    def _value(self, wrapper: SyncWrapper[Any]) -> T:
        return cast("T", wrapper._read(self._name))


class Signal(SyncWrapper[Any]):
    """An event of the background loop, such as the loss of a lock."""

    def is_set(self) -> bool:
        """Whether it has happened."""
        return bool(self._wrapped.is_set())

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until it happens, for ``timeout`` seconds at most; returns whether it has."""
        signal = self._inner
        check_timeout(timeout)

        async def wait() -> bool:
            try:
                async with asyncio.timeout(timeout):
                    await signal.wait()
            except TimeoutError:
                return False
            return True

        return self._portal.run(wait)


class SignalAttribute(Attribute[Signal]):
    """An event of the inner object, as a `Signal` that threads can wait for."""

    def __init__(self) -> None:
        super().__init__(Signal)

    def _value(self, wrapper: SyncWrapper[Any]) -> Signal:
        return Signal(wrapper._portal, getattr(wrapper._inner, self._name))
