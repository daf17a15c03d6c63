"""Log the status and duration of requests that belong to a sampled trace.

If OpenTelemetry is configured, FastAPI creates their spans.
"""

from __future__ import annotations

import logging
import time
from typing import TYPE_CHECKING

from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException

from coordinator.api.trace import TRACE, is_sampled
from coordinator_sdk.errors import CoordinatorError, InvalidRequest

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from fastapi import Response

logger = logging.getLogger("coordinator.api")


async def traced(operation: str, parent: str, answer: Awaitable[Response]) -> Response:
    """Serve a request as a part of its trace.

    Args:
        operation: The name of the operation.
        parent: Its trace parent.
        answer: Produces the response.
    """
    TRACE.set(parent)
    began = time.perf_counter()
    status = 500
    try:
        response = await answer
        status = response.status_code
    except CoordinatorError as error:
        status = error.http_status
        raise
    except HTTPException as error:
        status = error.status_code
        raise
    except RequestValidationError:
        status = InvalidRequest.http_status
        raise
    finally:
        if is_sampled(parent):
            fields = {"operation": operation, "status": status}
            fields["seconds"] = round(time.perf_counter() - began, 6)
            logger.info("%s: %d", operation, status, extra=fields)
    return response
