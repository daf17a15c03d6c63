"""Instances as targets of Prometheus, in the format of its HTTP service discovery.

Prometheus replaces its whole list on success, and keeps the old one on an error. So the answer is
never a partial list, and is empty only if there is no instance.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
from fastapi import Query as InQuery
from fastapi import Request, Response

from coordinator.api.checks import check_struct
from coordinator.api.field_rules import check_choice
from coordinator.api.http.credentials import caller_of
from coordinator.api.http.errors import JSON_TYPE, NOSNIFF
from coordinator.api.http.routes import (
    ALWAYS,
    DEFAULT_NAMESPACE,
    answer_headers,
    documented,
    new_router,
)
from coordinator.api.login.authorization import authorize
from coordinator.api.reading import fresh, joined, read_long
from coordinator.domains.services import model
from coordinator.wire.addresses import with_port
from coordinator_sdk.errors import NoLeader
from coordinator_sdk.protocol._filters import ANY_STATUS
from coordinator_sdk.protocol.services import STATUSES, ServiceDiscover, ServiceWatch

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.reading import View
    from coordinator.state.keyspace.ranges import Steps
    from coordinator_sdk.protocol.services import Instance

router = new_router("Services")
Services = Annotated[
    Sequence[str], InQuery(description="Service to list; may be repeated. All if omitted.")
]
Tags = Annotated[
    Sequence[str],
    InQuery(description="Tags that an instance must all have; `!tag` excludes a tag."),
]
Statuses = Annotated[Sequence[str], InQuery(description="Statuses to include; all if omitted.")]
_META = "__meta_coordinator_"
_NOT_IN_LABEL = re.compile(r"[^A-Za-z0-9_]")
_HOST_AND_PORT = re.compile(r"[^/:\s]+:\d+|\[[0-9A-Fa-f:.]+\]:\d+")
_EXAMPLE = [
    {
        "targets": ["10.0.0.5:8080"],
        "labels": {"__meta_coordinator_service": "orders", "__meta_coordinator_status": "passing"},
    }
]


def target_of(instance: Instance) -> str:
    """Return an instance's ``host:port``; empty if its address has no host and port."""
    address, port = instance.address, instance.port
    if not port:
        return address if _HOST_AND_PORT.fullmatch(address) else ""
    if not address or "/" in address:
        return ""
    return with_port(address, port)


def labels_of(instance: Instance) -> dict[str, str]:
    """Return an instance's labels for relabelling; every tag has a comma on both sides."""
    labels = {
        "namespace": instance.namespace,
        "service": instance.service,
        "instance": instance.instance,
        "status": instance.status,
        "zone": instance.zone,
        "version": instance.version,
        "tags": f",{','.join(instance.tags)}," if instance.tags else "",
    }
    for name, text in instance.metadata.items():
        labels[f"metadata_{_NOT_IN_LABEL.sub('_', name)}"] = text
    return {_META + name: text for name, text in labels.items()}


def _chosen_groups(
    view: View, queries: Sequence[ServiceDiscover]
) -> Iterator[list[dict[str, Any]]]:
    for query in queries:
        for portion in model.discover(view, query):
            yield [
                {"targets": [target], "labels": labels_of(instance)}
                for instance in portion
                if (target := target_of(instance))
            ]


@router.get(
    "/discovery/prometheus",
    summary="List instances as Prometheus targets",
    operation_id="services_prometheus_targets",
    responses=documented({JSON_TYPE: {"example": _EXAMPLE}}, 200, ALWAYS),
)
async def _targets(
    request: Request,
    service: Services = (),
    tag: Tags = (),
    status: Statuses = (),
    namespace: str = DEFAULT_NAMESPACE,
) -> Response:
    """Answer as `http_sd_configs` expects: 200 with the whole list, or an error.

    Without a leader, the list comes from this member's own state.
    """
    for index, wanted in enumerate(status):
        check_choice(f"status[{index}]", wanted, STATUSES)
    statuses = list(status) or [ANY_STATUS]
    queries = [
        ServiceDiscover(namespace, name, list(tag), statuses=statuses)
        for name in dict.fromkeys(service or ("",))
    ]
    for query in queries:
        if service:
            check_struct(ServiceDiscover)(query)
    node = request.app.state.node
    caller = await caller_of(request)
    with contextlib.suppress(NoLeader):
        await fresh(node)
    for query in queries:
        authorize(node, caller, ServiceWatch(namespace, query.service))

    def begin(view: View) -> Steps[list[dict[str, Any]]]:
        return joined(_chosen_groups(view, queries))

    groups = await read_long(node, begin)
    headers = answer_headers(request) | NOSNIFF | {"cache-control": "no-store"}
    return Response(msgspec.json.encode(groups), 200, headers, JSON_TYPE)
