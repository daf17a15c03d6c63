"""The ``member`` and ``move-leader`` commands, with etcdctl's output."""

from __future__ import annotations

import argparse
import shlex
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from coordinator.cli import fields, output, tables
from coordinator.cli.cluster.split import checked_client
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.usage import missing
from coordinator.config import values

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import Client
    from coordinator_sdk.protocol.cluster import MemberChangeResult, MemberInfo

TITLES = ("ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER")
_PEER_URLS = "comma-separated URLs at which the other members reach this member"


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("member", "manage the members of the cluster")
    group.command("list", list_all, "", "list the members", formats=tables.FORMATS)
    parser = group.command(
        "add", add_one, "<name>", "add a member; run this command before you start the member"
    )
    parser.add_argument("--peer-urls", metavar="URLS", default="", help=_PEER_URLS)
    parser.add_argument(
        "--learner",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="add the member as a learner, which does not vote until it is promoted (the default)",
    )
    parser.add_argument(
        "--promote", action="store_true", help="promote the member once it has caught up"
    )
    group.command("remove", remove, "<id>", "remove a member permanently")
    group.command(
        "promote", promote, "<id>", "make a learner a voter; the learner must have caught up"
    )
    parser = group.command("update", update, "<id>", "change the peer URLs of a member")
    parser.add_argument("--peer-urls", metavar="URLS", default="", help=_PEER_URLS)
    command_set.command("move-leader", move_leader, "<id>", "make a member the leader")


async def list_all(context: Context) -> None:
    """List the members."""
    async with context.client() as client:
        members = await client.cluster.members()
        if context.is_json:
            head = _header(client)
            output.say_json({"header": head, "members": [_json(member) for member in members]})
        elif context.write_out == "fields":
            lines = [line for member in members for line in _fields(member)]
            output.say(*fields.head_lines(_header(client)), *lines)
        elif context.write_out == "table":
            output.say(*tables.boxed(TITLES, map(_row, members)))
        else:
            output.say(*(", ".join(_row(member)) for member in members))


async def add_one(context: Context) -> None:
    """Add a member, and print how to start it.

    ``--learner=false`` adds a voter at once. This is risky, because the cluster counts the new
    member as a failed voter until it has started.
    """
    has_url = any("/" in word for word in context.args)
    [name] = context.arguments(1, 1, "pass URLs with --peer-urls" if has_url else "")
    urls = _peer_urls(context)
    flags = context.flags
    if flags.promote and not flags.learner:
        raise UsageError("--promote: only a learner can be promoted; add --learner")
    async with checked_client(context) as client:
        result = await client.cluster.add_member(
            urls, learner=flags.learner, promote_when_ready=flags.promote
        )
        head = _header(client)
    new = result.member
    if context.is_json:
        members = [_json(member) for member in result.members]
        output.say_json({"header": head, "member": _json(new), "members": members})
        return
    names = {member.member: member.name for member in result.members} | {new.member: name}
    cluster = ",".join(
        f"{names[member.member]}={url}" for member in result.members for url in member.peer_urls
    )
    output.say(
        f"Member {new.member:16x} added to cluster {head['cluster_id']:16x}",
        "",
        f"ETCD_NAME={output.json_text(name)}",
        f"ETCD_INITIAL_CLUSTER={output.json_text(cluster)}",
        f"ETCD_INITIAL_ADVERTISE_PEER_URLS={output.json_text(','.join(new.peer_urls))}",
        'ETCD_INITIAL_CLUSTER_STATE="existing"',
    )
    serve_flags = (
        f"--name={name}",
        f"--initial-cluster={cluster}",
        f"--initial-advertise-peer-urls={','.join(new.peer_urls)}",
        "--initial-cluster-state=existing",
    )
    # Scripts evaluate standard output, so it stays exactly that of etcdctl.
    output.notify("`coordinator serve` does not read these variables. Its equivalent flags are:")
    output.notify(f"  {output.clean(shlex.join(serve_flags))}")


async def remove(context: Context) -> None:
    """Remove a member."""
    member = context.id_argument()
    async with checked_client(context) as client:
        _show_change(context, client, await client.cluster.remove_member(member), "removed from")


async def promote(context: Context) -> None:
    """Promote a learner to a voter."""
    member = context.id_argument()
    async with checked_client(context) as client:
        _show_change(context, client, await client.cluster.promote_member(member), "promoted in")


async def update(context: Context) -> None:
    """Change the peer URLs of a member."""
    member, urls = context.id_argument(), _peer_urls(context)
    async with checked_client(context) as client:
        result = await client.cluster.update_member(member, urls)
        _show_change(context, client, result, "updated in")


async def move_leader(context: Context) -> None:
    """Transfer leadership to another member."""
    target = context.id_argument()
    async with checked_client(context) as client:
        moved = await client.cluster.move_leader(target)
        output.answer(
            context,
            {"header": _header(client)},
            f"Leadership transferred from {moved.former:x} to {moved.leader:x}",
        )


def _show_change(context: Context, client: Client, result: MemberChangeResult, what: str) -> None:
    head = _header(client)
    output.answer(
        context,
        {"header": head, "members": [_json(member) for member in result.members]},
        f"Member {result.member.member:16x} {what} cluster {head['cluster_id']:16x}",
    )


def _header(client: Client) -> dict[str, int]:
    head = output.header(client)
    del head["revision"]  # As in etcd, member responses have no revision.
    return head


def _row(member: MemberInfo) -> tuple[str, ...]:
    started = "started" if member.is_started else "unstarted"
    learner = fields.boolean(member.is_learner)
    urls = ",".join(member.peer_urls), ",".join(member.client_urls)
    return f"{member.member:x}", started, output.clean(member.name), *urls, learner


def _fields(member: MemberInfo) -> list[str]:
    return [
        *fields.lines(ID=member.member, Name=member.name),
        *(fields.line("PeerURL", url) for url in member.peer_urls),
        *(fields.line("ClientURL", url) for url in member.client_urls),
        fields.line("IsLearner", member.is_learner),
        "",
    ]


def _json(member: MemberInfo) -> dict[str, Any]:
    return output.filled(
        ID=member.member,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.is_learner,
    )


def _peer_urls(context: Context) -> Sequence[str]:
    urls = list(values.names(context.flags.peer_urls))
    if not urls:
        raise missing("--peer-urls")
    for url in urls:
        if urlsplit(url).scheme not in ("http", "https"):
            raise CommandError(f"--peer-urls: {url!r} does not start with http:// or https://")
    return urls
