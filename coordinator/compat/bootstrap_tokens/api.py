"""The API of discovery: request checks, operations and HTTP routes.

After a token expires, its URL returns status 410 for a day, and 404 after that. A member that
restarts with the same peer URLs keeps its registration. Once the cluster is complete, further
registrations are rejected. A member sends its credentials to the token's server only after an
anonymous request is refused, and never follows redirects.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from typing import Annotated
from urllib.parse import quote

from fastapi import Query as InQuery
from fastapi import Request, Response

from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import invalid
from coordinator.api.http.models import Int64
from coordinator.api.http.routes import (
    ALWAYS,
    CHANGES,
    DEFAULT_NAMESPACE,
    answer_headers,
    call,
    documented,
    new_router,
)
from coordinator.api.login.caller import Caller
from coordinator.api.reading import KeyRange, View
from coordinator.api.registry import Change, Query
from coordinator.api.route import Route
from coordinator.compat.bootstrap_tokens import model
from coordinator.compat.bootstrap_tokens.commands import DOMAIN
from coordinator.node.bootstrap.initial_cluster import peer_url
from coordinator_sdk import errors
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.discovery import (
    PATH,
    DiscoveryGet,
    DiscoveryInfo,
    DiscoveryNew,
    DiscoveryRegister,
)

router = new_router("Discovery")
URLS_MAX = 8
"""Most peer URLs that one member may register."""

_TOKEN = re.compile(r"[0-9a-f]{32}\Z")
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}\Z")


def _check_token(request: DiscoveryGet | DiscoveryRegister | DiscoveryNew) -> None:
    if not _TOKEN.match(request.token):
        raise invalid("token", "must be 32 lowercase hexadecimal digits")


def _check_new(request: DiscoveryNew) -> None:
    if not 1 <= request.size <= model.SIZE_MAX:
        raise invalid("size", f"must be from 1 to {model.SIZE_MAX} members")
    if request.token:
        _check_token(request)


def _choose_token(request: DiscoveryNew, caller: Caller, id: int) -> None:
    """Choose a token if the request has none; a retry gets the same one."""
    if request.token:
        return
    if not caller.client:
        request.token = secrets.token_hex(16)
        return
    seed = caller.client.to_bytes(8, "big") + id.to_bytes(8, "big")
    request.token = hashlib.blake2b(seed, digest_size=16, person=b"discovery").hexdigest()


def _check_register(request: DiscoveryRegister) -> None:
    _check_token(request)
    if not request.member:
        raise invalid("member", "must be the id of a member")
    if not _NAME.match(request.name):
        raise invalid("name", "must be 1 to 63 letters, digits, dots, dashes or underscores")
    if not 1 <= len(request.peer_urls) <= URLS_MAX:
        raise invalid("peer_urls", f"must have from 1 to {URLS_MAX} URLs")
    for index, url in enumerate(request.peer_urls):
        field = f"peer_urls[{index}]"
        try:
            checked_url = peer_url(url)
        except ValueError as error:
            raise invalid(field, str(error)) from None
        if checked_url in request.peer_urls[:index]:
            raise invalid(field, f"{url} is listed twice")
        request.peer_urls[index] = checked_url


def _get(view: View, request: DiscoveryGet) -> DiscoveryInfo:
    return model.token_view(view, request.namespace, request.token)


def _get_ranges(request: DiscoveryGet) -> list[KeyRange]:
    key = model.token_key(request.namespace, request.token)
    return [(key, key + b"\0"), model.members(request.namespace, request.token)]


@router.get(
    "/discovery/new",
    summary="Create a discovery token and return its URL as plain text",
    operation_id="discovery_new_url",
    responses=documented(
        {"text/plain": {"schema": {"type": "string"}}},
        200,
        [*ALWAYS, *CHANGES, errors.PermissionDenied],
    ),
)
async def _new(
    request: Request,
    size: Annotated[
        Int64, InQuery(strict=False, description=f"Cluster size, from 1 to {model.SIZE_MAX}.")
    ] = 3,
    namespace: str = DEFAULT_NAMESPACE,
) -> Response:
    """Answer with the token's URL alone, as plain text."""
    # Any page can make a browser fetch this URL as an image; the header reveals that.
    if request.headers.get("sec-fetch-site") in ("cross-site", "same-site"):
        raise PermissionDenied(
            "origin: cross-origin requests may not create tokens", field="origin"
        )
    revision, result = await call(request, DiscoveryNew(namespace, size))
    url = f"{request.url.scheme}://{request.url.netloc}{PATH}{result.token}"
    if namespace != DEFAULT_NAMESPACE:
        url += f"?namespace={quote(namespace, safe='')}"
    headers = answer_headers(request)
    headers |= {"coordinator-revision": str(revision), "cache-control": "no-store"}
    return Response(url, 200, headers, "text/plain; charset=utf-8")


API = DomainApi(
    DOMAIN,
    {
        DiscoveryNew: Change(
            _check_new,
            _choose_token,
            route=Route(
                "POST /discovery",
                "Create a discovery token",
                raises=(errors.AlreadyExists,),
                status=201,
                example={"size": 3},
                descriptions={"token": "32 hexadecimal digits; generated if omitted."},
            ),
        ),
        DiscoveryRegister: Change(
            _check_register,
            route=Route(
                "PUT /discovery/{token}/{member}",
                "Register as a member of the new cluster",
                raises=(errors.NotFound, errors.Gone, errors.AlreadyExists, errors.Conflict),
                example={"name": "a", "peer_urls": ["http://10.0.0.5:2380"]},
            ),
        ),
        DiscoveryGet: Query(
            _get,
            _check_token,
            _get_ranges,
            route=Route(
                "GET /discovery/{token}",
                "Read a discovery token and its registered members",
                raises=(errors.NotFound, errors.Gone),
            ),
        ),
    },
    other_routes=(router,),
)
