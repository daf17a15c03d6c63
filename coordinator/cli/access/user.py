"""The ``user`` commands: manage users, passwords and their roles, with etcdctl's output."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from coordinator.cli import output, prompt
from coordinator.cli.access import role
from coordinator.cli.errors import UsageError
from coordinator.cli.usage import missing

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.cli.command import CommandSet, Context, Parser


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("user", "manage users, their passwords and their roles")
    new = group.command("add", add_user, "<name or name:password>", "add a user")
    add_interactive(new)
    new.add_argument("--new-user-password", default="", metavar="TEXT", help="the password")
    new.add_argument(
        "--no-password", action="store_true", help="allow login only by certificate or API key"
    )
    new.add_argument(
        "--certificate-name",
        action="append",
        default=[],
        metavar="NAME",
        help="a certificate name that identifies this user; may be repeated",
    )
    new.set_defaults(prompts=_ask_for_new, hides_args=True)
    group.command("delete", delete, "<name>", "delete a user and its API keys")
    show = group.command("get", get, "<name>", "show the roles of a user")
    show.add_argument("--detail", action="store_true", help="also show their permissions")
    group.command("list", list_all, "", "list the users")
    change = group.command("passwd", passwd, "<name>", "change a password")
    add_interactive(change)
    change.set_defaults(prompts=_ask_for_change, hides_args=True)
    group.command(
        "grant-role", grant_role, "<name> <role>", "give a user the permissions of a role"
    )
    group.command("revoke-role", revoke_role, "<name> <role>", "remove one of a user's roles")


def add_interactive(parser: Parser) -> None:
    """Add the flag that says whether a password has to be typed twice."""
    parser.add_argument(
        "--interactive",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="prompt for the password twice; if disabled, read the password from standard input",
    )


def new_password(name: str, interactive: bool) -> str:
    """Read a new password for a user: by prompting twice if ``interactive``, else as one line."""
    password = prompt.ask(f"Password of {name}: ") if interactive else prompt.read_line()
    if not password:
        raise UsageError(f"no password was entered for user {name!r}")
    if interactive:
        again = prompt.ask(f"Type password of {name} again for confirmation: ")
        if not again:
            advice = "type it twice, or give it as one line with --no-interactive"
            raise UsageError(f"the password confirmation is empty: {advice}")
        if again != password:
            raise UsageError("the password and its confirmation do not match")
    return password


def _ask_for_new(context: Context) -> None:
    flags = context.flags
    [name] = context.arguments(1, 1)
    password = flags.new_user_password
    if not flags.no_password and not password:
        name, colon, password = name.partition(":")
        if colon and not name:
            raise missing("<name>", "write it before the colon")
        if not colon:
            password = new_password(name, flags.interactive)
    flags.name, flags.new_password = name, "" if flags.no_password else password


def _ask_for_change(context: Context) -> None:
    [name] = context.arguments(1, 1)
    context.flags.new_password = new_password(name, context.flags.interactive)


async def add_user(context: Context) -> None:
    """Add a user."""
    flags = context.flags
    async with context.client() as client:
        await client.auth.add_user(
            flags.name,
            flags.new_password,
            no_password=flags.no_password,
            certificate_names=flags.certificate_name,
        )
        output.confirm(context, client, f"User {flags.name} created")


async def delete(context: Context) -> None:
    """Delete a user."""
    [name] = context.arguments(1, 1)
    async with context.client() as client:
        await client.auth.delete_user(name)
        output.confirm(context, client, f"User {name} deleted")


async def get(context: Context) -> None:
    """Show the roles of a user."""
    [name] = context.arguments(1, 1)
    async with context.client() as client:
        user = await client.auth.user(name)
        if context.flags.detail:
            output.say(f"User: {name}")
            for role_name in user.roles:
                output.say("")
                await role.show(context, client, role_name)
        else:
            output.confirm(context, client, *lines(name, user.roles), roles=user.roles)


def lines(name: str, roles: Iterable[str]) -> tuple[str, str]:
    """Format a user and its roles as etcdctl does."""
    return f"User: {name}", " ".join(("Roles:", *roles))


async def list_all(context: Context) -> None:
    """List the users."""
    context.arguments(0, 0)
    async with context.client() as client:
        users = await client.auth.users()
        output.confirm(context, client, *users, users=users)


async def passwd(context: Context) -> None:
    """Change a password."""
    async with context.client() as client:
        await client.auth.change_password(context.args[0], context.flags.new_password)
        output.confirm(context, client, "Password updated")


async def grant_role(context: Context) -> None:
    """Grant a role to a user."""
    name, role_name = context.arguments(2, 2)
    async with context.client() as client:
        await client.auth.grant_role(name, role_name)
        output.confirm(context, client, f"Role {role_name} is granted to user {name}")


async def revoke_role(context: Context) -> None:
    """Revoke a role of a user."""
    name, role_name = context.arguments(2, 2)
    async with context.client() as client:
        await client.auth.revoke_role(name, role_name)
        output.confirm(context, client, f"Role {role_name} is revoked from user {name}")
