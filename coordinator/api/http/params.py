"""Requests with all their fields in one JSON object, as the named WebSocket protocol sends them.

The object is validated and converted like an HTTP body. It also has the fields that an HTTP route
takes from its path or query, and those that only a WebSocket can use.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pydantic import BaseModel, ValidationError

from coordinator.api.element_counts import check_counts
from coordinator.api.http.conversion import plan_of, struct_of
from coordinator.api.http.models import invalid_field, params_model
from coordinator_sdk.protocol.requests import BaseRequest, items_of
from coordinator_sdk.protocol.tickets import TicketState
from coordinator_sdk.protocol.topics import Retention, TopicCreate

if TYPE_CHECKING:
    from collections.abc import Mapping

    from msgspec import Struct

    from coordinator.api.registry import Operation

MEMBER_FIELDS: Final = frozenset({"password_hash", "secret_hash", "verified_at"})
"""Fields of requests that only the member fills in."""


def implied_defaults(kind: type[Struct]) -> dict[str, Any]:
    """Return the values of fields that a client may omit although the struct requires them."""
    required = {part.name for part in plan_of(kind).fields if part.default is None}
    return {"namespace": "default"} if "namespace" in required else {}


def stream_items(kind: type[BaseRequest[Any]]) -> tuple[type[Struct], ...]:
    """Return the item types of a request's stream, including that of a followed ticket."""
    return items_of(kind) or ((TicketState,) if "follow" in kind.__struct_fields__ else ())


def mark_unset_limits(request: TopicCreate, retention: Mapping[str, Any]) -> None:
    """Make a request keep the limits that its JSON omits, and reset those that are null."""
    for name in Retention.__struct_fields__:
        if name not in retention:
            request.keep = [*request.keep, name]
        elif retention[name] is None:
            request.reset = [*request.reset, name]


class ParamsReader:
    """Builds requests from their parameters; an operation's model is built on first use.

    Attributes:
        kinds: The request types by the name of their operation.
    """

    def __init__(self, operations: Mapping[type[Any], Operation], ops_max: int) -> None:
        self._ops_max = ops_max
        self._operations = operations
        self._models: dict[type[Struct], type[BaseModel]] = {}
        self.kinds = {str(kind.__struct_config__.tag): kind for kind in operations}

    def model(self, kind: type[Struct]) -> type[BaseModel]:
        """Return the model that validates and documents the parameters of an operation."""
        model = self._models.get(kind)
        if model is None:
            route = self._operations[kind].route
            defaults = {**implied_defaults(kind), **(route.defaults if route else {})}
            descriptions = route.descriptions if route else {}
            model = self._models[kind] = params_model(kind, MEMBER_FIELDS, descriptions, defaults)
        return model

    def read(self, kind: type[Struct], params: dict[str, Any]) -> Struct:
        """Build a request.

        Raises:
            InvalidRequest: A field is unknown, missing or of the wrong type; the error names it.
        """
        check_counts(kind, params, self._ops_max)
        try:
            body = self.model(kind).model_validate(params)
        except ValidationError as error:
            problem = error.errors(include_url=False, include_context=False, include_input=False)[0]
            raise invalid_field(problem["loc"], problem["msg"], "params") from None
        request = struct_of(kind, body)
        if isinstance(request, TopicCreate) and request.retention is not None:
            mark_unset_limits(request, params["retention"])
        return request
