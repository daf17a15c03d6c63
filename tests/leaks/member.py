"""A member in this process under the production profile, with a clock that can be advanced."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from coordinator.domains.topics.consumers import acknowledgements
from coordinator.domains.topics.consumers.totals import ConsumerTally
from coordinator.domains.topics.subscriptions import feeds
from coordinator.storage import schema, tables
from coordinator.testing import EmbeddedMember
from coordinator_sdk.protocol import shapes
from tests.support import production

DAY_MS: Final = 86_400_000
RETENTION_DAYS: Final = 3
"""More than any chain of timers lasts: a discovery token lives a day, and is remembered another."""
TICK_MS: Final = 1000
LOCAL: Final = "https://127.0.0.1:0"


class ProductionMember:
    """A running member with TLS, authentication and scraped metrics.

    Attributes:
        url: Its client URL.
        node: The member.
        app: Its application.
    """

    def __init__(self, embedded: EmbeddedMember, port: int) -> None:
        self.url = f"https://127.0.0.1:{port}"
        self.node = embedded.node
        self.app: Any = embedded._server.config.app

    async def scrape(self) -> None:
        """Scrape the metrics; the first call also enables authentication."""
        await asyncio.to_thread(production.prepare, self.url)

    async def pass_retention(self, sessions: Collection[int]) -> None:
        """Advance the clock until nothing is retained any more, and keep some sessions alive."""
        for _ in range(RETENTION_DAYS):
            await self.node.pass_time(DAY_MS, sessions)
            await self.finish_due_work(sessions)

    async def finish_due_work(self, sessions: Collection[int]) -> None:
        """Tick until no timer is due and compacted history is gone; both are done in slices."""
        node = self.node
        while True:
            await node.pass_time(TICK_MS, sessions)
            due_ms = node.next_due_ms(sessions)
            if (due_ms is None or due_ms > 10 * TICK_MS) and not node.keyspace.is_sweepable:
                return

    def caches(self) -> Iterator[object]:
        """Yield the caches that may grow, each up to the bound that its comment names."""
        node, state = self.node, self.app.state
        yield node.keyspace.log._held  # TAIL_BYTES_MAX
        yield node.machine.hash_chain  # CHAINS_KEPT
        yield node.keyspace.times  # TIME_SAMPLES_MAX
        yield node.machine.audit_log._first_revisions  # Trimmed once 1,024 have been compacted.
        yield node.cluster.comparison._table  # ENTRIES_MAX
        yield state.monitor.events  # EVENTS_MAX
        yield state.monitor.metrics._samples  # SAMPLES_MAX
        yield state.dispatcher.times.slow  # KEPT_MAX
        yield state.serving.authenticator.credentials._proofs  # CACHED_MAX
        yield from (feed.fanout._routes for feed in feeds(node).values())  # ROUTES_MAX
        yield acknowledgements._OF_MEMBER.get(node)  # REMEMBERED_MAX
        yield node.machine.usage._record_owners._by_head  # HEADS_MAX
        tallies = state.totals.tallies
        yield from (each.changed for each in tallies if type(each) is ConsumerTally)  # CHANGED_MAX
        yield shapes._STRUCTS  # One for each struct type.
        # A table's statements are built and compiled on first use, and its columns memoize.
        yield node._persistence._store._engine.sync_engine._compiled_cache  # query_cache_size
        yield tables._select_by_keys  # One for each table.
        yield from schema.metadata.tables.values()
        # No cache, but a promise: the id of a removed member is never accepted again.
        yield node.machine.removed


def table_of(member: ProductionMember) -> dict[str, Any]:
    """Return the request types that a member serves, by tag."""
    return {kind.__struct_config__.tag: kind for kind in member.app.state.dispatcher.operations}


@asynccontextmanager
async def production_member(folder: Path) -> AsyncIterator[ProductionMember]:
    """Run a member in the current event loop."""
    settings = {"data_dir": folder, "listen_client_urls": LOCAL, "listen_peer_urls": LOCAL}
    settings |= production.settings()
    embedded = EmbeddedMember([f"--{k.replace('_', '-')}={v}" for k, v in settings.items()])
    member = ProductionMember(embedded, await embedded.start(stands=True))
    try:
        await member.scrape()
        yield member
    finally:
        await embedded.stop()
