"""The ``lease`` commands: grant, revoke, timetolive, list and keep-alive, as in etcdctl.

Lease IDs are printed and accepted in hexadecimal.
"""

from __future__ import annotations

import asyncio
import re
from functools import partial
from typing import TYPE_CHECKING, Any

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
        value = {"ID": lease.id, "TTL": ttl, "Error": ""}
        _show(context, client, value, fields.lines(ID=lease.id, TTL=ttl), line)


def _show(
    context: Context, client: Client, value: dict[str, Any], field_lines: list[str], *lines: str
) -> None:
    """Print ``value`` in JSON or ``field_lines``, each after the header, or else ``lines``."""
    head = output.header(client)
    if context.write_out == "fields":
        output.say(*fields.head_lines(head), *field_lines)
    else:
        output.answer(context, head | value, *lines)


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
        line = f"lease {lease:016x} granted with TTL({granted}s), remaining({left}s)"
        if gone:
            line = f"lease {lease:016x} already expired"
        elif context.flags.keys:
            line += f", attached keys([{' '.join(map(output.decoded, info.keys))}])"
        keys = [output.text64(key) for key in info.keys]
        value = {"id": lease, "ttl": left, "granted-ttl": granted, "keys": keys or None}
        field_lines = fields.lines(ID=lease, TTL=left, GrantedTTL=granted)
        field_lines += [fields.line("Key", key) for key in info.keys]
        _show(context, client, value, field_lines, line)


async def list_all(context: Context) -> None:
    """List the leases."""
    async with context.client() as client:
        ids = [info.lease for info in await client.leases.list()]
        value = {"leases": [{"id": id} for id in ids]}
        lines = [f"found {len(ids)} leases", *(f"{id:016x}" for id in ids)]
        _show(context, client, value, [fields.line("ID", id) for id in ids], *lines)


async def keep_alive(context: Context) -> None:
    """Renew a lease, once or until it ends."""
    lease = context.id_argument()
    async with context.client() as client:
        try:
            while True:
                ttl = await client.leases.keepalive(lease)
                value = {"ID": lease, "TTL": round(ttl)}
                line = f"lease {lease:016x} keepalived with TTL({round(ttl)})"
                _show(context, client, value, fields.lines(**value), line)
                if context.flags.once:
                    return
                await asyncio.sleep(ttl / 3)
        except LeaseNotFound:
            if context.flags.once:
                raise CommandError(LEASE_NOT_FOUND, BAD_CONNECTION) from None
        if context.write_out == "simple":
            output.say(f"lease {lease:016x} expired or revoked.")
