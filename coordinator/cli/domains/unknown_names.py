"""Hints for a name that a ``show`` command does not find.

Like other hints, they are printed only on a terminal. A script may well ask about a free lock, or
about a service whose instances have left.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from typing import TYPE_CHECKING

from coordinator.cli import errors, output
from coordinator_sdk.errors import CoordinatorError, NotFound

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping

    from coordinator.cli.command import Context
    from coordinator_sdk import Client

LOOKUP_SECONDS = 1.0
"""How long a hint may delay the command."""


@contextlib.asynccontextmanager
async def hinted(context: Context, client: Client, domain: str, name: str) -> AsyncIterator[None]:
    """Follow the block's output, or its `NotFound` error, by a hint if the name is not in use.

    Args:
        context: The invocation.
        client: A connected client.
        domain: The attribute of `Client` for the domain.
        name: The name that was asked for.
    """
    try:
        yield
    except NotFound as error:
        hint = await _hint(context, client, domain, name)
        raise errors.CommandError(errors.message_of(error), hint=hint) from error
    if hint := await _hint(context, client, domain, name):
        output.notify(hint)


async def _hint(context: Context, client: Client, domain: str, name: str) -> str:
    """Return the hint; empty if the name is in use, no person reads it, or the lookup fails."""
    if context.is_json or not sys.stderr.isatty():
        return ""
    from difflib import get_close_matches

    # Namespaces have no history, and so no read options.
    reading: Mapping[str, object] = {} if domain == "namespaces" else context.reading

    async def names(prefix: str) -> list[str]:
        infos = await getattr(client, domain).list(prefix, **reading)
        return [info.service if domain == "services" else info.name for info in infos]

    try:
        async with asyncio.timeout(LOOKUP_SECONDS):
            if name in await names(name):
                return ""
            similar = get_close_matches(name, await names(""))
    except (CoordinatorError, TimeoutError):
        return ""
    noun = "latch" if domain == "latches" else domain.removesuffix("s")
    listing = f"`coordctl {noun} ls` lists"
    if similar:
        return f"{name!r} is not in use, but {listing} {', '.join(map(repr, similar))}"
    return f"{name!r} is not in use; {listing} the names that are"
