"""The ``user`` commands: manage users, passwords and their roles, with etcdctl's output."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import output, prompt
from coordinator.cli.access import role
from coordinator.cli.usage import missing
from coordinator_sdk.auth import Auth

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.cli.command import CommandSet, Context


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("user", "manage users, their passwords and their roles")
    new = group.command("add", add_user, "<name or name:password>", "add a user")
    prompt.add_interactive(new)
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
    prompt.add_interactive(change)
    change.set_defaults(prompts=_ask_for_change, hides_args=True)
    group.command(
        "grant-role", grant_role, "<name> <role>", "give a user the permissions of a role"
    )
    group.command("revoke-role", revoke_role, "<name> <role>", "remove one of a user's roles")


def _ask_for_new(context: Context) -> None:
    flags = context.flags
    [name] = context.arguments(1, 1)
    password = flags.new_user_password
    if not flags.no_password and not password:
        name, colon, password = name.partition(":")
        if colon and not name:
            raise missing("<name>", "write it before the colon")
        if not colon:
            password = prompt.new_password(name, flags.interactive)
    flags.name, flags.new_password = name, "" if flags.no_password else password


def _ask_for_change(context: Context) -> None:
    [name] = context.arguments(1, 1)
    context.flags.new_password = prompt.new_password(name, context.flags.interactive)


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
    async with context.client() as client:
        users = await client.auth.users()
        output.confirm(context, client, *users, users=users)


async def passwd(context: Context) -> None:
    """Change a password."""
    async with context.client() as client:
        await client.auth.change_password(context.args[0], context.flags.new_password)
        output.confirm(context, client, "Password updated")


delete = role.change(Auth.delete_user, 1, "User {} deleted")
grant_role = role.change(Auth.grant_role, 2, "Role {1} is granted to user {0}")
revoke_role = role.change(Auth.revoke_role, 2, "Role {1} is revoked from user {0}")
