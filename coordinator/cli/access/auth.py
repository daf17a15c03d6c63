"""The ``auth`` commands: turn authentication on and off, log in, and show who is logged in."""

from __future__ import annotations

import contextlib
import secrets
from typing import TYPE_CHECKING

from coordinator.cli import fields, output
from coordinator.cli.access import user
from coordinator.cli.errors import UsageError
from coordinator_sdk import AlreadyExists, Conflict
from coordinator_sdk.protocol.auth import ROOT, ROOT_ROLE_MISSING

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context

GENERATED_BYTES = 18


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("auth", "control whether clients must log in, and obtain tokens")
    parser = group.command("init", init, "", "create the user root and enable authentication")
    parser.add_argument("--generate", action="store_true", help="generate a password and print it")
    user.add_interactive(parser)
    parser.set_defaults(prompts=_ask_for_root, hides_args=True)
    group.command("enable", enable, "", "enable authentication")
    group.command(
        "disable", disable, "", "disable authentication, which gives every client full access"
    )
    group.command("status", status, "", "show whether authentication is enabled")
    parser = group.command(
        "login", login, "", "log in and print a token that other programs can use"
    )
    parser.set_defaults(hides_args=True)
    group.command("whoami", whoami, "", "show the current user and its roles")


def _ask_for_root(context: Context) -> None:
    context.arguments(0, 0)
    flags = context.flags
    if flags.generate:
        flags.new_password = secrets.token_urlsafe(GENERATED_BYTES)
    else:
        flags.new_password = user.new_password(ROOT, flags.interactive)


async def init(context: Context) -> None:
    """Create root and turn authentication on, in one step."""
    password = context.flags.new_password
    async with context.client() as client:
        await client.auth.init(password)
    value, lines = {"user": ROOT}, [f"User {ROOT} created", "Authentication Enabled"]
    if context.flags.generate:
        value["password"] = password
        lines.append(f"Password of {ROOT}, shown only once: {password}")
    output.answer(context, value, *lines)


async def enable(context: Context) -> None:
    """Turn authentication on; root gets its role if it has none, as with etcdctl."""
    context.arguments(0, 0)
    async with context.client() as client:
        try:
            await client.auth.enable()
        except Conflict as error:
            if error.message != ROOT_ROLE_MISSING:
                raise
            with contextlib.suppress(AlreadyExists):
                await client.auth.add_role(ROOT)
            await client.auth.grant_role(ROOT, ROOT)
            await client.auth.enable()
    output.say("Authentication Enabled")


async def disable(context: Context) -> None:
    """Turn authentication off."""
    context.arguments(0, 0)
    async with context.client() as client:
        await client.auth.disable()
    output.say("Authentication Disabled")


async def status(context: Context) -> None:
    """Show whether authentication is on."""
    context.arguments(0, 0)
    async with context.client() as client:
        result = await client.auth.status()
        enabled, revision = result.enabled, result.auth_revision
        lines = (f"Authentication Status: {fields.boolean(enabled)}", f"AuthRevision: {revision}")
        output.confirm(context, client, *lines, enabled=enabled, authRevision=revision)


async def login(context: Context) -> None:
    """Log in and print the token; its user and expiry go to standard error."""
    context.arguments(0, 0)
    if context.credential is None:
        raise UsageError("auth login requires --user")
    async with context.client() as client:
        token, identity = await client.auth.token(), await client.auth.whoami()
    if context.is_json:
        answer = {"user": identity.user, "token": token}
        output.say_json({**answer, **output.filled(expires_ms=identity.expires_ms)})
        return
    output.say(token)
    output.notify(
        f"token of user {identity.user}, valid until {output.moment(identity.expires_ms)}"
    )


async def whoami(context: Context) -> None:
    """Show the user, roles and permissions that the cluster gives the caller."""
    context.arguments(0, 0)
    async with context.client() as client:
        identity = await client.auth.whoami()
    if context.is_json:
        output.say_json(identity)
        return
    if not identity.enabled:
        output.say("authentication is disabled: every client has full access")
    if identity.user:
        output.say(*user.lines(identity.user, identity.roles))
    if identity.scope:
        output.say(f"Limited to: {identity.scope}")
    if identity.expires_ms:
        output.say(f"Until: {output.moment(identity.expires_ms)}")
