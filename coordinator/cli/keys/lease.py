"""The ``lease`` commands: grant, revoke, timetolive, list and keep-alive, as in etcdctl.

Lease IDs are printed and accepted in hexadecimal.
"""

from __future__ import annotations

import asyncio
import re
from functools import partial
from typing import TYPE_CHECKING

from coordinator.cli import fields, output
from coordinator.cli.errors import BAD_CONNECTION, CommandError, UsageError
from coordinator.wire.etcd_texts import LEASE_NOT_FOUND
from coordinator_sdk import Client, CoordinatorError, LeaseNotFound

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context

SHORTEST_SECONDS = 2
"""Shorter TTLs are raised to this, as in etcd."""


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("lease", "manage leases; a lease's keys are deleted when it expires")
    command = partial(group.command, formats=fields.FORMATS)
    command("grant", grant, "<ttl>", "create a lease with a TTL of <ttl> seconds")
    command("revoke", revoke, "<id>", "revoke a lease and delete its keys")
    show = command("timetolive", timetolive, "<id>", "show the time until a lease expires")
    show.add_argument(
        "--keys", action="store_true", help="also list the keys attached to the lease"
    )
    command("list", list_all, "", "list the leases")
    keep = command("keep-alive", keep_alive, "<id>", "keep renewing a lease")
    keep.add_argument("--once", action="store_true", help="renew the lease once and exit")


async def grant(context: Context) -> None:
    """Create a lease."""
    [text] = context.arguments(1, 1)
    if not re.fullmatch(r"[+-]?\d+", text):
        raise UsageError(f"<ttl>: {text!r} is not a whole number of seconds")
    async with context.client() as client:
        try:
            lease = await client.leases.grant(max(int(text), SHORTEST_SECONDS), keepalive=False)
        except CoordinatorError as error:
            raise CommandError(f"failed to grant lease ({error})") from error
        ttl = round(lease.ttl)
        line = f"lease {lease.id:016x} granted with TTL({ttl}s)"
        _print_ttl(context, client, lease.id, ttl, line, Error="")


def _print_ttl(
    context: Context, client: Client, lease: int, ttl: int, line: str, **json_fields: str
) -> None:
    """Print the id and the TTL of a lease; ``line`` is the simple format."""
    head = output.header(client)
    if context.write_out == "fields":
        output.say(*fields.head_lines(head), *fields.lines(ID=lease, TTL=ttl))
    else:
        output.answer(context, {**head, "ID": lease, "TTL": ttl, **json_fields}, line)


async def revoke(context: Context) -> None:
    """Revoke a lease."""
    lease = context.id_argument()
    async with context.client() as client:
        try:
            result = await client.leases.revoke(lease)
        except CoordinatorError as error:
            raise CommandError(f"failed to revoke lease ({error})") from error
        if context.write_out == "simple":
            output.say(f"lease {lease:016x} revoked")
            return
        head = output.header(client, result.revision)
        output.answer(context, {"header": head}, *fields.head_lines(head))


async def timetolive(context: Context) -> None:
    """Show the remaining time to live of a lease."""
    lease = context.id_argument()
    async with context.client() as client:
        info = await client.leases.ttl(lease, keys=context.flags.keys)
        gone = info.remaining_ms < 0
        granted, left = round(info.ttl_ms / 1000), -1 if gone else info.remaining_ms // 1000
        if context.is_json:
            keys = [output.text64(key) for key in info.keys]
            answer = {"id": lease, "ttl": left, "granted-ttl": granted, "keys": keys or None}
            output.say_json({**output.header(client), **answer})
        elif context.write_out == "fields":
            head = output.header(client)
            ttl_lines = fields.lines(ID=lease, TTL=left, GrantedTTL=granted)
            keys = [fields.line("Key", key) for key in info.keys]
            output.say(*fields.head_lines(head), *ttl_lines, *keys)
        elif gone:
            output.say(f"lease {lease:016x} already expired")
        else:
            line = f"lease {lease:016x} granted with TTL({granted}s), remaining({left}s)"
            if context.flags.keys:
                line += f", attached keys([{' '.join(map(output.decoded, info.keys))}])"
            output.say(line)


async def list_all(context: Context) -> None:
    """List the leases."""
    async with context.client() as client:
        leases = await client.leases.list()
        if context.is_json:
            ids = [{"id": info.lease} for info in leases]
            output.say_json({**output.header(client), "leases": ids})
        elif context.write_out == "fields":
            head = output.header(client)
            ids_only = [fields.line("ID", info.lease) for info in leases]
            output.say(*fields.head_lines(head), *ids_only)
        else:
            output.say(f"found {len(leases)} leases", *(f"{info.lease:016x}" for info in leases))


async def keep_alive(context: Context) -> None:
    """Renew a lease, once or until it ends."""
    lease = context.id_argument()
    async with context.client() as client:
        try:
            while True:
                ttl = await _renew(context, client, lease)
                if context.flags.once:
                    return
                await asyncio.sleep(ttl / 3)
        except LeaseNotFound:
            if context.flags.once:
                raise CommandError(LEASE_NOT_FOUND, BAD_CONNECTION) from None
        if context.write_out == "simple":
            output.say(f"lease {lease:016x} expired or revoked.")


async def _renew(context: Context, client: Client, lease: int) -> float:
    ttl = await client.leases.keepalive(lease)
    line = f"lease {lease:016x} keepalived with TTL({round(ttl)})"
    _print_ttl(context, client, lease, round(ttl), line)
    return ttl
