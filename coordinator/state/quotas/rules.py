"""Who may set quotas, and who may read usage. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.state.permissions.rules import Requester, Rule
from coordinator.state.quotas import records
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove, UsageList

if TYPE_CHECKING:
    from coordinator.state.permissions.rights import Rights


def may_see_namespace(rights: Rights, namespace: str) -> bool:
    """Return whether the usage of a namespace may be read; an empty name stands for none."""
    return (
        rights.may("cluster:read")
        or rights.may("cluster:admin")
        or (bool(namespace) and rights.may("quota:read", namespace))
    )


def may_see_prefix(rights: Rights, prefix: str, namespace: str) -> bool:
    """Return whether the usage of a prefix may be read, given the namespace that it belongs to.

    Anyone who may read all keys under the prefix may also read its usage.
    """
    return may_see_namespace(rights, namespace) or rights.may_read(*records.range_of(prefix))


def _may_list(requester: Requester, request: UsageList) -> bool:
    rights = requester.rights
    return may_see_namespace(rights, request.namespace) if request.namespace else bool(rights)


_ADMIN: Final = Rule(
    "`cluster:admin`",
    lambda requester, request: requester.rights.may("cluster:admin"),
)

RULES: Final[dict[type[Any], Rule]] = {
    QuotaPut: _ADMIN,
    QuotaRemove: _ADMIN,
    UsageList: Rule(
        "`quota:read`, `cluster:read` or `cluster:admin`; without a namespace, any permission "
        "(filtered)",
        _may_list,
    ),
}
