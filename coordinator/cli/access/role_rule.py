"""The ``role-rule`` commands: give roles to the users of external issuers by their names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import output, tables

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context

USAGE = "<role> <issuer> <pattern>"


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group(
        "role-rule", "grant roles to pods and other identities authenticated by an OIDC issuer"
    )
    group.command("add", add_rule, USAGE, "grant a role to users whose names match a pattern")
    group.command("delete", delete, USAGE, "delete a rule")
    group.command("list", list_all, "", "list the rules")


async def add_rule(context: Context) -> None:
    """Add a rule."""
    role, issuer, pattern = context.arguments(3, 3)
    async with context.client() as client:
        await client.auth.add_role_rule(role, issuer, pattern)
        output.confirm(context, client, f"Role {role} is granted to {pattern} of issuer {issuer}")


async def delete(context: Context) -> None:
    """Delete a rule."""
    role, issuer, pattern = context.arguments(3, 3)
    async with context.client() as client:
        await client.auth.delete_role_rule(role, issuer, pattern)
        output.confirm(context, client, f"Role {role} is revoked from {pattern} of issuer {issuer}")


async def list_all(context: Context) -> None:
    """List the rules."""
    context.arguments(0, 0)
    async with context.client() as client:
        rules = await client.auth.role_rules()
    rows = [(rule.role, rule.issuer, rule.pattern) for rule in rules]
    tables.show(context, ("ROLE", "ISSUER", "PATTERN"), rows, rules)
