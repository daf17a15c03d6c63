"""The ``quota`` commands: set, list and remove the quotas of namespaces and key prefixes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.cli import output, tables
from coordinator.cli.errors import UsageError
from coordinator.cli.usage import missing
from coordinator.cli.values import integer, size_bytes
from coordinator.wire.quota_limits import limits_of

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context, Parser
    from coordinator_sdk.protocol.quotas import Usage

TITLES: Final = ("BYTES", "OBJECTS", "BY KIND")
"""The titles of the columns that `cells` fills."""
_NEARLY_FULL: Final = 0.8
"""The share of a limit above which the alert fires, too."""
_TARGET: Final = "<namespace> | --prefix <key prefix>"


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("quota", "manage namespace and key prefix quotas")
    group.command("ls", ls, "", "list the quotas with their usage", formats=tables.FORMATS)
    setting = group.command("set", change, _TARGET, "set the limits of a namespace or key prefix")
    setting.epilog = (
        "Omitted limits are unchanged. If you give both a namespace and --prefix, the limits "
        "apply to the prefix, and its keys also count toward the namespace's quota."
    )
    limit_flags(setting)
    removing = group.command("rm", remove, _TARGET, "remove a quota, without deleting data")
    for parser in (setting, removing):
        parser.add_argument("--prefix", default="", help="the key prefix that the quota covers")


def limit_flags(parser: Parser) -> None:
    """Add the flags that set a quota."""
    parser.add_argument(
        "--max-bytes",
        type=size_bytes,
        metavar="SIZE",
        help="size limit, such as 100MiB; 0 for none",
    )
    parser.add_argument(
        "--max-objects", type=integer, help="limit on keys, messages and other objects; 0 for none"
    )


def size(number: int) -> str:
    """Format a number of bytes, such as ``1.5 MiB``."""
    for unit, shift in (("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)):
        if number >> shift:
            return f"{number / (1 << shift):.1f}".removesuffix(".0") + f" {unit}"
    return f"{number} B"


def bytes_used(usage: Usage) -> str:
    """Describe the bytes in use, and their limit if there is one."""
    return size(usage.bytes) + (f" of {size(usage.max_bytes)}" if usage.max_bytes else "")


def objects_used(usage: Usage) -> str:
    """Describe the number of objects, and its limit if there is one."""
    return f"{usage.objects}" + (f" of {usage.max_objects}" if usage.max_objects else "")


def state(usage: Usage) -> str:
    """Return ``full``, ``nearly full`` or ``ok``, by the limit that is closest to being reached."""
    ratio = max((used / limit for used, limit, _ in limits_of(usage)), default=0.0)
    return "full" if ratio >= 1 else "nearly full" if ratio > _NEARLY_FULL else "ok"


def cells(usage: Usage) -> tuple[str, str, str]:
    """Return the cells of a listing under `TITLES`."""
    kinds = ", ".join(f"{kind.kind} {size(kind.bytes)}" for kind in usage.kinds if kind.bytes)
    return bytes_used(usage), objects_used(usage), kinds or "-"


async def ls(context: Context) -> None:
    """List the quotas."""
    async with context.client() as client:
        listed = await client.quotas.list()
    quotas = [usage for usage in (*listed.namespaces, *listed.prefixes) if usage.has_quota]
    rows = [
        (each.namespace or "-", each.prefix or "-", *cells(each), state(each)) for each in quotas
    ]
    tables.show(context, ("NAMESPACE", "PREFIX", *TITLES, "STATE"), rows, quotas)


async def change(context: Context) -> None:
    """Set the limits of a namespace or a key prefix."""
    (namespace, prefix), flags = _target(context), context.flags
    if flags.max_bytes is None and flags.max_objects is None and not (namespace and prefix):
        raise UsageError("quota set requires --max-bytes or --max-objects")
    async with context.client() as client:
        changed = await client.quotas.set(
            namespace=namespace,
            prefix=prefix,
            max_bytes=flags.max_bytes,
            max_objects=flags.max_objects,
        )
    _confirm(context, namespace, prefix, changed, "set" if changed else "is unchanged")


async def remove(context: Context) -> None:
    """Remove the quota of a namespace or a key prefix."""
    namespace, prefix = _target(context)
    if namespace and prefix:
        raise UsageError("quota rm takes a namespace or --prefix, not both")
    async with context.client() as client:
        changed = await client.quotas.remove(namespace=namespace, prefix=prefix)
    _confirm(context, namespace, prefix, changed, "removed" if changed else "does not exist")


def _target(context: Context) -> tuple[str, str]:
    namespace = "".join(context.arguments(0, 1))
    if not namespace and not context.flags.prefix:
        raise missing("<namespace> or --prefix")
    return namespace, context.flags.prefix


def _confirm(context: Context, namespace: str, prefix: str, changed: bool, words: str) -> None:
    subject = f"prefix {prefix}" if prefix else f"namespace {namespace}"
    value = {"namespace": namespace, "prefix": prefix, "changed": changed}
    output.answer(context, value, f"quota of {output.clean(subject)} {words}")
