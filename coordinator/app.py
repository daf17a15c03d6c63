"""Assemble the ASGI application of a member from its node, operations, routes and pages."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast
from urllib.parse import unquote_to_bytes

from fastapi import APIRouter, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException
from starlette.routing import Match

from coordinator import __version__
from coordinator.api.admission.connection_slots import ConnectionSlots
from coordinator.api.admission.quotas import Quotas
from coordinator.api.admission.settings import Limits, limits_of
from coordinator.api.dispatch import Dispatcher
from coordinator.api.domain_api import DomainApi
from coordinator.api.http import heartbeats
from coordinator.api.http.description import Description, write_openapi
from coordinator.api.http.errors import answer_error
from coordinator.api.http.headers import age_header
from coordinator.api.http.list_cache import ListCache
from coordinator.api.http.models import invalid_field
from coordinator.api.http.route_index import RouteIndex, section_of
from coordinator.api.http.routes import router_of
from coordinator.api.login.authentication import Authenticator
from coordinator.api.monitoring.monitor import Monitor
from coordinator.api.registry import Operation
from coordinator.api.totals.follower import TallyFollower
from coordinator.api.totals.metrics import register as register_totals
from coordinator.api.totals.sessions import SessionTally
from coordinator.api.totals.usage import register as register_usage
from coordinator.api.tracebacks import drop_tracebacks
from coordinator.metrics import Metrics
from coordinator.operations import (
    alarms,
    audit,
    auth,
    cluster,
    grant_history,
    health,
    keyspace,
    keyspace_routes,
    largest,
    login,
    maintenance,
    monitoring,
    namespaces,
    quotas,
    recent_locks,
    search,
    sessions,
    slow_requests,
    stream_list,
    waits,
    watches,
)
from coordinator.operations.pre_stop import PreStop
from coordinator.operations.scheduled_backups import BackupSchedule
from coordinator.operations.status_feed import StatusFeed
from coordinator.server import member_metrics
from coordinator.server.http.head import without_body
from coordinator.server.http.pages import MANUAL, Pages, manual_folder, page_folder
from coordinator.server.http.shortcut import Shortcut
from coordinator.server.serving import Serving
from coordinator.server.websocket.description import write_asyncapi
from coordinator_sdk.errors import CoordinatorError, InvalidRequest, NotFound
from coordinator_sdk.protocol.frames import WEBSOCKET_PATH

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send

    from coordinator.node.node import Node

_RAW_PATHS = ("/v1/kv", "/v1/watch")
"""Below these prefixes, path and query may contain any bytes; elsewhere they must be UTF-8."""

_routers: dict[tuple[str, tuple[type[Any], ...]], APIRouter] = {}
"""Cache of routers by tag and request types, shared by all members in one process."""


def build_app(node: Node, domains: Sequence[DomainApi], limits: Limits | None = None) -> FastAPI:
    """Build the application for a started node.

    Args:
        node: The member.
        domains: The domains to serve in addition to keys, leases and sessions.
        limits: The limits for clients; taken from the configuration by default.

    Returns:
        The application; ``state.serving`` holds the state that connections share.
    """
    node.on_tick += [
        domain.leader_task(node) for domain in domains if domain.leader_task is not None
    ]
    limits = limits or limits_of(node.config)
    connection_slots = ConnectionSlots(limits, Quotas(node, limits))
    authenticator = Authenticator(node)
    schedule = BackupSchedule(node)
    feed = StatusFeed(node, connection_slots, schedule)
    metrics = Metrics()
    metrics.on_error = node.containment.report
    monitor = Monitor(node, {domain.domain.name: domain.events for domain in domains}, metrics)
    tables = {
        "Keys": keyspace.operations(limits) | watches.operations(),
        "Leases": keyspace.lease_operations(),
        "Sessions": sessions.operations(domains),
        "Cluster": {
            **cluster.operations(feed.status),
            **feed.operations(),
            **stream_list.operations(lambda: serving.connections()),
            **audit.operations(domains),
            **grant_history.operations(),
            **recent_locks.operations(),
            **search.operations(domains),
            **waits.operations(),
            **namespaces.operations(node),
            **quotas.operations(),
            **slow_requests.operations(lambda: dispatcher.times),
            **monitoring.operations(monitor),
        },
        "Maintenance": alarms.operations(),
        "Auth": auth.operations(authenticator),
    }
    operations = [*tables.values(), *(domain.operations for domain in domains)]
    dispatcher = Dispatcher(node, operations, limits, monitor.accounts)
    feed.dispatcher = dispatcher
    serving: Serving = Serving(dispatcher, connection_slots, authenticator)
    backups = maintenance.Backups(node)
    member_metrics.register(metrics, serving)
    schedule.register(metrics)
    authenticator.register(metrics)
    tallies = [SessionTally(), *(make() for domain in domains for make in domain.tallies)]
    register_totals(metrics, node, tallies)
    register_usage(metrics, node)
    app = _Application(
        title="Coordinator",
        version=__version__,
        openapi_url=None,  # FastAPI would build it in one turn of the event loop.
        redirect_slashes=False,
    )
    app.state = cast("Any", SimpleNamespace())  # Reading from Starlette's is many times slower.
    app.state.node, app.state.dispatcher = node, dispatcher
    app.state.serving, app.state.metrics = serving, metrics
    app.state.pre_stop = PreStop(node)
    app.state.totals = TallyFollower(node, tallies)
    app.state.backups, app.state.monitor = backups, monitor
    app.state.list_cache = list_cache = ListCache()
    serving.shortcut = Shortcut(serving, list_cache)
    app.state.pages, app.state.manual = Pages(page_folder), Pages(manual_folder, MANUAL)
    for router in (
        keyspace_routes.router,
        login.router,
        heartbeats.router,
        *(_router_of(tag, table) for tag, table in tables.items()),
        *(router for domain in domains for router in domain.routers),
        maintenance.router,
        largest.router,
        health.router,
    ):
        app.router.routes.extend(router.routes)  # `include_router` would rebuild each route
    description = Description(partial(write_openapi, app.routes, node.turns))
    app.add_route("/openapi.json", description.answer, include_in_schema=False)
    socket_description = Description(partial(write_asyncapi, serving.params, node.turns))
    app.add_route("/asyncapi.json", socket_description.answer, include_in_schema=False)
    app.router.middleware_stack = RouteIndex(app.router)
    app.add_exception_handler(CoordinatorError, _on_api_error)
    app.add_exception_handler(RequestValidationError, _on_validation_error)
    app.add_exception_handler(HTTPException, _on_http_error)
    return app


def _router_of(tag: str, table: Mapping[type[Any], Operation]) -> APIRouter:
    """Return the cached router of a table; its routes find their member through the request."""
    key = tag, tuple(table)
    if key not in _routers:
        _routers[key] = router_of(tag, table)
    return _routers[key]


class _Application(FastAPI):
    """FastAPI that also serves other products' APIs and HEAD, and requires URLs to be UTF-8."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request to such an API or to the routes, unless its URL is invalid."""
        other_app = self.state.serving.other_app_for(scope.get("path", ""))
        app: ASGIApp = other_app or super().__call__
        if scope["type"] == "http" and other_app is None:
            field = _non_utf8_part(scope)
            if field is not None:
                error = InvalidRequest(f"{field}: must be valid UTF-8", field=field)
                app = answer_error(error)
            elif scope["method"] == "HEAD":
                app = without_body(app)
        await app(scope, receive, send)


