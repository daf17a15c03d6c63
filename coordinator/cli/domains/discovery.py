"""The ``discovery`` commands: create and show tokens by which new members find each other."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.values import integer
from coordinator_sdk.client import endpoints_of
from coordinator_sdk.discovery import split_url

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk.protocol.discovery import DiscoveryInfo


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("discovery", "manage discovery tokens for bootstrapping a cluster")
    new = group.command("new", make, "", "create a token and print its URL")
    new.set_defaults(takes_args=True)  # `make` refuses them, with advice.
    new.add_argument("--size", type=integer, default=3, help="number of initial members")
    group.command("status", status, "<url or token>", "show which members have registered")


async def make(context: Context) -> None:
    """Create a discovery token."""
    context.arguments(0, 0, "set the number of members with --size")
    async with context.client() as client:
        url = await client.discovery.new(context.flags.size)
    output.answer(context, {"url": url, "size": context.flags.size}, url)


async def status(context: Context) -> None:
    """Show which members have registered under a token."""
    [url] = context.arguments(1, 1)
    if endpoint := split_url(url)[0]:
        context.endpoints = [each.url for each in endpoints_of((endpoint,))]
    async with context.client() as client:
        token = await client.discovery.get(url)
    rows = [
        (
            member.name,
            f"{member.member:016x}",
            ",".join(member.peer_urls),
            output.since(member.registered_ms),
        )
        for member in token.members
    ]
    table = output.columns(("MEMBER", "ID", "PEER URLS", "CAME"), rows) if rows else []
    output.answer(context, token, _summary(token), *table)


def _summary(info: DiscoveryInfo) -> str:
    left = output.span(max(0.0, info.expires_ms / 1000 - time.time()))
    awaited = info.size - len(info.members)
    state = "complete" if info.complete else f"{awaited} awaited"
    return f"{len(info.members)} of {info.size} have registered, {state}; expires in {left}"
