"""Authorizes commands and queries against their rules and the replicated users and roles. Pure.

Call these functions only while authentication is enabled.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from coordinator.state.permissions.core_rules import INTERNAL_COMMANDS
from coordinator.state.permissions.refusals import refusal_of, refusal_of_unknown
from coordinator.state.permissions.rights import Rights, restriction_of, rights_of
from coordinator.state.permissions.rules import Requester
from coordinator.wire import features
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.auth import PERMISSION_DENIED

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.state.keyspace.keyspace import Keyspace
    from coordinator.state.permissions.rules import Rule
    from coordinator.state.permissions.store import AuthStore


class State(Protocol):
    """The part of the replicated state that authorization depends on."""

    auth: AuthStore
    keyspace: Keyspace
    clock_ms: int
    format: int

    @property
    def rules(self) -> Mapping[type[Any], Rule]:
        """The permission rule of each command and query."""


class Sender(Protocol):
    """The sender of a request: its user, the auth revision of the login, and its scope.

    See `coordinator.state.permissions.rights.rights_of`.
    """

    @property
    def actor(self) -> str:
        """The user; empty for none."""

    @property
    def auth_revision(self) -> int:
        """The auth revision at which it authenticated."""

    @property
    def scope(self) -> str:
        """The role or API key that it is limited to, or its token; may be empty."""


class Command(Sender, Protocol):
    """A command with its sender, in the log or on its way there."""

    body: Any
    origin: str
    cause: str


def authorize_command(state: State, command: Command) -> None:
    """Reject a command that its sender may not send, by the state at its index in the log.

    A leader also calls this for a proposal that has an effect before it reaches the log.

    Raises:
        Unauthenticated: The sender has to log in.
        PermissionDenied: The sender has no permission.
    """
    if command.cause or (type(command.body) in INTERNAL_COMMANDS and not command.origin):
        return  # Proposed by a member itself.
    is_named = state.format >= features.DETAILED_REFUSALS
    authorize(state, command, command.body, state.clock_ms, names_permission=is_named)


def authorize(
    state: State,
    sender: Sender,
    request: Any,
    clock_ms: int,
    *,
    names_permission: bool = True,
    rule: Rule | None = None,
) -> Requester | None:
    """Reject a command or query that its sender may not send, by the current state.

    ``rule`` is for a request that is not an operation, and so has no rule in the state.

    Returns:
        The sender with its rights; None if the request is open to everybody.

    Raises:
        Unauthenticated: The sender has to log in.
        PermissionDenied: The sender has no permission.
    """
    rule = rule or state.rules.get(type(request))
    if rule is None:
        raise PermissionDenied(PERMISSION_DENIED)
    if rule.allows is None:
        return None
    scope = restriction_of(sender.scope)
    try:
        rights = rights_of(state.auth, sender.actor, sender.auth_revision, sender.scope, clock_ms)
    except PermissionDenied:
        if not names_permission:
            raise
        unknown = Requester(sender.actor, scope, Rights(), state.auth, state.keyspace, state.format)
        raise refusal_of_unknown(rule, unknown, request) from None
    requester = Requester(sender.actor, scope, rights, state.auth, state.keyspace, state.format)
    if not rule.allows(requester, request):
        if names_permission:
            raise refusal_of(rule, requester, request)
        raise PermissionDenied(PERMISSION_DENIED)
    return requester
