"""Check the URLs of requests: names with escaped slashes, and unknown query parameters."""

from __future__ import annotations

import inspect
import re
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final, get_args
from urllib.parse import parse_qsl, unquote

from fastapi import Request
from pydantic import BaseModel
from starlette.routing import Match, Route

from coordinator.api.field_rules import invalid

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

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
    ``jobs``. Its endpoint must call `restore_slashes`.
    """

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        """Match a request, without splitting its path at escaped slashes."""
        if b"%2" not in scope["raw_path"]:
            return super().matches(scope)
        plain = scope["path"]
        parts = _QUOTED_SLASH.split(scope["raw_path"])
        scope["path"] = _SLASH_PLACEHOLDER.join(unquote(part.decode("latin-1")) for part in parts)
        try:
            return super().matches(scope)
        finally:
            scope["path"] = plain


def restore_slashes(scope: Scope) -> None:
    """Put the escaped slashes back into the path parameters that a `TargetRoute` has matched."""
    if b"%2" in scope["raw_path"]:
        parameters = Request(scope).path_params
        for name, value in parameters.items():
            parameters[name] = value.replace(_SLASH_PLACEHOLDER, "/")


def path_names(path: str) -> set[str]:
    """Return the names of the parameters in a route's path."""
    return set(re.findall(r"{(\w+)(?::\w+)?}", path))


class Parameters:
    """The parameters of a route, as the signature of its endpoint declares them.

    An argument that is a model is the body. Any other is in the query, unless it is the request or
    is named in the path.

    Args:
        path: The route's path.
        endpoint: The route's function.
        is_stream: Whether the route responds with a stream.

    Attributes:
        query_names: The names of the query parameters.
        body: The model of the JSON body, if there is one.
    """

    def __init__(self, path: str, endpoint: Callable[..., Any], *, is_stream: bool) -> None:
        self._is_stream = is_stream
        self.query_names: list[str] = []
        self.body: type[BaseModel] | None = None
        in_path = path_names(path)
        for name, argument in inspect.signature(endpoint, eval_str=True).parameters.items():
            kind, *_ = get_args(argument.annotation) or [argument.annotation]
            if isinstance(kind, type) and issubclass(kind, BaseModel):
                self.body = kind
            elif kind is not Request and name not in in_path:
                self.query_names.append(name)
        self._in_body = set(self.body.model_fields if self.body else ())

    def check(self, scope: Scope) -> None:
        """Check that the route knows every query parameter.

        Raises:
            InvalidRequest: A parameter is unknown, and its name does not begin with ``_``.
        """
        if query := scope["query_string"]:
            lacks_stream = not self._is_stream and _ACCEPTS_EVENTS in scope["headers"]
            check_parameters(query, self.query_names, self._in_body, lacks_stream=lacks_stream)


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
