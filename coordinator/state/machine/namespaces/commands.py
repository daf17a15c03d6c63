"""The commands and permission rules of namespaces, declared as those of a domain are. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, cast

from coordinator.state.domain import Domain, DomainCommand
from coordinator.state.machine.namespaces import records, removal, teams
from coordinator.state.permissions.rules import Rule
from coordinator.state.quotas.rules import may_see_namespace
from coordinator_sdk.protocol.namespaces import (
    NamespaceAdd,
    NamespaceList,
    NamespaceListResult,
    NamespaceRemove,
)

if TYPE_CHECKING:
    from coordinator.state.permissions.rules import Requester


def _may_administer(requester: Requester, request: Any) -> bool:
    return requester.rights.may("cluster:admin") and requester.rights.may("auth:admin")


def _may_list(requester: Requester, request: NamespaceList) -> bool:
    rights = requester.rights
    return may_see_namespace(rights, "") or rights.may_anywhere("quota:read")


def _hide(requester: Requester, request: NamespaceList, result: NamespaceListResult) -> None:
    listed = result.namespaces
    listed[:] = [info for info in listed if may_see_namespace(requester.rights, info.name)]


_ADMINISTER: Final = Rule("`cluster:admin` and `auth:admin`", _may_administer)
_LIST: Final = Rule(
    "`cluster:read` or `cluster:admin`; or `quota:read` (filtered)",
    _may_list,
    _hide,
)

# Unlike a domain's, these functions take the whole `EntryTxn`: they also change keys and roles.
NAMESPACES: Final = Domain(
    records.DOMAIN,
    commands={
        NamespaceAdd: DomainCommand(
            cast("Any", teams.apply_add), _ADMINISTER, is_consuming=True, since=6
        ),
        NamespaceRemove: DomainCommand(
            cast("Any", removal.apply_remove), _ADMINISTER, since=6, frees_space=True
        ),
    },
    queries={NamespaceList: _LIST},
    on_timer=cast("Any", removal.on_timer),
    on_return=cast("Any", removal.on_return),
    timer_work={records.REMOVAL: removal.SLICE_MAX},
)
