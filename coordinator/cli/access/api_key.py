"""The ``api-key`` commands: create, revoke and list API keys, with which programs log in."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from coordinator.cli import output, tables
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.values import hexadecimal, seconds

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context

KEY_TEXT = re.compile(r"ck_([0-9a-f]{16})_.*")


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("api-key", "manage API keys for programs")
    new = group.command("create", create, "<user>", "create an API key, which is printed only once")
    new.add_argument("--role", metavar="ROLE", help="limit the key to this role")
    new.add_argument(
        "--ttl", type=seconds, metavar="720h", help="lifetime of the key; unlimited by default"
    )
    new.add_argument("--label", default="", metavar="TEXT", help="a description of the key")
    end = group.command("revoke", revoke, "<id>", "revoke a key immediately")
    end.set_defaults(hides_args=True)
    group.command("list", list_all, "[user]", "list the keys, without their secrets")


async def create(context: Context) -> None:
    """Create an API key; print the secret to standard output, and its id to standard error."""
    [name] = context.arguments(1, 1)
    flags = context.flags
    if flags.ttl is not None and flags.ttl <= 0:
        raise UsageError("--ttl: must be positive")
    async with context.client() as client:
        created = await client.auth.create_key(
            name, role=flags.role, ttl=flags.ttl, label=flags.label
        )
    if context.is_json:
        output.say_json({"id": f"{created.key:016x}", "key": created.secret, "user": name})
        return
    output.say(created.secret)
    output.notify(f"API key {created.key:016x} of user {name}; it cannot be shown again")


async def revoke(context: Context) -> None:
    """Revoke an API key."""
    [text] = context.arguments(1, 1)
    full_key = KEY_TEXT.fullmatch(text)
    if full_key is None and text.startswith("ck_"):
        raise CommandError("not an API key: expected 16 hexadecimal digits after ck_")
    key = hexadecimal(full_key[1] if full_key else text, "<id>")
    async with context.client() as client:
        await client.auth.revoke_key(key)
    output.answer(context, {"id": f"{key:016x}"}, f"API key {key:016x} revoked")


async def list_all(context: Context) -> None:
    """List the keys of a user, or of all users."""
    args = context.arguments(0, 1)
    async with context.client() as client:
        keys = await client.auth.keys(args[0] if args else "")
    rows = [
        (
            f"{api_key.key:016x}",
            api_key.user,
            api_key.role or "-",
            output.moment(api_key.expires_ms),
            output.moment(api_key.created_ms),
            api_key.label or "-",
        )
        for api_key in keys
    ]
    tables.show(context, ("ID", "USER", "ROLE", "EXPIRES", "CREATED", "LABEL"), rows, keys)
