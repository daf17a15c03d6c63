"""The outgoing link to one member: dial until it answers, and again whenever the link breaks."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.net.peers.dialling import ConnectionsRefused, Misconfigured
from coordinator.net.peers.errors import PeerRefused, PeerUnreachable
from coordinator.net.peers.hello import problem_of_answer
from coordinator.net.peers.interfaces import PeerHandler, PeerHello, Purpose
from coordinator.net.peers.log_throttle import log_failure, logger

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

    from coordinator.net.peers.connection import PeerConnection
    from coordinator.net.peers.dialling import Dialler
    from coordinator.net.peers.limits import TransportLimits

_DEFAULT_URLS: Final = frozenset(("http://127.0.0.1:2380", "http://localhost:2380"))


class MemberDialler:
    """Dials one member at any of its URLs, for any purpose, and checks its answer.

    Attributes:
        member: The member's id.
        urls: Its peer URLs, which are tried in rotation.
    """

    def __init__(
        self, member: int, urls: tuple[str, ...], dialler: Dialler, handler: PeerHandler
    ) -> None:
        self.member = member
        self.urls = urls
        self.handler = handler
        self.limits = dialler.limits
        self._dialler = dialler
        self._tries = 0
        self._refusals = 0
        """How many attempts in a row have found nothing listening."""

    @property
    def is_stopped(self) -> bool:
        """Whether the last attempt at each URL has found nothing listening."""
        return self._refusals >= max(len(self.urls), 1)

    def hello(self, purpose: Purpose) -> PeerHello:
        """Make our hello to this member."""
        own = self.handler.hello()
        return msgspec.structs.replace(own, purpose=purpose, target=self.member, refusal="")

    async def connect(
        self, purpose: Purpose, on_frame: Callable[[int, bytes], None] | None = None
    ) -> PeerConnection:
        """Connect to the next URL, and return the established connection.

        Raises:
            PeerUnreachable: Nothing answers at the URL.
            PeerRefused: The member refused our hello, or we refused its answer.
        """
        if not self.urls:
            raise PeerUnreachable(f"member {self.member:x} has no known address")
        url = self.urls[self._tries % len(self.urls)]
        self._tries += 1
        try:
            connection, answer = await self._dialler.dial(url, self.hello(purpose), on_frame)
        except PeerUnreachable as error:
            self._refusals = self._refusals + 1 if isinstance(error, ConnectionsRefused) else 0
            raise
        self._refusals = 0
        if problem := problem_of_answer(answer, self.member) or self.handler.admit(answer):
            connection.abort()
            raise PeerRefused(problem)
        if not connection.is_open:
            raise PeerUnreachable(f"{url}: {connection.detail}")
        connection.establish()
        return connection

    async def connect_any(
        self, purpose: Purpose, on_frame: Callable[[int, bytes], None] | None = None
    ) -> PeerConnection:
        """Try each URL once, and return the first established connection.

        Raises:
            PeerUnreachable: No URL answers.
            PeerRefused: The member refused our hello, or we refused its answer.
        """
        for _ in self.urls[1:]:
            with contextlib.suppress(PeerUnreachable):
                return await self.connect(purpose, on_frame)
        return await self.connect(purpose, on_frame)


class Backoff:
    """Exponential backoff with jitter."""

    def __init__(self, limits: TransportLimits, random: random.Random) -> None:
        self._limits = limits
        self._random = random
        self._next_s = limits.backoff_s_min

    def reset(self) -> None:
        """Start again with the shortest pause."""
        self._next_s = self._limits.backoff_s_min

    def next_s(self) -> float:
        """Return the next pause: a random time between half and all of its nominal length."""
        pause_s = self._next_s * (0.5 + self._random.random() / 2)
        self._next_s = min(self._next_s * 2, self._limits.backoff_s_max)
        return pause_s


class OutgoingLink:
    """The link on which frames go out to one member.

    Args:
        dialler: Dials the member.
        links: The connections of all links that are up, by member; this link maintains its entry.
        random: The source of jitter.
        notify: Calls a method of the handler in the next turn of the loop.
    """

    def __init__(
        self,
        dialler: MemberDialler,
        links: dict[int, PeerConnection],
        random: random.Random,
        notify: Callable[..., None],
    ) -> None:
        self.dialler = dialler
        self._handler = dialler.handler
        self._notify = notify
        self._links = links
        self._backoff = Backoff(dialler.limits, random)
        self._connection: PeerConnection | None = None
        self._nudged = asyncio.Event()
        self._has_overflowed = False
        self._reported: list[str] = []
        """The latest reasons for refusals, one for each URL."""
        self._is_stopped = False
        self._task = asyncio.get_running_loop().create_task(self._run())
        self._task.add_done_callback(log_failure)

    def nudge(self) -> None:
        """Skip the current backoff if the link is down, as the member may now be reachable."""
        if self._connection is None:
            self._nudged.set()

    def overflow(self) -> None:
        """Report, once per incident, that frames are dropped because the write buffer is full."""
        if not self._has_overflowed:
            self._has_overflowed = True
            self._notify(self._handler.unreachable, self.dialler.member)

    def stop(self) -> asyncio.Task[None]:
        """Close the link after flushing it; return the task to wait for."""
        self._is_stopped = True
        if self._links.get(self.dialler.member) is self._connection:
            self._links.pop(self.dialler.member, None)
        if self._connection:
            self._connection.close()
        self._task.cancel()
        return self._task

    async def _run(self) -> None:
        # A task that ends as cancelled keeps its frames, which refer to this object.
        with contextlib.suppress(asyncio.CancelledError):
            await self._maintain()

    async def _maintain(self) -> None:
        loop = asyncio.get_running_loop()
        # Members that start together miss each other briefly, which deserves no warning.
        patience_s = self.dialler.limits.handshake_s
        warn_at_s = loop.time() + patience_s
        while not self._is_stopped:
            self._nudged.clear()
            try:
                connection = await self.dialler.connect(Purpose.LINK)
            except (PeerRefused, Misconfigured) as error:
                self._report_refusal(str(error))
            except PeerUnreachable as unreachable:
                level = logging.DEBUG
                if loop.time() >= warn_at_s:
                    level, warn_at_s = logging.WARNING, math.inf
                logger.log(level, "member %x is unreachable: %s", self.dialler.member, unreachable)
            else:
                self._reported.clear()
                since_s = loop.time()
                await self._use(connection)
                warn_at_s = loop.time() + patience_s
                if loop.time() - since_s > self.dialler.limits.backoff_s_max:
                    self._backoff.reset()
            # A single server on the default port serves at once, so it must hear of us before that.
            if self.dialler.is_stopped and not _DEFAULT_URLS.isdisjoint(self.dialler.urls):
                self._backoff.reset()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._backoff.next_s()):
                    await self._nudged.wait()

    async def _use(self, connection: PeerConnection) -> None:
        """Register a connection for sending, and wait until it ends."""
        member = self.dialler.member
        ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def end() -> None:
            if self._links.get(member) is connection:
                del self._links[member]
            self._connection = None
            if not ended.done():
                ended.set_result(None)
            if not self._is_stopped:
                logger.info("the link to member %x ended: %s", member, connection.detail)
                self._notify(self._handler.unreachable, member)

        connection.on_end = end
        connection.on_drained = self._drained
        self._has_overflowed = False
        self._connection = connection
        self._links[member] = connection
        logger.info("linked to member %x at %s", member, connection.other)
        self._notify(self._handler.linked, member)
        await ended

    def _drained(self) -> None:
        self._has_overflowed = False

    def _report_refusal(self, reason: str) -> None:
        if reason not in self._reported:
            self._reported = [reason, *self._reported][: len(self.dialler.urls)]
            self._notify(self._handler.refused, self.dialler.member, reason)
