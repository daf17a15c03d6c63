"""Times the delivery of a message or a change to the readers of subscriptions and watches."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from coordinator_sdk.protocol.kv import Put, Watch
from coordinator_sdk.protocol.topics import EARLIEST, TopicPublish, TopicSubscribe
from tests.bench.interfaces.interface import Cost, Interface
from tests.bench.interfaces.large import CONTENT, CONTENT_BYTES
from tests.bench.interfaces.table import LARGE, SMALL, Table
from tests.leaks.batches import new_name
from tests.leaks.connection import RawConnection
from tests.leaks.cycles import NAMESPACE

CREDIT: Final = 1000


async def time_deliveries(
    shared: RawConnection, interface: Interface, table: Table, readers: int, rounds: int
) -> None:
    """Add the cost of a write and its delivery, for each reader of a new interface."""

    async def deliver(is_watch: bool, name: str, size: int) -> Any:
        marker = f"<{new_name()}>"
        content = marker.encode().ljust(size, b"x")
        write = Put(name.encode(), content) if is_watch else TopicPublish(NAMESPACE, name, content)
        await shared.call(write)
        await interface.receive(marker)

    count = min(readers, interface.readers_max)
    sizes = {SMALL: len(CONTENT)} | ({LARGE: CONTENT_BYTES} if readers == 1 else {})
    async with interface.stack:
        await interface.connect(count)
        for title, is_watch in (("subscription", False), ("watch", True)):
            name = new_name()
            watch = Watch(name.encode(), start_revision=shared.revision, credit=CREDIT)
            subscribe = TopicSubscribe(NAMESPACE, name, EARLIEST, credit=CREDIT)
            await interface.open(interface.encode(watch if is_watch else subscribe))
            await deliver(is_watch, name, 0)  # Every reader has caught up after this.
            for size, size_bytes in sizes.items():
                for _ in range(rounds):
                    _, cost = await interface.timed(partial(deliver, is_watch, name, size_bytes))
                    each = Cost(cost.member / count, cost.client / count)
                    table.add(f"{title}, for each of {readers:,}", size, interface.name, each)
            await interface.close_streams()
