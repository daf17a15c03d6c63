"""Role rules, which give roles to the users of external issuers by their names. Pure.

A rule is stored in its role's record, and ends with the role. A user that only rules know has no
record, so nothing is stored per user or per token, apart from logouts.

The member that verified a token names its issuer in the caller's scope. Rules apply only to such
callers, never to a password, an API key or a certificate that has the same name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.state.permissions.records import TOKEN_SCOPE, IssuerLogout
from coordinator_sdk.errors import Exhausted, InvalidRequest, NotFound
from coordinator_sdk.protocol.auth import DEFAULT_ISSUER, ROOT

if TYPE_CHECKING:
    from coordinator.state.permissions.store import AuthStore
    from coordinator.wire.command import TokenRevoke
    from coordinator_sdk.protocol.auth import RoleRuleAdd, RoleRuleDelete

RULES_MAX: Final = 10_000
USER_LOGOUTS_MAX: Final = 32
"""How many unexpired tokens a user without a record can have logged out."""
ALL_LOGOUTS_MAX: Final = 2048
"""The same for all such users together."""


def token_scope(token: bytes, issuer: str = "") -> str:
    """Return the scope of a caller that uses a token, given its digest and external issuer."""
    return f"{TOKEN_SCOPE}{token.hex()}@{issuer}" if issuer else TOKEN_SCOPE + token.hex()


def token_of(scope: str) -> bytes:
    """Return the digest in a `token_scope`."""
    return bytes.fromhex(scope.removeprefix(TOKEN_SCOPE).partition("@")[0])


def issuer_of(scope: str) -> str:
    """Return the external issuer that a scope names; empty for none."""
    return scope.partition("@")[2] if scope.startswith(TOKEN_SCOPE) else ""


def is_taken(store: AuthStore, issuer: str, user: str) -> bool:
    """Return whether a name belongs to a local user, whom an issuer may not authenticate.

    Only the issuer of the ``--oidc-issuer`` flag authenticates local users.
    """
    return issuer != DEFAULT_ISSUER and user in store.users


def mapped_roles(store: AuthStore, issuer: str, user: str) -> list[str]:
    """Return the roles that rules give to a user of an issuer, sorted."""
    name = user if issuer == DEFAULT_ISSUER else user.removeprefix(f"{issuer}:")
    matching = store.rule_index.matching(name)
    return sorted({role for rules in matching for of, role in rules if of == issuer})


def add_rule(store: AuthStore, command: RoleRuleAdd) -> None:
    """Add a rule; do nothing if it exists.

    Raises:
        InvalidRequest: The role is root.
        NotFound: There is no such role.
        Exhausted: There are too many rules.
    """
    if command.role == ROOT:
        raise InvalidRequest("role: a rule can't grant the role root", field="role")
    role, rule = store.role(command.role), (command.issuer, command.pattern)
    if rule in role.rules:
        return
    if sum(len(each.rules) for each in store.roles.values()) >= RULES_MAX:
        raise Exhausted(f"at most {RULES_MAX} role rules", limit="role_rules")
    store.role_add_rule(role.role, *rule)


def delete_rule(store: AuthStore, command: RoleRuleDelete) -> None:
    """Delete a rule.

    Raises:
        NotFound: There is no such role, or no such rule.
    """
    role, rule = store.role(command.role), (command.issuer, command.pattern)
    if rule not in role.rules:
        raise NotFound(
            "no such role rule", role=role.role, issuer=command.issuer, pattern=command.pattern
        )
    store.role_delete_rule(role.role, *rule)


def revoke_token(store: AuthStore, command: TokenRevoke, clock_ms: int) -> None:
    """Revoke the token of a user without a record, and drop such logouts that have expired.

    Raises:
        Exhausted: The user, or all such users together, have too many logouts.
    """
    if command.token in store.issuer_logouts:
        return
    logouts = {
        token: logout
        for token, logout in store.issuer_logouts.items()
        if logout.expires_ms > clock_ms
    }
    own = sum(logout.user == command.user for logout in logouts.values())
    if own >= USER_LOGOUTS_MAX or len(logouts) >= ALL_LOGOUTS_MAX:
        raise Exhausted(
            f"users of role rules can log out at most {USER_LOGOUTS_MAX} unexpired tokens each, "
            f"and {ALL_LOGOUTS_MAX} together",
            limit="logouts",
        )
    logouts[command.token] = IssuerLogout(command.user, command.expires_ms)
    store.set_issuer_logouts(logouts)
