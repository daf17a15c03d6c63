"""Route the requests for ``/v2``. The connection has checked their size, host and origin.

As in `coordinator.server.http.shortcut`, requests bypass FastAPI, and most responses are one write.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from starlette.requests import ClientDisconnect, Request

from coordinator.api.admission.untrusted import untrusted_account
from coordinator.api.connection import internal_error
from coordinator.api.http.bodies import admitted_body, discard_body
from coordinator.api.http.credentials import origin_of
from coordinator.api.login.authentication import address_of
from coordinator.api.login.authorization import authorize
from coordinator.api.login.caller import Caller
from coordinator.api.reading import fresh
from coordinator.api.tracebacks import drop_tracebacks
from coordinator.compat.etcd_v2 import forms, members, tree
from coordinator.compat.etcd_v2.callers import Callers
from coordinator.compat.etcd_v2.history import History
from coordinator.compat.etcd_v2.nodes import Result, end_of, key_of
from coordinator.compat.etcd_v2.responses import (
    JSON,
    TEXT,
    Header,
    Reply,
    V2Error,
    json_line,
    translated,
)
from coordinator.compat.etcd_v2.waits import Wait
from coordinator.compat.etcd_v2.writes import Writer
from coordinator.server.direct_response import write_response
from coordinator_sdk.errors import CoordinatorError, Unavailable
from coordinator_sdk.protocol.kv import Range, Txn

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send
    from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

    from coordinator.server.serving import Serving

KEYS: Final = "/v2/keys"
_METHODS: Final = ("HEAD", "GET", "PUT", "POST", "DELETE")
_FORM_TYPE: Final = b"application/x-www-form-urlencoded"


class V2Api:
    """Serves etcd's v2 API on one member."""

    def __init__(self, serving: Serving) -> None:
        self._serving, self._member = serving, serving.node
        self._callers, self._writer = Callers(serving), Writer(serving)
        self._history = History(serving.node)

    async def serve(
        self, cycle: RequestResponseCycle, scope: Scope, receive: Receive, send: Send
    ) -> None:
        """Serve a request; with its cycle bound, this is an ASGI application."""
        try:
            reply = await self._route(cycle, scope, receive)
        except ClientDisconnect:
            return
        except V2Error as error:
            reply = error.reply(self._member.revision)
        except Exception as error:
            reply = translated(
                error if isinstance(error, CoordinatorError) else internal_error(error)
            )
            drop_tracebacks(error)
        reply.headers = (*reply.headers, (b"x-etcd-cluster-id", b"%x" % self._member.cluster_id))
        needs_care = cycle.flow.write_paused or not cycle.keep_alive or cycle.more_body
        if isinstance(reply, Wait) or needs_care or scope["method"] == "HEAD":
            await reply(scope, receive, send)
        elif not cycle.disconnected:
            write_response(cycle, reply.encoded(cycle.default_headers))

    async def _route(
        self, cycle: RequestResponseCycle, scope: Scope, receive: Receive
    ) -> Reply | Wait:
        method, query, path = scope["method"], scope["query_string"], scope["path"]
        clean = posixpath.normpath(path)
        if clean != path.removesuffix("/"):
            location = quote(clean + "/" * (path.endswith("/") and clean != "/")).encode()
            return Reply(301, b"", ((b"location", location + (query and b"?" + query)),))
        caller, body = await self._receive(cycle, scope, receive)
        if clean != KEYS and not clean.startswith(KEYS + "/"):
            return members.answer(self._member, method, clean)
        if method not in _METHODS:
            allow = b"allow", ",".join(_METHODS).encode()
            if method == "OPTIONS":
                return Reply(200, b"", (allow,))
            return Reply(405, b"Method Not Allowed\n", (TEXT, allow))
        form = forms.parse(method, clean.removeprefix(KEYS), query, body)
        if method in ("GET", "HEAD"):
            return await self._read(scope, form, caller)
        await self._serving.leader_wait.until_found()
        revision, result = await self._writer.change(form, caller)
        status = 201 if result.prev_node is None else 200
        if form.no_value and method != "DELETE":
            result = Result(result.action)
        return Reply(status, json_line(result), self._headers(revision))

    async def _receive(
        self, cycle: RequestResponseCycle, scope: Scope, receive: Receive
    ) -> tuple[Caller, bytes]:
        """Return the caller and the form in the body; as in etcd, any other body is ignored."""
        member = self._member
        try:
            caller = await self._callers.identify(scope)
        except CoordinatorError:
            await discard_body(
                member, Caller(origin=origin_of(scope)), Request(scope, receive).stream()
            )
            raise
        if cycle.more_body or untrusted_account(member, caller):
            body = await admitted_body(member, caller, Txn, Request(scope, receive).stream())
        else:
            body, cycle.body = bytes(cycle.body), bytearray()
        if scope["method"] not in ("PUT", "POST"):
            return caller, b""
        is_form = dict(scope["headers"]).get(b"content-type", b"").lower().startswith(_FORM_TYPE)
        return caller, body if is_form else b""

    async def _read(self, scope: Scope, form: forms.Form, caller: Caller) -> Reply | Wait:
        serving, member = self._serving, self._member
        serving.dispatcher.accounts.count(address_of(caller.origin))
        if form.quorum or form.wait:
            await serving.leader_wait.until_found()
            await fresh(member)
        else:
            try:
                await fresh(member)
            except Unavailable:  # Programs rely on such reads while the cluster has no quorum.
                await fresh(member, serializable=True)
        if member.machine.auth.enabled:
            key = key_of(form.path)
            authorize(member, caller, Range(key, end_of(key)))
        if form.wait and not form.quorum:  # With both, etcd answers at once.
            wait = Wait(serving, self._history, form, caller, self._headers(member.revision))
            await wait.open(scope)
            return wait
        serving.dispatcher.count(Range)
        revision, shown = await tree.read(member, form.path, recursive=form.recursive)
        return Reply(200, json_line(Result("get", shown)), self._headers(revision))

    def _headers(self, revision: int) -> tuple[Header, ...]:
        status = self._member.replica.status
        return (
            JSON,
            (b"x-etcd-index", b"%d" % revision),
            (b"x-raft-index", b"%d" % status.committed),
            (b"x-raft-term", b"%d" % status.term),
        )
