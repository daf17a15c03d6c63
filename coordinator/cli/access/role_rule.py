"""The ``role-rule`` commands: give roles to the users of external issuers by their names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import tables
from coordinator.cli.access.role import change
from coordinator_sdk.auth import Auth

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


add_rule = change(Auth.add_role_rule, 3, "Role {0} is granted to {2} of issuer {1}")
delete = change(Auth.delete_role_rule, 3, "Role {0} is revoked from {2} of issuer {1}")


async def list_all(context: Context) -> None:
    """List the rules."""
    async with context.client() as client:
        rules = await client.auth.role_rules()
    rows = [(rule.role, rule.issuer, rule.pattern) for rule in rules]
    tables.show(context, ("ROLE", "ISSUER", "PATTERN"), rows, rules)
