"""Serve repeated GET requests for cached lists without FastAPI, which costs most of their CPU time.

FastAPI routes, validates and parses a URL once. A later request with the same URL starts from that
result, and takes every step that depends on the caller or the state: identification, quotas,
checks, the read index, authorization and metrics. Traced requests are left to FastAPI, and so are
those without a valid credential, which may need a wait before they are refused.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any

from fastapi import Response

from coordinator.api.http.credentials import count_connection, credential_of, origin_of, tls_of
from coordinator.api.http.errors import answer_error
from coordinator.api.http.headers import age_header
from coordinator.api.http.list_reads import ListRead, ListResponse
from coordinator.server.direct_response import can_write, encode_response, write_response
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from collections.abc import Callable

    from starlette.types import Scope
    from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

    from coordinator.api.http.list_cache import ListCache
    from coordinator.api.login.caller import Caller
    from coordinator.server.serving import Serving

    RunApp = Callable[[RequestResponseCycle, Any], None]


class Shortcut:
    """Serves the requests whose URL is in a member's `ListCache`.

    Args:
        serving: The state that all connections share.
        cache: The member's parsed URLs.
    """

    def __init__(self, serving: Serving, cache: ListCache) -> None:
        self._serving = serving
        self._node = serving.node
        self._cache = cache

    def serve(self, cycle: RequestResponseCycle, run_app: RunApp) -> bool:
        """Start to serve a request; return False, without any effect, if FastAPI has to.

        Args:
            cycle: The request, whose headers are complete.
            run_app: Answers the request with an ASGI application.
        """
        scope: Any = cycle.scope
        request: Any = self._cache.request_of(scope) if scope["method"] == "GET" else None
        if request is None or b"traceparent" in dict(scope["headers"]):
            return False
        if (caller := self._identify(scope)) is None:
            return False
        # A serializable read is answered at once; pipelined ones must not all run in one turn.
        later = asyncio.get_running_loop().call_soon if request.serializable else self._node.soon

        def done(outcome: ListResponse | CoordinatorError) -> None:
            later(partial(self._respond, cycle, run_app, outcome))

        try:
            count_connection(scope, caller)
        except CoordinatorError as error:
            done(error)
        else:
            ListRead(self._serving.dispatcher, caller, request, scope["headers"], done).start()
        return True

    def _identify(self, scope: Scope) -> Caller | None:
        """Identify the caller by the applied state; None unless it has a valid credential."""
        serving = self._serving
        try:
            credential = credential_of(scope["headers"])
            caller = serving.authenticator.identify(credential, origin_of(scope), tls_of(scope))
        except Exception:
            return None  # The route meets the same error, and reports it.
        return caller if caller.actor or not self._node.machine.auth.enabled else None

    def _respond(
        self, cycle: RequestResponseCycle, run_app: RunApp, outcome: ListResponse | CoordinatorError
    ) -> None:
        """Send a response in one write, or through uvicorn if the connection needs more care."""
        if cycle.disconnected or cycle.transport.is_closing():
            return
        if isinstance(outcome, CoordinatorError):
            refusal = answer_error(outcome)
            refusal.headers.update(age_header(self._node))
            run_app(cycle, refusal)
        elif can_write(cycle):
            headers = [(name.encode(), value.encode()) for name, value in outcome.headers.items()]
            write_response(cycle, encode_response(cycle, outcome.status, headers, outcome.body))
        else:
            run_app(cycle, Response(*outcome))
