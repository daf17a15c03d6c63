"""The operations on whole namespaces: add one for a team, list them, remove one."""

from __future__ import annotations

from functools import partial
from heapq import merge
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.checks import check_name
from coordinator.api.field_rules import invalid
from coordinator.api.registry import Change, ListQuery, Operation
from coordinator.api.route import Route
from coordinator.state.machine.namespaces import records
from coordinator.state.machine.namespaces.roles import ROLES
from coordinator.state.permissions.commands import NAME_BYTES_MAX
from coordinator.wire import systemkey
from coordinator_sdk.errors import AlreadyExists, Conflict
from coordinator_sdk.protocol.namespaces import (
    NamespaceAdd,
    NamespaceInfo,
    NamespaceList,
    NamespaceRemove,
    folder_name,
)
from coordinator_sdk.protocol.quotas import Usage

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.reading import View
    from coordinator.node.node import Node

TEAM_BYTES_MAX: Final = NAME_BYTES_MAX - max(len(role.suffix) for role in ROLES)
"""The longest name of a namespace for which the names of its roles are valid."""


def operations(node: Node) -> dict[type[Any], Operation]:
    """Return the operations on namespaces by request type."""
    return {
        NamespaceList: ListQuery(
            partial(_items, node),
            route=Route("GET /namespaces", "List the namespaces, with their usage and quota"),
        ),
        NamespaceAdd: Change(
            _check_add,
            route=Route(
                "PUT /namespaces/{namespace:path}",
                "Set up a team's namespace with its roles, key prefix and quota",
                raises=(AlreadyExists, Conflict),
                example={"max_bytes": 100 << 20},
            ),
        ),
        NamespaceRemove: Change(
            route=Route(
                "DELETE /namespaces/{namespace:path}",
                "Start removing a namespace and its contents",
                status=202,
                raises=(Conflict,),
            ),
        ),
    }


def _check_add(request: NamespaceAdd) -> None:
    if request.namespace.endswith("*"):
        raise invalid("namespace", "must not end with *, which in a permission matches any suffix")
    if len(request.namespace.encode()) > TEAM_BYTES_MAX:
        raise invalid(
            "namespace",
            f"must be at most {TEAM_BYTES_MAX} bytes, because its role names are derived from it",
        )
    check_name("prefix", request.prefix or folder_name(request.namespace))


def _items(node: Node, view: View, request: NamespaceList) -> Iterator[list[NamespaceInfo]]:
    """Yield the namespaces that have records, keys, a quota or a team, one at a time."""
    prefix, after = request.prefix, request.page
    accounted = sorted(
        name for name in node.machine.usage.namespaces if name.startswith(prefix) and name > after
    )
    stored = [
        _next_parts(view, parent, prefix, after)
        for parent in (
            (),
            *(("", records.DOMAIN, kind) for kind in (records.TEAM, records.REMOVAL)),
        )
    ]
    for name, _ in groupby(merge(accounted, *stored)):
        account = node.machine.usage.namespaces.get(name)
        info = NamespaceInfo(name, Usage(name) if account is None else account.view())
        if (team := records.read_team(view, name)) is not None:
            info.prefix, info.roles = team.prefix, team.roles
        info.is_removing = view.get(records.removal_key(name)) is not None
        yield [info]


def _next_parts(view: View, parent: tuple[str, ...], prefix: str, after: str) -> Iterator[str]:
    """Yield the distinct texts that follow ``parent`` in keys, reading one record for each."""
    start = systemkey.pack(*parent, prefix)[:-1]  # Without the end of the text.
    end = start + b"\xff"
    start = max(start, systemkey.children(*parent, after)[1])
    while start < end and (first := view.scan(start, end, limit=1)):
        name = str(systemkey.unpack(first[0].key)[len(parent)])
        yield name
        start = systemkey.children(*parent, name)[1]
