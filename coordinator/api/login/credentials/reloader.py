"""Reloads one set of keys in the background: periodically, and when a token names a new key."""

from __future__ import annotations

import asyncio
import logging
import threading
from concurrent.futures import Future
from typing import TYPE_CHECKING, Final, Generic, TypeVar

from coordinator.api.login.credentials.oidc import FETCH_SECONDS
from coordinator.api.login.credentials.token_key import InvalidKey

if TYPE_CHECKING:
    from collections.abc import Callable

logger = logging.getLogger("coordinator.credentials")

REFRESH_MS: Final = 60_000
"""Interval at which key files and URLs are reloaded."""
RETRY_MS: Final = 5_000
"""The interval after a failure, and between reloads caused by an unknown key id."""

KeysT = TypeVar("KeysT")


class Reloader(Generic[KeysT]):
    """Reloads one set of keys, independently of all others.

    After a failure the previous keys stay in use, so that a half-written file or an unreachable
    issuer locks nobody out.

    Args:
        what: Names the keys in the log.
        load: Reads the keys, or raises `InvalidKey`; it may block.
        use: Takes the keys that were read.
        clock_ms: Returns Unix time.
        is_loaded: Whether the keys have been read already; otherwise a reload is due at once.

    Attributes:
        running: The reload in progress, if any.
        failure: Why the last reload failed; empty if it did not.
    """

    def __init__(
        self,
        what: str,
        load: Callable[[], KeysT],
        use: Callable[[KeysT], None],
        clock_ms: Callable[[], int],
        *,
        is_loaded: bool,
    ) -> None:
        self._what = what
        self._load = load
        self._use = use
        self._clock_ms = clock_ms
        self._refresh_at_ms = clock_ms() + REFRESH_MS if is_loaded else 0
        self._retry_ms = 0
        self._runs_again = False
        self.running: asyncio.Task[None] | None = None
        self.failure = ""

    def tick(self) -> None:
        """Start a reload if one is due; never blocks."""
        if _is_over(self._clock_ms(), self._refresh_at_ms, REFRESH_MS):
            self._start()

    def reload_for_unknown_key(self) -> None:
        """Reload the keys because a token names an unknown one, which may be new.

        At most once per `RETRY_MS`, so that made-up key ids can't cause constant reloads.
        """
        now_ms = self._clock_ms()
        if _is_over(now_ms, self._retry_ms, RETRY_MS):
            self._retry_ms = now_ms + RETRY_MS
            # A reload in progress may have started before the key was published.
            self._runs_again = self.running is not None
            self._start()

    async def wait(self, has_key: Callable[[], bool]) -> None:
        """Wait for the reloads in progress, for a limited time, until ``has_key`` returns True."""
        for _ in range(2):  # A second reload may follow; see `reload_for_unknown_key`.
            if self.running is None or has_key():
                return
            done, _ = await asyncio.wait((self.running,), timeout=FETCH_SECONDS)
            if not done:
                return

    def close(self) -> None:
        """Abandon a reload in progress."""
        self._runs_again = False
        if self.running is not None:
            self.running.cancel()

    def _start(self) -> None:
        if self.running is None:
            self.running = asyncio.get_running_loop().create_task(self._reload())

    async def _reload(self) -> None:
        try:
            self._use(await _in_own_thread(self._load))
        except Exception as error:
            # Only the message of `InvalidKey` is known to hold no secret.
            failure = str(error) if isinstance(error, InvalidKey) else type(error).__name__
            if failure != self.failure:
                logger.warning("could not read %s, keeping the old ones: %s", self._what, failure)
            self.failure = failure
        else:
            if self.failure:
                logger.info("%s can be read again", self._what)
            self.failure = ""
        self._refresh_at_ms = self._clock_ms() + (RETRY_MS if self.failure else REFRESH_MS)
        self.running = None
        if self._runs_again:
            self._runs_again = False
            self._start()


def _in_own_thread(work: Callable[[], KeysT]) -> asyncio.Future[KeysT]:
    """Run a function in a daemon thread.

    In the loop's pool, an issuer that does not answer would delay other work, and the shutdown.
    """
    future: Future[KeysT] = Future()

    def run() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except Exception as error:
                future.set_exception(error)

    threading.Thread(target=run, name="coordinator-keys", daemon=True).start()
    return asyncio.wrap_future(future)


def _is_over(now_ms: int, until_ms: int, pause_ms: int) -> bool:
    """Return whether a pause is over; also True if the clock was set back since it began."""
    return not now_ms < until_ms <= now_ms + pause_ms
