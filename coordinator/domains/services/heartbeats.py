"""The heartbeat of an instance over HTTP, whose status code says whether it is still registered."""

from typing import Annotated

from fastapi import Path, Query, Request, Response

from coordinator.api.checks import check_name
from coordinator.api.http.heartbeats import Heartbeat, renew
from coordinator.api.http.models import IdText
from coordinator.api.http.routes import (
    ALWAYS,
    DEFAULT_NAMESPACE,
    answer_json,
    documented,
    new_router,
)
from coordinator.api.reading import NowView, fresh
from coordinator.domains.services import model
from coordinator_sdk.errors import NotFound, SessionNotFound

router = new_router("Services")


@router.post(
    "/services/{service:path}/instances/{instance}/keepalive",
    summary="Renew an instance's session",
    operation_id="services_keepalive",
    responses=documented(Heartbeat, 200, (*ALWAYS, SessionNotFound, NotFound)),
)
async def keep_instance_alive(
    request: Request,
    service: Annotated[str, Path()],
    instance: Annotated[str, Path()],
    session: Annotated[IdText, Query(description="The session that registered the instance.")],
    namespace: Annotated[str, Query()] = DEFAULT_NAMESPACE,
) -> Response:
    """Renew a session; answers with 404 if it has ended, or the instance is not attached to it."""
    for field, name in (("namespace", namespace), ("service", service), ("instance", instance)):
        check_name(field, name)
    heartbeat = await renew(request, session)
    node = request.app.state.node
    await fresh(node)
    view = NowView(node.keyspace)
    record = view.get(model.instance_key(namespace, service, instance))
    # Another session's instance looks like a missing one, so no permission to read is needed.
    if record is None or record.lease != session:
        raise NotFound(
            f"instance {instance!r} of {service!r} is not registered with this session",
            service=service,
            instance=instance,
        )
    return answer_json(request, heartbeat, view.revision)
