"""The heartbeat of one session over HTTP, whose status code says whether the session is alive."""

from typing import Annotated

from fastapi import Path, Request, Response
from msgspec import Struct

from coordinator.api.http.models import IdText
from coordinator.api.http.routes import ALWAYS, answer_json, call, documented, new_router
from coordinator.state.keyspace.leases import PLAIN
from coordinator.state.sessions import records
from coordinator_sdk.errors import SessionNotFound
from coordinator_sdk.protocol.kv import LeaseKeepAlive

router = new_router("Sessions")


class Heartbeat(Struct):
    """The session is valid for ``ttl_ms`` from the arrival of the request."""

    ttl_ms: int


async def renew(request: Request, session: int) -> Heartbeat:
    """Renew a session.

    Raises:
        SessionNotFound: It does not exist or has ended.
    """
    ttl_ms = (await call(request, LeaseKeepAlive([session])))[1].ttls_ms[0] if session else 0
    if ttl_ms <= 0 or request.app.state.node.keyspace.leases.get(session, PLAIN) is not None:
        raise records.not_found(session)
    return Heartbeat(ttl_ms)


@router.post(
    "/sessions/{session}/keepalive",
    summary="Renew a session",
    operation_id="sessions_keepalive",
    responses=documented(Heartbeat, 200, (*ALWAYS, SessionNotFound)),
)
async def keep_session_alive(request: Request, session: Annotated[IdText, Path()]) -> Response:
    """Renew a session; answers with 404 if it has ended."""
    return answer_json(request, await renew(request, session), request.app.state.node.revision)