def _non_utf8_part(scope: Scope) -> str | None:
    """Return ``path`` or ``query`` if that part of the URL is not UTF-8, else None."""
    if scope["path"].startswith(_RAW_PATHS):
        return None
    for field, raw in (("path", scope["raw_path"]), ("query", scope["query_string"])):
        if b"%" in raw or not raw.isascii():
            try:
                unquote_to_bytes(raw).decode()
            except UnicodeDecodeError:
                return field
    return None


async def _on_api_error(request: Request, error: Exception) -> Response:
    assert isinstance(error, CoordinatorError)
    drop_tracebacks(error)
    answer = answer_error(error)
    answer.headers.update(age_header(request.app.state.node))
    return answer


async def _on_validation_error(request: Request, error: Exception) -> Response:
    """Turn a validation error into one that names the first wrong field."""
    assert isinstance(error, RequestValidationError)
    drop_tracebacks(error)
    for each in error.errors():
        if isinstance(cause := each.get("ctx", {}).get("error"), Exception):  # From a validator.
            drop_tracebacks(cause)
    problem = error.errors()[0]
    location = [part for part in problem["loc"] if part not in ("body", "query", "path", "header")]
    message = problem["msg"]
    if problem["type"] == "missing" and location == ["session"]:
        message = "is required; open a session with POST /v1/sessions, and pass its ID"
        if isinstance(error.body, dict) and error.body.get("permanent"):
            message = 'is required; for a permanent instance, pass "0000000000000000"'
    elif problem["type"] == "missing" and not location:
        message = "is required; send a JSON object with the fields that /docs lists for this route"
    return answer_error(invalid_field(location, message, "body"))


async def _on_http_error(request: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)
    drop_tracebacks(error)
    reply_error: CoordinatorError
    headers = dict(error.headers or {})
    if error.status_code == 404 and request.scope["path"] == WEBSOCKET_PATH:
        reply_error = NotFound(
            f"{WEBSOCKET_PATH} accepts only WebSocket connections; use a WebSocket client, and let "
            "any proxy forward the Upgrade and Connection headers over HTTP/1.1"
        )
    elif error.status_code == 404:
        state = request.app.state
        page: Response | None = await state.manual.answer(request)
        page = page or await state.pages.answer(request)
        if page is not None:
            return page
        reply_error = NotFound(
            f"no such route; {_similar_routes(request)}; "
            "see /docs or /openapi.json for the available routes"
        )
    elif error.status_code == 405:
        headers["allow"] = _allowed_methods(request)
        reply_error = InvalidRequest(
            f"method: {request.method[:20]} is not allowed for this route, which accepts "
            f"{headers['allow']}; see /docs for the available routes",
            field="method",
        )
    else:
        reply_error = InvalidRequest(str(error.detail), field="body")
    answer = answer_error(reply_error)
    answer.status_code = error.status_code
    answer.headers.update(headers)
    return answer


def _similar_routes(request: Request) -> str:
    """Describe the routes whose paths begin with the same two segments as the request's."""
    start = section_of(request.scope["path"])
    routes = [
        f"{min(route.methods)} {route.path_format}"
        for route in request.app.router.routes
        if getattr(route, "methods", None) and section_of(route.path) == start
    ]
    if routes:
        return f"similar routes are {', '.join(routes)}"
    return "API paths look like /v1/kv/KEY, /v1/locks or /v1/services"


def _allowed_methods(request: Request) -> str:
    allowed: set[str] = set()
    for route in request.app.router.routes:
        if route.matches(request.scope)[0] is not Match.NONE:
            allowed |= getattr(route, "methods", None) or set()
    return ", ".join(sorted(allowed | ({"HEAD"} if "GET" in allowed else set())))
