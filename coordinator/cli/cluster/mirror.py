"""The ``make-mirror`` command: copy keys to another cluster, and keep the copy up to date.

If changes are compacted before they are copied, all keys are synchronized again, including
deletions.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.command import ExplicitClient
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.keys import kv
from coordinator.cli.usage import conflict
from coordinator.cli.values import integer
from coordinator_sdk import Client, Event, Password
from coordinator_sdk.credentials import TLS
from coordinator_sdk.errors import ConnectFailed, OutcomeUnknown, RequestTooLarge, Unavailable
from coordinator_sdk.protocol.kv import Delete, Put

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.cli.command import CommandSet, Context

PAGE_KEYS = 100
"""Keys per page: this many records of the default maximum size fit into one response."""
REPORT_SECONDS = 30.0
RETRY_SECONDS = 1.0
QUEUE_EVENTS = 4096

Op = Put | Delete


def add(command_set: CommandSet) -> None:
    """Add the command."""
    summary = "continuously copy keys to another cluster"
    add_flag = command_set.command("make-mirror", mirror, "<destination>", summary).add_argument
    add_flag("--prefix", default="", help="copy only keys with this prefix")
    add_flag(
        "--dest-prefix", default="", help="replace the prefix with this one at the destination"
    )
    add_flag("--no-dest-prefix", action="store_true", help="strip the prefix at the destination")
    add_flag("--rev", type=integer, default=0, help="copy only the changes after this revision")
    add_flag("--max-txn-ops", type=integer, default=128, help="keys per transaction")
    for name in ("cacert", "cert", "key", "user", "password"):
        add_flag(f"--dest-{name}", default="", help=f"like --{name}, but for the destination")
    add_flag(
        "--dest-insecure-transport",
        nargs="?",
        const="true",
        choices=("true", "false"),
        default="true",
        help="connect to the destination without TLS",
    )


@dataclass
class Mirror:
    """Writes keys and changes to the destination cluster.

    Attributes:
        target: The client of the destination.
        prefix: The key prefix at the source.
        dest_prefix: The key prefix at the destination.
        max_txn_ops: Keys per transaction.
        copied: How many changes have been copied.
    """

    target: Client
    prefix: bytes
    dest_prefix: bytes
    max_txn_ops: int
    copied: int = 0

    def key(self, key: bytes) -> bytes:
        """Return the destination's name of a key."""
        return self.dest_prefix + key[len(self.prefix) :]

    def of_event(self, event: Event) -> Op:
        """Return the operation that repeats an event at the destination."""
        key = self.key(event.key)
        return Put(key, event.value) if event.is_put else Delete(key)

    async def write(self, ops: Sequence[Op]) -> None:
        """Write to the destination, and retry until it is done; each write may be repeated.

        A batch that is too large for one request is split.

        Raises:
            CommandError: A single record is larger than the destination takes.
        """
        parts = deque(
            ops[at : at + self.max_txn_ops] for at in range(0, len(ops), self.max_txn_ops)
        )
        while parts:
            part = parts.popleft()
            try:
                await self.target.kv.txn((), part)
            except (ConnectFailed, OutcomeUnknown, Unavailable) as error:
                output.notify(f"cannot write to the destination, retrying: {error}")
                await asyncio.sleep(RETRY_SECONDS)
                parts.appendleft(part)
            except RequestTooLarge as error:
                if len(part) == 1:
                    raise CommandError(
                        f"{part[0].key!r} is too large for the destination ({error}); start its "
                        "members with a larger --max-request-bytes"
                    ) from None
                half = len(part) // 2
                parts.extendleft((part[half:], part[:half]))
            else:
                self.copied += len(part)


async def mirror(context: Context) -> None:
    """Copy all keys and then every change, until a signal."""
    flags = context.flags
    [destination] = context.arguments(1, 1)
    if flags.dest_prefix and flags.no_dest_prefix:
        raise conflict("--dest-prefix", "--no-dest-prefix")
    if flags.max_txn_ops < 1:
        raise UsageError("--max-txn-ops: must be positive")
    prefix = kv.encode(flags.prefix)
    dest_prefix = b"" if flags.no_dest_prefix else kv.encode(flags.dest_prefix) or prefix
    tls = TLS(flags.dest_cacert or None, flags.dest_cert or None, flags.dest_key or None)
    is_tls = tls != TLS() or flags.dest_insecure_transport == "false"
    target = ExplicitClient(
        destination,
        tls=tls if is_tls else None,
        auth=Password(flags.dest_user, flags.dest_password) if flags.dest_user else None,
        connect_timeout=context.dial_timeout,
        timeout=context.command_timeout,
    )
    async with context.client() as source, target:
        copy = Mirror(target, prefix, dest_prefix, flags.max_txn_ops)
        reporting = asyncio.create_task(_report_progress(copy))
        try:
            revision = flags.rev or await _copy(source, copy)
            await _follow(source, copy, revision)
        finally:
            reporting.cancel()


async def _report_progress(mirror: Mirror) -> None:
    due = time.monotonic()
    while True:
        due += REPORT_SECONDS
        await asyncio.sleep(max(due - time.monotonic(), 0))
        output.say(str(mirror.copied))


async def _copy(source: Client, mirror: Mirror) -> int:
    """Copy all present keys; returns the revision at which they were read."""
    key, end = kv.bounds([mirror.prefix.decode("utf-8", "surrogateescape")], True, False)
    revision = 0
    while True:
        page = await source.kv.range(key, range_end=end, limit=PAGE_KEYS, revision=revision)
        revision = revision or page.revision
        await mirror.write([Put(mirror.key(record.key), record.value) for record in page.kvs])
        if not page.more:
            return revision
        key = page.kvs[-1].key + b"\0"


async def _follow(source: Client, mirror: Mirror, revision: int) -> None:
    """Copy every change after a revision; changes of one revision are written together."""
    events: asyncio.Queue[Event] = asyncio.Queue(QUEUE_EVENTS)

    async def receive() -> None:
        watch = source.kv.watch(prefix=mirror.prefix, start_revision=revision + 1, resync=True)
        async with watch:
            async for event in watch:
                await events.put(event)

    receiving = asyncio.create_task(receive())
    receiving.add_done_callback(lambda _: waiting.cancel())
    waiting = asyncio.ensure_future(events.get())
    try:
        while True:
            try:
                group = [await waiting]
            except asyncio.CancelledError:
                if receiving.done():
                    receiving.result()  # Raises the error that ended the watch.
                raise
            await asyncio.sleep(0)  # Let the other events of this revision reach the queue.
            while not events.empty():
                event = events.get_nowait()
                if event.revision != group[-1].revision:
                    await mirror.write([mirror.of_event(change) for change in group])
                    group = []
                group.append(event)
            waiting = asyncio.ensure_future(events.get())
            await mirror.write([mirror.of_event(change) for change in group])
    finally:
        receiving.cancel()
        waiting.cancel()
        await asyncio.gather(receiving, return_exceptions=True)
