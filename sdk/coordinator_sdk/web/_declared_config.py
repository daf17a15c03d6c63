"""Configuration that an application declares at import time, and follows while it runs."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ..errors import ClientClosed

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from ..client import Client
    from ..config._live import LiveConfig

T = TypeVar("T")


class DeclaredConfig(Generic[T]):
    """A configuration document of an application; created by `coordinated.config`."""

    def __init__(self, name: str, model: type[T], options: dict[str, Any]) -> None:
        self._name = name
        self._model = model
        self._options = options
        self._live: LiveConfig[T] | None = None

    @property
    def live(self) -> LiveConfig[T]:
        """The followed document, with its revision, source and error.

        Raises:
            ClientClosed: The application is not running.
        """
        if self._live is None:
            raise ClientClosed(
                f"config {self._name!r} cannot be read while its application is not running: pass "
                "the `coordinated` object as lifespan=; in tests, use `with TestClient(app):`"
            )
        return self._live

    @property
    def value(self) -> T:
        """The current document, as an instance of the model.

        Raises:
            ClientClosed: The application is not running.
        """
        return self.live.value

    @asynccontextmanager
    async def _opened(self, client: Client) -> AsyncIterator[None]:
        async with client.config.follow(self._name, self._model, **self._options) as self._live:
            try:
                yield
            finally:
                self._live = None
