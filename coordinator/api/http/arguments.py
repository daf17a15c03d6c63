"""Validate the arguments of an endpoint with FastAPI's own fields, functions and errors.

FastAPI's general handler calls the same functions, but also solves dependencies, parses cookies and
visits every omitted parameter. No route needs that, and it costs more than a small operation.
"""

from __future__ import annotations

from copy import copy
from typing import TYPE_CHECKING, Any

from fastapi.dependencies.utils import request_body_to_args, request_params_to_args
from fastapi.exceptions import RequestValidationError
from pydantic_core import PydanticUndefined

if TYPE_CHECKING:
    from fastapi import Request
    from fastapi.dependencies.models import Dependant


async def arguments_of(request: Request, declared: Dependant) -> dict[str, Any]:
    """Return the arguments for an endpoint that takes the request, its path, query and JSON body.

    Raises:
        RequestValidationError: One is missing or invalid.
    """
    # Most parts of a path are plain text, which has nothing to validate.
    typed = [
        field
        for field in declared.path_params
        if field.field_info.annotation is not str or field.field_info.metadata
    ]
    values, errors = request_params_to_args(typed, request.path_params)
    query = request.query_params if request.scope["query_string"] else {}
    for field in declared.query_params:
        if field.alias in query or field.field_info.is_required():
            value, problems = request_params_to_args([field], request.query_params)
            values |= value
            errors += problems
        else:
            values[field.name] = copy(field.field_info.default)
    body: Any = None
    if declared.body_params:
        body = await request.json() if await request.body() else PydanticUndefined
        value, problems = await request_body_to_args(declared.body_params, body, False)
        values |= value
        errors += problems
    if errors:
        raise RequestValidationError(errors, body=body)
    return request.path_params | values | {"request": request}
