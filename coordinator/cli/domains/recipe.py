"""Locks and elections by etcd's recipe: leased keys under a name, ordered by creation.

They interoperate with etcdctl's, and are selected by ``--lock-style etcd``. Unlike the cluster's
own locks and elections they are not fenced: nothing stops a holder that has not noticed its loss.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from coordinator.cli import output
from coordinator.cli.child import Child, Hold, kill_delay
from coordinator.cli.domains import holding
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.keys import kv
from coordinator_sdk.protocol.kv import Compare, CompareResult, CompareTarget, Put

if TYPE_CHECKING:
    from argparse import Namespace
    from collections.abc import AsyncIterator

    from coordinator.cli.command import Context, Parser
    from coordinator_sdk import Client
    from coordinator_sdk.leases import Lease

ELECTION_TTL = 60.0
SHORTEST_TTL = 2.0
STYLES = ("coordinator", "etcd")
STYLE_VARIABLE = "COORDCTL_LOCK_STYLE"


def style_flag(parser: Parser) -> None:
    """Add the flag that selects etcd's recipe."""
    parser.add_argument(
        "--lock-style",
        choices=STYLES,
        help=f"exclude SDK clients (coordinator) or etcdctl (etcd); or set {STYLE_VARIABLE}",
    )


def is_chosen(flags: Namespace, *, may_be_etcdctl: bool = True) -> bool:
    """Return whether the caller has chosen etcd's recipe.

    Args:
        flags: The command line.
        may_be_etcdctl: Whether etcdctl accepts such a command line too.

    Raises:
        UsageError: Nothing was chosen, and ``ETCDCTL_API=3`` is set. That may come from a script
            that shares its lock with etcdctl, or from a profile, so either guess could be wrong.
    """
    style = flags.lock_style or os.environ.get(STYLE_VARIABLE, "")
    if style not in ("", *STYLES):
        raise UsageError(f"{STYLE_VARIABLE}: must be {' or '.join(STYLES)}, not {style!r}")
    if not style and may_be_etcdctl and os.environ.get("ETCDCTL_API") == "3":
        raise UsageError(
            "ETCDCTL_API=3 is set, and etcd's locks and elections are separate from Coordinator's; "
            "pass --lock-style=coordinator to share this one with SDK clients, or "
            f"--lock-style=etcd to share it with etcdctl, or set {STYLE_VARIABLE}"
        )
    return style == "etcd"


class Claim(NamedTuple):
    """A key in the queue of a lock or election.

    Attributes:
        key: The key: the name, and the lease in hexadecimal digits.
        lease: Its lease, which is renewed.
        revision: Its create revision, which is its place in the queue.
    """

    key: bytes
    lease: Lease
    revision: int


@contextlib.asynccontextmanager
async def acquired(
    context: Context, client: Client, name: str, value: bytes, ttl: float
) -> AsyncIterator[Claim]:
    """Create a key in the queue of a name, wait until it is first, and delete it at the end."""
    timeout = context.flags.timeout
    async with client.leases.grant(max(ttl, SHORTEST_TTL)) as lease:
        key = kv.encode(f"{name}/{lease.id:x}")
        is_new = Compare(CompareTarget.CREATE, CompareResult.EQUAL, key, 0)
        result = await client.kv.txn([is_new], [Put(key, value, lease.id)])
        claim = Claim(key, lease, result.revision)
        try:
            async with asyncio.timeout(timeout):
                await wait_until_first(client, name, claim)
        except TimeoutError:
            raise CommandError(f"{name!r} was not acquired within {timeout:g} s") from None
        yield claim


async def wait_until_first(client: Client, name: str, claim: Claim) -> None:
    """Wait until all keys created earlier are deleted."""
    prefix = kv.encode(f"{name}/")
    while True:
        before = await client.kv.range(
            prefix=prefix,
            sort_by="create",
            descending=True,
            limit=1,
            max_create_revision=claim.revision - 1,
        )
        if not before.kvs:
            return
        async with client.kv.watch(
            before.kvs[0].key, start_revision=before.revision + 1, puts=False
        ) as watch:
            async for _ in watch:
                break


async def lock(context: Context, client: Client, name: str, command: list[str]) -> None:
    """Acquire a lock, and hold it until a signal or while a command runs."""
    async with acquired(context, client, name, b"", context.flags.ttl) as claim:
        if not command:
            await _hold(context, claim, b"", "session expired")
            return
        environment = {
            "ETCD_LOCK_KEY": claim.key.decode("utf-8", "surrogateescape"),
            "ETCD_LOCK_REV": str(claim.revision),
        }
        hold = Hold(claim.lease.lost, claim.lease.ttl, partial(output.notify, "session expired"))
        async with Child.supervised(command, environment, kill_delay(context), hold=hold) as child:
            code = await child.wait_and_forward(context.signals)
        if claim.lease.lost.is_set():
            raise CommandError("session expired")
        if code:
            raise CommandError(f"exit status {code}")


async def elect(context: Context, client: Client, name: str, value: bytes) -> None:
    """Become the leader, and resign after a signal."""
    ttl = ELECTION_TTL if context.flags.ttl is None else context.flags.ttl
    async with acquired(context, client, name, value, ttl) as claim:
        await _hold(context, claim, value, "elect: session expired")


async def _hold(context: Context, claim: Claim, value: bytes, complaint: str) -> None:
    """Print the key and value, and wait for a signal while the lease lives."""
    announce = partial(output.write, output.pair_lines(claim.key, value, context.hex))
    await holding.wait_for_signal(context, claim.lease.lost, announce)
    if claim.lease.lost.is_set():
        raise CommandError(complaint)


async def listen(context: Context, client: Client, name: str) -> None:
    """Print every new leader and what it proclaims, the present one first."""
    prefix = kv.encode(f"{name}/")
    while True:
        result = await client.kv.range(prefix=prefix, sort_by="create", limit=1)
        if result.kvs:
            output.write(output.record_lines(result.kvs[0], context.hex))
            key = result.kvs[0].key
            watching = client.kv.watch(key, start_revision=result.revision + 1)
        else:
            watching = client.kv.watch(prefix=prefix, start_revision=result.revision + 1)
        async with watching as watch:
            async for event in watch:
                if not result.kvs or not event.is_put:
                    break
                output.write(output.record_lines(event.kv, context.hex))
