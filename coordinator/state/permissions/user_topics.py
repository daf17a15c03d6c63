"""The permission ``topic:read``, in whose name ``{user}`` stands for the caller. Pure.

The caller's name is escaped so that it has no dot and no wildcard, and the placeholder has to end a
token. One permission therefore never gives two users the same topic. In permissions for other
actions, including ``topic:*``, ``{user}`` is ordinary text.
"""

from __future__ import annotations

from typing import Final

from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.auth import DomainPermission
from coordinator_sdk.protocol.topics import user_topic

TOPIC_READ: Final = "topic:read"
_USER: Final = "{user}"


def is_template(permission: DomainPermission) -> bool:
    """Return whether the topics of a permission depend on the caller."""
    return permission.action == TOPIC_READ and _USER in permission.name


def filled_in(template: DomainPermission, user: str) -> DomainPermission:
    """Return the permission that a template gives to a user."""
    return DomainPermission(template.action, template.namespace, user_topic(template.name, user))


def check_topic_read(permission: DomainPermission) -> None:
    """Reject a ``topic:read`` permission that would not allow what it appears to.

    Raises:
        InvalidRequest: It names the field.
    """
    if permission.action != TOPIC_READ:
        return
    if _USER in permission.namespace:
        raise InvalidRequest(
            "domain.namespace: `{user}` is only allowed in the name", field="domain.namespace"
        )
    if any(_USER in token.removesuffix(_USER) for token in permission.name.split(".")):
        raise InvalidRequest(
            "domain.name: `{user}` must come last or be followed by a dot, as in `users.{user}.*`",
            field="domain.name",
        )
    if ">" in permission.name:
        raise InvalidRequest(
            "domain.name: must not contain `>`; a final `*` matches any suffix", field="domain.name"
        )
