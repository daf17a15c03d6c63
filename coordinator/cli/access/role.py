"""The ``role`` commands: manage roles and their permissions, with etcdctl's output."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.errors import UsageError
from coordinator.cli.help import EpilogFormatter
from coordinator.cli.keys import kv
from coordinator.cli.usage import conflict
from coordinator_sdk.auth import ACCESS, Auth
from coordinator_sdk.protocol.auth import (
    ACTIONS,
    ROOT,
    Access,
    KeyPermission,
    RoleInfo,
)
from coordinator_sdk.protocol.kv import prefix_end

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from coordinator.cli.command import CommandSet, Context, Run
    from coordinator_sdk import Client

KINDS = frozenset(action.partition(":")[0] for action in ACTIONS)
NAMED = ("lock", "service", "topic", "election")
"""Kinds of action whose permissions require a namespace and a name."""
GRANT_USAGE = "<role> <read|write|readwrite> <key> [range_end] | <role> <action> [namespace name]"
REVOKE_USAGE = "<role> <key> [range_end] | <role> <action> [namespace name]"
EPILOG = (
    "An action has the form lock:acquire, or lock:* for all lock actions. In the name of a "
    "topic:read permission, {user} stands for the caller, as in 'users.{user}'. See "
    "docs/reference/permissions.md."
)


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("role", "manage roles and their permissions")
    group.command("add", add_role, "<role>", "add a role without permissions")
    group.command("delete", delete, "<role>", "delete a role and remove it from its users")
    group.command("get", get, "<role>", "show the permissions of a role")
    group.command("list", list_all, "", "list the roles")
    grant = group.command("grant-permission", grant_permission, GRANT_USAGE, "add a permission")
    revoke = group.command(
        "revoke-permission", revoke_permission, REVOKE_USAGE, "remove a permission"
    )
    for parser in (grant, revoke):
        parser.add_argument("--prefix", action="store_true", help="all keys with this prefix")
        parser.add_argument(
            "--from-key", action="store_true", help="this key and all that sort after it"
        )
        parser.epilog = EPILOG
        parser.formatter_class = EpilogFormatter


def change(call: Callable[..., Awaitable[int]], count: int, line: str) -> Run:
    """Build a command from a method of `Auth`; its ``count`` arguments also fill in ``line``."""

    async def run(context: Context) -> None:
        args = context.arguments(count, count)
        async with context.client() as client:
            await call(client.auth, *args)
            output.confirm(context, client, line.format(*args))

    return run


add_role = change(Auth.add_role, 1, "Role {} created")
delete = change(Auth.delete_role, 1, "Role {} deleted")


async def list_all(context: Context) -> None:
    """List the roles."""
    async with context.client() as client:
        roles = await client.auth.roles()
        output.confirm(context, client, *roles, roles=roles)


# ---------------------------------------------------------------- showing permissions


async def get(context: Context) -> None:
    """Show the permissions of a role."""
    [name] = context.arguments(1, 1)
    async with context.client() as client:
        await show(context, client, name)


async def show(context: Context, client: Client, name: str) -> None:
    """Print the permissions of a role; for root nothing, as with etcdctl."""
    role = await client.auth.role(name)
    if name == ROOT:
        role = RoleInfo(name)
    if context.is_json:
        perm = [
            output.filled(
                permType=int(permission.access),
                key=output.text64(permission.key),
                range_end=output.text64(permission.range_end),
            )
            for permission in role.keys
        ]
        output.confirm(context, client, perm=perm, domains=role.domains)
        return
    lines = [f"Role {name}".encode()]
    for title, access in ((b"KV Read:", Access.READ), (b"KV Write:", Access.WRITE)):
        permissions = [
            permission
            for permission in role.keys
            if permission.access in (access, Access.READWRITE)
        ]
        lines += [title, *map(_line, permissions)]
    if role.domains:
        lines.append(b"Actions:")
        lines += [
            f"\t{permission.action} {permission.namespace} {permission.name}".rstrip().encode()
            for permission in role.domains
        ]
    output.write(b"".join(line + b"\n" for line in lines))


def _line(permission: KeyPermission) -> bytes:
    key, end = permission.key, permission.range_end
    if not end:
        return b"\t" + key
    line = b"\t[%b, <open ended>" % key if end == b"\0" else b"\t[%b, %b)" % (key, end)
    return line + b" (prefix %b)" % key if key and end == prefix_end(key) else line


# ---------------------------------------------------------------- changing permissions


async def grant_permission(context: Context) -> None:
    """Grant a permission to a role."""
    args = context.arguments(2, None)
    if ":" in args[1]:
        namespace, name = _namespace_and_name(context, args[1], args[2:])
        async with context.client() as client:
            await client.auth.allow(args[0], args[1], namespace, name)
            output.confirm(context, client, f"Role {args[0]} updated")
        return
    context.arguments(3, None)
    access = args[1].lower()
    if access not in ACCESS:
        raise UsageError(f"{args[1]!r} is not read, write, readwrite or an action")
    key, end = _range(context, args[2:])
    async with context.client() as client:
        await client.auth.allow_keys(args[0], access, key, range_end=end)
        output.confirm(context, client, f"Role {args[0]} updated")


async def revoke_permission(context: Context) -> None:
    """Revoke a permission of a role."""
    args = context.arguments(2, None)
    if _is_action(args[1]):
        namespace, name = _namespace_and_name(context, args[1], args[2:])
        line = f"Permission {args[1]} on {name} in {namespace} is revoked from role {args[0]}"
        async with context.client() as client:
            await client.auth.disallow(args[0], args[1], namespace, name)
            output.confirm(context, client, line)
        return
    key, end = _range(context, args[1:])
    if not end:
        what = f"key {args[1]}"
    elif end == b"\0":
        what = f"range [{args[1]}, <open ended>"
    else:
        what = f"range [{args[1]}, {end.decode('utf-8', 'surrogateescape')})"
    async with context.client() as client:
        await client.auth.disallow_keys(args[0], key, range_end=end)
        output.confirm(context, client, f"Permission of {what} is revoked from role {args[0]}")


def _is_action(word: str) -> bool:
    """Return whether an argument is a domain action, such as ``lock:acquire``, and not a key."""
    kind, colon, verb = word.partition(":")
    return bool(colon) and (verb == "*" or word in ACTIONS) and kind in KINDS


def _namespace_and_name(context: Context, action: str, rest: list[str]) -> tuple[str, str]:
    kind = action.partition(":")[0]
    if context.flags.prefix or context.flags.from_key:
        raise UsageError("--prefix and --from-key apply only to keys; end the name in * instead")
    if len(rest) == 2:
        return rest[0], rest[1]
    if rest or kind in NAMED:
        raise UsageError(
            f"{action} needs a namespace and a name; '*' matches all, 'jobs/*' those with "
            "that prefix"
        )
    return "*", "*"


def _range(context: Context, keys: list[str]) -> tuple[bytes, bytes]:
    """Parse the key range of a permission; an empty key means all keys."""
    prefix, from_key = context.flags.prefix, context.flags.from_key
    if prefix and from_key and (len(keys) == 1 or not keys[0]):
        raise conflict("--prefix", "--from-key")
    if not keys[0]:
        return b"\0", b"\0" if prefix or from_key else b""
    key = kv.encode(keys[0])
    if len(keys) == 1:
        return key, prefix_end(key) if prefix else b"\0" if from_key else b""
    for flag, is_set in (("--prefix", prefix), ("--from-key", from_key)):
        if is_set:
            raise conflict(flag, "[range_end]")
    return key, kv.encode(keys[1])
