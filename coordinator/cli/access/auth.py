"""The ``auth`` commands: turn authentication on and off, log in, and show who is logged in."""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from coordinator.cli import fields, output, prompt
from coordinator.cli.access import reset_root, user
from coordinator.cli.errors import CommandError, UsageError
from coordinator_sdk import AlreadyExists, Conflict, ConnectFailed
from coordinator_sdk.protocol.auth import ROOT, ROOT_ROLE_MISSING

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context

GENERATED_BYTES = 18


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("auth", "control whether clients must log in, and obtain tokens")
    parser = group.command("init", init, "", "create the user root and enable authentication")
    parser.add_argument("--generate", action="store_true", help="generate a password and print it")
    prompt.add_interactive(parser)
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
        flags.new_password = prompt.new_password(ROOT, flags.interactive)


async def init(context: Context) -> None:
    """Create root and turn authentication on, in one step."""
    password = context.flags.new_password
    through_directory = partial(asyncio.to_thread, _init_through_data_directory, context, password)
    try:
        if not await through_directory():
            async with context.client() as client:
                await client.auth.init(password)
    except ConnectFailed:
        if not await through_directory():  # The member may have started meanwhile.
            raise
    value, lines = {"user": ROOT}, [f"User {ROOT} created", "Authentication Enabled"]
    if context.flags.generate:
        value["password"] = password
        lines.append(f"Password of {ROOT}, shown only once: {password}")
    output.answer(context, value, *lines)


def _init_through_data_directory(context: Context, password: str) -> bool:
    """Prove access to the machine of a member that serves nobody yet; return False if none asks."""
    from coordinator.api.login.credentials import passwords
    from coordinator.cli.cluster.endpoint import http_request

    for url in context.endpoints:
        try:
            _, text = http_request(context, "GET", f"{url}/v1/auth/status", context.dial_timeout)
            member = json.loads(text)["error"]["details"]
            folder, salt = Path(member["data_dir"]), secrets.token_bytes(passwords.SALT_BYTES)
        except (OSError, ValueError, KeyError, TypeError):
            continue
        passwords.check_password(password)
        hashed = passwords.hash_password(password, salt, member["password_cost"])
        try:
            reset_root.reset(folder, hashed, reset_root.TIMEOUT_SECONDS, member["cluster"])
        except OSError as error:
            raise CommandError(
                f"the member's data directory is not accessible ({error}): run this command on the "
                "member's machine or in its container, as the superuser or the member's user"
            ) from None
        return True
    return False


async def enable(context: Context) -> None:
    """Turn authentication on; root gets its role if it has none, as with etcdctl."""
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
    async with context.client() as client:
        await client.auth.disable()
    output.say("Authentication Disabled")


async def status(context: Context) -> None:
    """Show whether authentication is on."""
    async with context.client() as client:
        result = await client.auth.status()
        enabled, revision = result.enabled, result.auth_revision
        lines = (f"Authentication Status: {fields.boolean(enabled)}", f"AuthRevision: {revision}")
        output.confirm(context, client, *lines, enabled=enabled, authRevision=revision)


async def login(context: Context) -> None:
    """Log in and print the token; its user and expiry go to standard error."""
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
