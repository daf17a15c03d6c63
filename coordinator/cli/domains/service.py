"""The ``service`` commands: list, show, register and watch instances."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import TYPE_CHECKING, Any

from coordinator.cli import output, tables
from coordinator.cli.child import Child
from coordinator.cli.domains import listing
from coordinator.cli.domains.check_command import run_check
from coordinator.cli.errors import UsageError
from coordinator.cli.values import pairs, seconds, whole
from coordinator_sdk._instances.health import CHECK_EVERY, CHECK_FAILURES
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.probes import Grpc, Http, Tcp
from coordinator_sdk.protocol.services import DRAINING, MAINTENANCE, PASSING, STATUSES
from coordinator_sdk.web import SERVICE_VARIABLE

if TYPE_CHECKING:
    from argparse import Namespace

    from coordinator.cli.command import Context, Nouns, Parser
    from coordinator_sdk import Instance, Registration
    from coordinator_sdk.protocol.services import ServiceSummary

LEAVE_SECONDS = 1.0
TITLES = ("INSTANCE", "ADDRESS", "STATUS", "SINCE", "ZONE", "VERSION", "WEIGHT", "TAGS")


def add(nouns: Nouns) -> None:
    """Add the commands."""
    group = nouns.group("service", "services: register instances, find them, follow them")
    ls = listing.ls("services", ("SERVICE", "INSTANCES", "STATUS"), _row)
    listing.tabular(group.command("ls", ls, "[prefix]", "list the services"))
    summary = "list the instances of a service, in any status"
    listing.tabular(group.command("show", show, "<name>", summary))
    for name, run, summary in (
        ("drain", drain, "take an instance out of traffic before it goes away"),
        ("maintenance", maintain, "take an instance out of traffic for a while"),
    ):
        parser = group.command(name, run, "<name> <instance>", summary)
        parser.add_argument("--reason", default="", help="why, for people")
        parser.add_argument("--off", action="store_true", help="give it traffic again")
    group.command("watch", watch, "[name]", "print every instance that comes, changes or goes")
    parser = group.command(
        "register",
        register,
        "<name> <address:port> [-- command [arguments]]",
        "register an instance until a signal, or for as long as a command runs",
        2,
    )
    registration_flags(parser)
    parser.add_argument("--status", choices=STATUSES, default="passing", help="to begin with")
    notice = "how the cluster checks it itself: http:/healthz, tcp or grpc:NAME"
    parser.add_argument("--probe", metavar="PROBE", help=notice)


def registration_flags(parser: Parser) -> None:
    """Add the flags that describe an instance."""
    add_flag = parser.add_argument
    add_flag("--ttl", type=seconds, default=10.0, help="how long it outlives this process")
    add_flag("--instance", default="", help="its id; it gets one otherwise")
    add_flag("--tag", action="append", default=[], help="a label; may be repeated")
    add_flag("--meta", action="append", default=[], metavar="NAME=VALUE", help="a fact; repeatable")
    add_flag("--zone", default="", help="where it runs")
    add_flag("--service-version", default="", metavar="VERSION", help="of the software")
    add_flag("--weight", type=whole, default=1, help="its share of traffic")
    add_flag("--check", metavar="COMMAND", help="what a shell runs to see whether it works")
    add_flag("--every", type=seconds, default=CHECK_EVERY, help="pause between checks")
    notice = "how many checks in a row have to fail"
    add_flag("--failures", type=whole, default=CHECK_FAILURES, help=notice)


def probe_of(flags: Namespace) -> Http | Tcp | Grpc | None:
    """Read a probe such as ``http:/healthz``, ``tcp`` or ``grpc:shop.Orders``."""
    if flags.probe is None:
        return None
    kind, _, target = flags.probe.partition(":")
    often = {"every": flags.every, "failures": flags.failures}
    if kind == "http":
        return Http(target or "/", **often)
    if kind == "grpc":
        return Grpc(target, **often)
    if flags.probe != "tcp":
        rule = "it looks like http:/healthz, tcp or grpc:NAME"
        raise UsageError(f"bad probe {flags.probe!r}; {rule}")
    return Tcp(**often)


def registration_options(flags: Namespace) -> dict[str, Any]:
    """Convert the flags of `registration_flags` to the keyword arguments of a registration."""
    return {
        "ttl": flags.ttl,
        "instance": flags.instance,
        "tags": flags.tag,
        "metadata": pairs(flags.meta),
        "zone": flags.zone,
        "version": flags.service_version,
        "weight": flags.weight,
        "check": None if flags.check is None else partial(run_check, flags.check),
        "every": flags.every,
        "failures": flags.failures,
    }


def _row(service: ServiceSummary) -> tuple[object, ...]:
    statuses = [f"{count} {status}" for status, count in sorted(service.statuses.items())]
    return service.service, service.instances, ", ".join(statuses)


async def show(context: Context) -> None:
    """List the instances of a service."""
    [name] = context.arguments(1, 1, "service show takes a service name")
    async with context.client() as client:
        instances = await client.services.discover(name, statuses=["*"], **context.reading)
        rows = [
            (
                instance.instance,
                address(instance),
                status(instance),
                output.since(instance.registered_ms),
                instance.zone,
                instance.version,
                instance.weight,
                ",".join(instance.tags),
            )
            for instance in instances
        ]
        tables.show(context, TITLES, rows, instances)


def address(instance: Instance) -> str:
    """Format address and port as in a URL."""
    host = f"[{instance.address}]" if ":" in instance.address else instance.address
    return f"{host}:{instance.port}" if instance.port else host


def status(instance: Instance) -> str:
    """Format the status of an instance, and its reason."""
    why = f" ({instance.status_reason})" if instance.status_reason else ""
    return instance.status + why


def split_address(text: str) -> tuple[str, int]:
    """Parse ``host:port`` or ``[::1]:port``; the cluster validates the host."""
    host, _, port = text.rpartition(":")
    is_port = port.isascii() and port.isdigit() and int(port) < 65_536
    if not host or not is_port or "/" in host or (":" in host and host[0] + host[-1] != "[]"):
        raise UsageError(f"bad address {text!r}; it looks like 10.0.0.5:8080")
    return host.strip("[]"), int(port)


async def register(context: Context) -> int | None:
    """Register an instance."""
    flags = context.flags
    complaint = "service register takes a name and an address:port"
    args = context.arguments(2, None if context.dashed == 2 else 2, complaint)
    host, port = split_address(args[1])
    options = registration_options(flags)
    async with context.client() as client:
        registration = await client.services.register(
            args[0], address=host, port=port, status=flags.status, probe=probe_of(flags), **options
        )
        async with registration:
            output.answer(
                context,
                {"service": args[0], "instance": registration.instance},
                f"instance {output.clean(registration.instance)} registered",
            )
            if len(args) > 2:
                child = await Child.start(
                    args[2:],
                    {SERVICE_VARIABLE: args[0], "COORD_SERVICE_INSTANCE": registration.instance},
                )
                return await child.wait_and_forward(context.signals, partial(_leave, registration))
            await context.signals.catch().get()
            if registration.status != DRAINING:
                await registration.drain()
    return None


async def _leave(registration: Registration) -> None:
    """Ask for no new traffic before the command is told to stop."""
    with contextlib.suppress(TimeoutError, CoordinatorError):
        async with asyncio.timeout(LEAVE_SECONDS):
            await registration.drain()


async def drain(context: Context) -> None:
    """Stop new traffic to an instance before it shuts down."""
    await _set(context, "drain", DRAINING)


async def maintain(context: Context) -> None:
    """Take an instance out of traffic for maintenance."""
    if not (context.flags.reason or context.flags.off):
        raise UsageError("service maintenance needs --reason, which others see")
    await _set(context, "maintenance", MAINTENANCE)


async def _set(context: Context, command: str, wanted: str) -> None:
    complaint = f"service {command} takes a service name and the id of an instance"
    name, instance = context.arguments(2, 2, complaint)
    wanted = PASSING if context.flags.off else wanted
    async with context.client() as client:
        result = await client.services.set_status(name, instance, wanted, context.flags.reason)
    output.answer(context, result, f"instance {output.clean(instance)} is {wanted}")


async def watch(context: Context) -> None:
    """Print the changes of a service's instances."""
    name = (context.arguments(0, 1, "service watch takes at most a service name") or [""])[0]
    before: dict[tuple[str, str], Instance] = {}
    async with context.client() as client:
        async for instances in client.services.watch(name, statuses=["*"]):
            now = {(instance.service, instance.instance): instance for instance in instances}
            for key in sorted(before.keys() | now.keys()):
                _print_change(context, before.get(key), now.get(key))
            before = now
            await asyncio.sleep(0)


def _print_change(context: Context, before: Instance | None, after: Instance | None) -> None:
    if before == after:
        return
    instance = after or before
    assert instance is not None
    what = "DOWN" if after is None else "UP" if before is None else "CHANGE"
    name = f"{instance.service}/{instance.instance}"
    line = f"{what:<6} {name} {address(instance)} {status(instance)}"
    output.answer(context, {"event": what, "instance": instance}, output.clean(line))
