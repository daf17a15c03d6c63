"""The operations on quotas: set and remove them, and list the usage."""

from __future__ import annotations

import heapq
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.checks import check_name
from coordinator.api.login.authorization import authorize
from coordinator.api.registry import Change, Live, Operation
from coordinator.api.route import Route
from coordinator.state.machine.quota_commands import subject_of
from coordinator.state.quotas.rules import may_see_namespace, may_see_prefix
from coordinator_sdk.errors import Conflict, Exhausted
from coordinator_sdk.protocol.quotas import QuotaPut, QuotaRemove, UsageList, UsageListResult

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.api.connection import Connection
    from coordinator.state.permissions.rights import Rights
    from coordinator.state.quotas.usage import UsageTable

PAGE_MAX: Final = 500
"""The most namespaces in one answer."""


def operations() -> dict[type[Any], Operation]:
    """Return the operations by request type."""
    return {
        QuotaPut: Change(
            _check_subject,
            route=Route(
                "PUT /quotas",
                "Set the quota of a namespace or a key prefix",
                raises=(Exhausted,),
                example={"prefix": "shop/", "max_bytes": 104_857_600},
                descriptions={
                    "namespace": "With `prefix`: the namespace in which its keys count as well.",
                    "max_bytes": "0 for no limit; unchanged if omitted.",
                    "max_objects": "0 for no limit; unchanged if omitted.",
                },
            ),
        ),
        QuotaRemove: Change(
            _check_subject,
            route=Route(
                "DELETE /quotas",
                "Remove the quota of a namespace or a key prefix",
                raises=(Conflict,),
            ),
        ),
        UsageList: Live(
            _list,
            fresh=True,
            route=Route(
                "GET /quotas",
                "List the usage and quotas of namespaces and key prefixes",
                descriptions={"namespace": "Default: all that the caller may see."},
            ),
        ),
    }


def _check_subject(request: QuotaPut | QuotaRemove) -> None:
    check_name(*subject_of(request))


def _list(connection: Connection, id: int, request: UsageList) -> None:
    node = connection.node
    requester = authorize(node, connection.caller, request)
    rights = None if requester is None else requester.rights
    connection.answer(id, node.revision, usage_list(node.machine.usage, request, rights))


def usage_list(table: UsageTable, request: UsageList, rights: Rights | None) -> UsageListResult:
    """Return a page of the usage that a caller may see; ``rights`` is None if that is all."""
    if rights is not None and may_see_namespace(rights, ""):
        rights = None
    names: Iterable[str] = table.namespaces
    if request.namespace:
        names = table.namespaces.keys() & {request.namespace}
    names = filter(request.page.__lt__, names)
    if rights is not None:
        names = [name for name in names if may_see_namespace(rights, name)]
    limit = min(request.limit or PAGE_MAX, PAGE_MAX)
    page = heapq.nsmallest(limit + 1, names)
    result = UsageListResult([table.namespaces[name].view() for name in page[:limit]])
    if len(page) > limit:
        result.next = page[limit - 1]
    if not request.page:
        for prefix, account in sorted(table.prefixes.items()):
            owner = "" if account.quota is None else account.quota.namespace
            if request.namespace in ("", owner) and (
                rights is None or may_see_prefix(rights, prefix, owner)
            ):
                result.prefixes.append(account.view())
    return result
