"""Live configuration of the synchronous client; see `coordinator_sdk.live_config`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar

from .. import config as _config
from .._connection.process import PROCESS
from ..errors import ClientClosed
from .with_blocks import OpenedWrapper
from .wrappers import blocking, closing, documented_like

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterator

    from ..errors import CoordinatorError
    from .portal import Portal


T = TypeVar("T")


class LiveConfig(OpenedWrapper[_config.LiveConfig[T]], Generic[T]):
    """This process's live copy of a configuration document; created by `Configuration.follow`.

    Any thread may read it. A forked child starts following the document itself when it first reads
    it. The copy is updated until it or its client is closed.
    """

    reached = blocking(_config.LiveConfig.reached)
    _close = closing(_config.LiveConfig.close)

    @documented_like(_config.LiveConfig.close)
    def close(self) -> None:
        """See the asynchronous method."""
        if not self._portal.is_closed:  # closing the client has closed it
            self._close()

    @property
    def value(self) -> T:
        """The document, as an instance of the requested type; replaced as a whole on a change."""
        return self._inner.value

    @property
    def revision(self) -> int:
        """The revision that wrote it; 0 for the defaults of the type."""
        return self._inner.revision

    @property
    def on_trial(self) -> bool:
        """Whether it is a trial version, which only some of the instances get."""
        return self._inner.on_trial

    @property
    def error(self) -> CoordinatorError | None:
        """Why ``value`` is not the newest document; None if it is."""
        return self._inner.error

    @property
    @documented_like(_config.LiveConfig.age)
    def age(self) -> float:
        """See the asynchronous property."""
        return self._inner.age

    @property
    @documented_like(_config.LiveConfig.source)
    def source(self) -> Literal["live", "memory", "disk", "defaults"]:
        """See the asynchronous property."""
        return self._inner.source

    @documented_like(_config.LiveConfig.changes)
    def changes(self) -> Iterator[T]:
        """See the asynchronous method."""
        values = self._inner.changes()

        async def next_value() -> T:
            return await anext(values)

        while True:
            try:
                value = self._portal.run(next_value)
            except StopAsyncIteration:
                return
            except ClientClosed:
                if self._portal.is_closed:  # closing the client ends the iteration, too
                    return
                raise
            yield value


def follow(portal: Portal, name: str, model: type[T], **options: Any) -> LiveConfig[T]:
    """Follow a document; a forked child follows it again when it first reads it."""
    in_children: dict[int, _config.LiveConfig[T]] = {}

    def prepare() -> Callable[[], Coroutine[Any, Any, _config.LiveConfig[T]]]:
        """Validate the arguments in the calling thread, as pydantic may import modules for that."""
        portal.background()  # In a forked child, this creates the child's own client.
        opening = portal.client.config.follow(name, model, **options)

        async def open_it() -> _config.LiveConfig[T]:
            return await opening

        return open_it

    def factory() -> _config.LiveConfig[T]:
        """Follow the document in a forked child, once for all its threads."""
        with PROCESS.lock_of(portal):
            if PROCESS.generation not in in_children:
                in_children[PROCESS.generation] = portal.run(prepare())
            return in_children[PROCESS.generation]

    open_it = prepare()

    async def wrap() -> LiveConfig[T]:
        return LiveConfig(portal, await open_it(), factory)

    return portal.run(wrap, undo=LiveConfig._undo_open)
