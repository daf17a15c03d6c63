"""The agent's connection to the cluster, which keeps the catalog up to date."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator.compat.consul_agent.errors import Refusal, is_outage, refusal_of, retry_pause
from coordinator_sdk import Client, _internal
from coordinator_sdk.errors import (
    AnswerTimeout,
    ClientClosed,
    ClusterMismatch,
    CoordinatorError,
    InvalidRequest,
)
from coordinator_sdk.protocol.kv import Progress
from coordinator_sdk.protocol.services import ServiceChange, ServiceDiscover

if TYPE_CHECKING:
    from coordinator.compat.consul_agent.catalog import Catalog
    from coordinator.compat.consul_agent.settings import Settings
    from coordinator_sdk._internal import NamespaceStream
    from coordinator_sdk.protocol.requests import BaseRequest

T = TypeVar("T")

CALL_SECONDS: Final = 5.0
"""How long a call may take, retries included."""
CONFIRM_SECONDS: Final = 2.0
"""How often the cluster is asked whether it still answers, and how long it may take."""
RETRY_SECONDS: Final = 0.5
PROGRESS_SECONDS: Final = 0.05
"""How often a watch that lags is asked for its position."""
logger = logging.getLogger("coordinator.agent")


class Cluster:
    """Follows whichever cluster answers at the endpoints.

    A client belongs to one cluster for life, so it is replaced when the cluster is.

    Attributes:
        client: The current client.
        confirmed_at: When the cluster last answered, on the wall clock.
        problem: Why the catalog is not being updated; None while it is.
    """

    def __init__(self, settings: Settings, catalog: Catalog) -> None:
        self._settings = settings
        self._catalog = catalog
        self.client = self._new_client()
        self.confirmed_at = 0.0
        self.problem: CoordinatorError | None = ClientClosed("the agent has not connected yet")
        self._has_warned = False
        self._refusals = 0
        self._stream: NamespaceStream | None = None
        """The stream that feeds the catalog, once it has delivered its first list."""

    @property
    def is_live(self) -> bool:
        """Whether the cluster answers, as far as is known."""
        return self.problem is None and self.client.connected and self.client.leaderless is None

    @property
    def age(self) -> float:
        """Seconds since the cluster last answered; 0 while it does."""
        return 0.0 if self.is_live else max(0.001, time.time() - self.confirmed_at)

    async def call(self, request: BaseRequest[T], seconds: float = CALL_SECONDS) -> T:
        """Send a request of the protocol, and return its result."""
        return await _internal.connection_of(self.client).call(request, seconds)

    async def require_catalog(self, *, consistent: bool) -> None:
        """Make sure that the catalog can answer; if ``consistent``, with every earlier change.

        Raises:
            Refusal: It can't.
        """
        try:
            async with asyncio.timeout(CALL_SECONDS if consistent else CONFIRM_SECONDS):
                await self._catalog.reached(1)
                if consistent:
                    await self._catch_up()
        except TimeoutError:
            raise refusal_of(self.problem or AnswerTimeout("the request timed out")) from None

    async def _catch_up(self) -> None:
        """Wait until the watch, and then the catalog, have reached the cluster's revision."""
        known, revision = self._catalog.revision, await self._read_revision()
        stream = self._stream
        if stream is None or revision < known:
            raise Refusal("the agent is connecting to the cluster", 503)
        while stream.revision < revision:
            with contextlib.suppress(InvalidRequest):  # The watch is being reopened.
                await self.call(Progress(stream.id))
            if stream.revision < revision:
                await asyncio.sleep(PROGRESS_SECONDS)
        await self._catalog.reached(stream.changed_revision)

    async def run(self) -> None:
        """Update the catalog until cancelled."""
        task = asyncio.current_task()
        assert task is not None
        cancels = _internal.count_cancellations(task)
        while True:
            try:
                await self.client.connect()
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._follow())
                    tasks.create_task(self._confirm())
            except* CoordinatorError as errors:
                error = errors.exceptions[0]
                assert isinstance(error, CoordinatorError)
                self._report(error)
                # A new client would abandon connection attempts that may still succeed.
                keeps_client = error.retryable and self._stream is None
                self._refusals = 0 if is_outage(error) else self._refusals + 1
            self._stream = None
            if task.cancelling() > cancels:  # Before Python 3.13, the group's error replaces it.
                raise asyncio.CancelledError
            await asyncio.sleep(retry_pause(RETRY_SECONDS, self._refusals))
            if not keeps_client:
                former, self.client = self.client, self._new_client()
                await _internal.disconnect(former)

    async def close(self) -> None:
        """Disconnect without ending the session, which would deregister the host's services."""
        await _internal.disconnect(self.client)

    def _new_client(self) -> Client:
        return Client(
            *self._settings.endpoints,
            namespace=self._settings.namespace,
            connect_timeout=0,
            timeout=CALL_SECONDS,
            spread=self._settings.spread,
        )

    async def _follow(self) -> None:
        seen, cluster = 0, 0
        watch, stream = _internal.watch_namespace(self.client)
        async with watch:
            async for item in watch:
                current = _internal.connection_of(self.client).protocol_state.cluster
                if item.revision < seen or cluster not in (0, current):
                    raise ClusterMismatch("the cluster was emptied or restored")
                self._stream = stream
                self._report(None)
                if isinstance(item, ServiceChange):
                    self._catalog.update(item)
                else:
                    self._catalog.replace(current, item.revision, item.instances)
                seen, cluster = item.revision, current
        raise ClientClosed("the agent's service watch has ended")

    async def _confirm(self) -> None:
        while True:
            await asyncio.sleep(CONFIRM_SECONDS)
            known = self._catalog.revision
            try:
                revision = await self._read_revision()
            except CoordinatorError as error:
                if isinstance(error, ClusterMismatch) or not is_outage(error):
                    raise
                self._report(error)
                continue
            if self._stream is not None:
                if revision < known:
                    raise ClusterMismatch("the cluster was emptied or restored")
                self._refusals = 0
                self._report(None)

    async def _read_revision(self) -> int:
        """Make the cheapest linearizable read that the agent's role allows."""
        request = ServiceDiscover(self._settings.namespace, "agent", limit=1)
        return (await self.call(request, CONFIRM_SECONDS)).revision

    def _report(self, problem: CoordinatorError | None) -> None:
        if problem is None:
            self.confirmed_at = time.time()
            if self._has_warned:
                logger.info("the cluster is reachable again")
        elif not self._has_warned:
            logger.warning("the catalog is not being updated: %s", problem)
        self.problem, self._has_warned = problem, problem is not None
