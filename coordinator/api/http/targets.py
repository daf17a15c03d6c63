"""Check the URLs of requests: names with escaped slashes, and unknown query parameters."""

from __future__ import annotations

import re
from difflib import get_close_matches
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl, unquote

from starlette.routing import Match, Route

from coordinator.api.field_rules import invalid

if TYPE_CHECKING:
    from collections.abc import Collection

    from fastapi.dependencies.models import Dependant
    from starlette.types import Scope

_QUOTED_SLASH: Final = re.compile(rb"%2[Ff]")
_SLASH_PLACEHOLDER: Final = "\udc2f"
"""Replaces an escaped slash while routes are matched; no decoded path contains it."""
_ACCEPTS_EVENTS: Final = (b"accept", b"text/event-stream")
"""The header that ``EventSource`` sends."""
NAME_CHARACTERS_MAX: Final = 100


class TargetRoute(Route):
    """A route in whose path an escaped slash is part of a name.

    So ``/locks/jobs%2Ftickets%2F5`` is the lock ``jobs/tickets/5``, and not ticket 5 of the lock
    ``jobs``.
    """

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        """Match a request, without splitting its path at escaped slashes."""
        if b"%2" not in scope["raw_path"]:
            return super().matches(scope)
        plain = scope["path"]
        parts = _QUOTED_SLASH.split(scope["raw_path"])
        scope["path"] = _SLASH_PLACEHOLDER.join(unquote(part.decode("latin-1")) for part in parts)
        try:
            match, child_scope = super().matches(scope)
        finally:
            scope["path"] = plain
        if match is not Match.NONE:
            names = child_scope["path_params"]
            child_scope["path_params"] = {
                name: names[name].replace(_SLASH_PLACEHOLDER, "/") for name in names
            }
        return match, child_scope


class Parameters:
    """The query parameters of a route.

    Args:
        dependant: FastAPI's analysis of the route.
        is_stream: Whether the route responds with a stream.
    """

    def __init__(self, dependant: Dependant, *, is_stream: bool) -> None:
        self._is_stream = is_stream
        self._query_names = tuple(field.alias for field in dependant.query_params)
        models = [field.field_info.annotation for field in dependant.body_params]
        self._in_body = {name for model in models for name in getattr(model, "model_fields", ())}

    def check(self, scope: Scope) -> None:
        """Check that the route knows every query parameter.

        Raises:
            InvalidRequest: A parameter is unknown, and its name does not begin with ``_``.
        """
        if query := scope["query_string"]:
            lacks_stream = not self._is_stream and _ACCEPTS_EVENTS in scope["headers"]
            check_parameters(query, self._query_names, self._in_body, lacks_stream=lacks_stream)


def check_parameters(
    query: bytes,
    names: Collection[str],
    in_body: Collection[str] = frozenset(),
    *,
    lacks_stream: bool = False,
) -> None:
    """Check that every query parameter is known, and suggest the nearest name.

    Args:
        query: The query of a request.
        names: The route's query parameters.
        in_body: The fields of the route's body.
        lacks_stream: Whether the request asks for a stream, which the route does not provide.

    Raises:
        InvalidRequest: A parameter is unknown, and its name does not begin with ``_``.
    """
    for name, _ in parse_qsl(query.decode("latin-1"), keep_blank_values=True):
        if name in names or name.startswith("_"):
            continue
        shown = name[:NAME_CHARACTERS_MAX]
        if lacks_stream:
            hint = "it does not stream, so use one that does, such as /v1/topics/NAME/subscribe"
        elif name in in_body:
            hint = "it belongs in the body"
        elif nearest := get_close_matches(shown, names, 1):
            hint = f"did you mean {nearest[0]!r}?"
        else:
            hint = f"it accepts {', '.join(names) or 'none'}"
        raise invalid(shown, f"unknown query parameter for this route; {hint}")
