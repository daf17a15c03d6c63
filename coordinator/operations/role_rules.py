"""The operations of role rules, which give roles to the users of external issuers."""

from __future__ import annotations

import re
from typing import Any

from coordinator.api.checks import refuse_controls
from coordinator.api.connection import Connection
from coordinator.api.field_rules import invalid
from coordinator.api.registry import Change, Live, Operation
from coordinator.api.route import Route
from coordinator.state.permissions.commands import NAME_BYTES_MAX, check_lengths
from coordinator_sdk.errors import Exhausted, NotFound
from coordinator_sdk.protocol.auth import (
    ISSUER_NAME,
    ISSUER_NAME_RULE,
    RoleRule,
    RoleRuleAdd,
    RoleRuleDelete,
    RoleRuleList,
    RoleRuleListResult,
)

_EXAMPLE = {"role": "shop", "issuer": "kubernetes", "pattern": "system:serviceaccount:shop:*"}


def operations() -> dict[type[Any], Operation]:
    """Return the operations of role rules by request type."""
    return {
        RoleRuleAdd: Change(
            _check_rule,
            route=Route(
                "POST /role-rules",
                "Grant a role to an issuer's users whose names match a pattern",
                raises=(NotFound, Exhausted),
                example=_EXAMPLE,
            ),
        ),
        RoleRuleDelete: Change(
            _check_rule,
            route=Route("DELETE /role-rules", "Delete a role rule", raises=(NotFound,)),
        ),
        RoleRuleList: Live(
            _serve_list, fresh=True, route=Route("GET /role-rules", "List the role rules")
        ),
    }


def _check_rule(op: RoleRuleAdd | RoleRuleDelete) -> None:
    check_lengths(op)
    if not re.fullmatch(ISSUER_NAME, op.issuer):
        raise invalid("issuer", f"must be the name of an issuer, not its URL: {ISSUER_NAME_RULE}")
    if not 0 < len(op.pattern.encode()) <= NAME_BYTES_MAX:
        raise invalid("pattern", f"must be from 1 to {NAME_BYTES_MAX} bytes")
    refuse_controls("pattern", op.pattern)
    if "*" in op.pattern[:-1]:
        raise invalid("pattern", "`*` is only allowed at the end")


def _serve_list(connection: Connection, id: int, op: RoleRuleList) -> None:
    node = connection.node
    rules = [
        RoleRule(name, issuer, pattern)
        for name, role in sorted(node.machine.auth.roles.items())
        for issuer, pattern in role.rules
    ]
    connection.answer(id, node.revision, RoleRuleListResult(rules))
