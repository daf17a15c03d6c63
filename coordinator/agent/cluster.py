"""The agent's connection to the cluster, which keeps the catalog up to date."""

from __future__ import annotations

import asyncio
import logging
import time
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator.agent.errors import Refusal, is_outage, refusal_of
from coordinator_sdk import Client, _internal
from coordinator_sdk.errors import AnswerTimeout, ClientClosed, ClusterMismatch, CoordinatorError
from coordinator_sdk.protocol.services import ServiceDiscover

if TYPE_CHECKING:
    from coordinator.agent.catalog import Catalog
    from coordinator.agent.settings import Settings
    from coordinator_sdk.protocol.requests import BaseRequest

T = TypeVar("T")

CALL_SECONDS: Final = 5.0
"""How long a call may take, retries included."""
CONFIRM_SECONDS: Final = 2.0
"""How often the cluster is asked whether it still answers, and how long it may take."""
RETRY_SECONDS: Final = 0.5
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
        self._is_following = self._has_warned = False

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
            raise refusal_of(self.problem or AnswerTimeout("it is too slow")) from None

    async def _catch_up(self) -> None:
        client = self.client
        await self._read_revision()  # The member has every earlier change once it has answered.
        async with client.services.watch(statuses=["*"]) as watch:
            instances = await anext(watch, None)
        if instances is None or client is not self.client or not self._is_following:
            raise Refusal("the agent is connecting to the cluster", 503)
        if watch.revision > self._catalog.revision:
            self._catalog.update(self._catalog.cluster, watch.revision, instances)

    async def run(self) -> None:
        """Update the catalog until cancelled."""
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
                keeps_client = error.retryable and not self._is_following
            self._is_following = False
            await asyncio.sleep(RETRY_SECONDS)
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
        async with self.client.services.watch(statuses=["*"]) as watch:
            async for instances in watch:
                current = _internal.connection_of(self.client).conversation.cluster
                if watch.revision < seen or cluster not in (0, current):
                    raise ClusterMismatch("the cluster was emptied or restored")
                # A consistent query may have brought the catalog ahead of this watch.
                if not seen or watch.revision > self._catalog.revision:
                    self._is_following = True
                    self._report(None)
                    self._catalog.update(current, watch.revision, instances)
                seen, cluster = watch.revision, current
        raise ClientClosed("the watch of the services has ended")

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
            if self._is_following:
                if revision < known:
                    raise ClusterMismatch("the cluster was emptied or restored")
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
