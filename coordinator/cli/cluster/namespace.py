"""The ``namespace`` commands: add one for a team, list them with their usage, remove one."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from coordinator.cli import output, prompt, tables
from coordinator.cli.cluster import quota
from coordinator.cli.domains.unknown_names import hinted
from coordinator.cli.errors import CommandError, UsageError
from coordinator.wire.quota_limits import allowance_of
from coordinator_sdk import NotFound

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk.namespaces import NamespaceInfo


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group(
        "namespace", "manage team namespaces and their roles, key prefixes and quotas"
    )
    adding = group.command("add", add_team, "<name>", "create a team's roles, key prefix and quota")
    adding.epilog = (
        "If the namespace exists, this applies the given flags and recreates missing roles."
    )
    adding.add_argument("--prefix", default="", help="the team's key prefix [<name>/]")
    quota.limit_flags(adding)
    summary = "list the namespaces with their usage and quotas"
    group.command("ls", ls, "[prefix]", summary, formats=tables.FORMATS)
    group.command("show", show, "[name]", "show a namespace's usage, quota and roles")
    removing = group.command("rm", remove, "<name>", "remove a namespace and all its contents")
    removing.epilog = (
        "This also deletes its keys, configuration documents, quota and roles. The cluster "
        "completes the removal even if this command is interrupted."
    )
    removing.add_argument("--force", action="store_true", help="do not ask for confirmation")


async def add_team(context: Context) -> None:
    """Set a namespace up for a team."""
    [name] = context.arguments(1, 1)
    flags = context.flags
    async with context.client() as client:
        result = await client.namespaces.add(
            name, prefix=flags.prefix, max_bytes=flags.max_bytes, max_objects=flags.max_objects
        )
        info = await client.namespaces.get(name)
    state = "is set up" if result.changed else "is unchanged"
    value = output.plain(info) | {"changed": result.changed}
    output.answer(context, value, *map(output.clean, (f"namespace {name} {state}", *_lines(info))))


def _lines(info: NamespaceInfo) -> Iterator[str]:
    if info.prefix:
        yield f"  keys:    {info.prefix}"
    if info.roles:
        yield f"  roles:   {', '.join(info.roles)}"
    yield f"  bytes:   {quota.bytes_used(info.usage)}"
    yield f"  objects: {quota.objects_used(info.usage)}"
    if info.usage.overhead_bytes and (allowance := allowance_of(info.usage.max_bytes)):
        yield f"  overhead: {quota.size(info.usage.overhead_bytes)} of {quota.size(allowance)}"


def _state(info: NamespaceInfo) -> str:
    return "removing" if info.is_removing else quota.state(info.usage)


async def ls(context: Context) -> None:
    """List the namespaces."""
    words = context.arguments(0, 1)
    async with context.client() as client:
        infos = await client.namespaces.list(*words)
    rows = [(info.name, *quota.cells(info.usage), _state(info)) for info in infos]
    tables.show(context, ("NAMESPACE", *quota.TITLES, "STATE"), rows, infos)


async def show(context: Context) -> None:
    """Show a namespace; by default that of ``--namespace``."""
    words = context.arguments(0, 1)
    async with context.client() as client:
        name = words[0] if words else client.namespace
        async with hinted(context, client, "namespaces", name):
            info = await client.namespaces.get(name)
    lines = [*map(output.clean, (f"namespace {info.name}: {_state(info)}", *_lines(info)))]
    if info.usage.kinds:
        rows = [
            (kind.kind, quota.size(kind.bytes), kind.objects, quota.size(kind.overhead_bytes))
            for kind in info.usage.kinds
        ]
        lines += ["", *output.columns(("KIND", "BYTES", "OBJECTS", "OVERHEAD"), rows)]
    output.answer(context, info, *lines)


async def remove(context: Context) -> None:
    """Remove a namespace, and wait until it is gone."""
    [name] = context.arguments(1, 1)
    if not context.flags.force and not await _is_confirmed(context, name):
        raise CommandError(f"namespace {output.clean(name)} was not removed")
    async with context.client() as client:
        changed = await client.namespaces.remove(name)
    words = "removed" if changed else "does not exist"
    value = {"name": name, "changed": changed}
    output.answer(context, value, f"namespace {output.clean(name)} {words}")


async def _is_confirmed(context: Context, name: str) -> bool:
    """Say what would be deleted, and have the name typed again."""
    if not sys.stdin.isatty():
        raise UsageError("namespace rm deletes everything in the namespace; confirm with --force")
    async with context.client() as client:
        try:
            info = await client.namespaces.get(name)
        except NotFound:
            lines = []
        else:
            lines = [*_lines(info)]
    for line in (f"This deletes namespace {name} with all its contents.", *lines):
        output.notify(output.clean(line))
    return await prompt.answer_to("Type its name to confirm: ") == name
