"""Keep background work out of the trace that happened to be current when the work was set up."""

from __future__ import annotations

import sys
from contextlib import suppress
from contextvars import Context, copy_context


def context_without_span() -> Context:
    """Return a copy of the caller's context in which no OpenTelemetry span is current.

    Create a task inside the copy's ``run``, because not every task factory accepts ``context``.
    """
    context = copy_context()
    # There is no span unless the application has imported the library, and has finished doing so.
    with suppress(KeyError, AttributeError):
        trace = sys.modules["opentelemetry.trace"]
        attach = sys.modules["opentelemetry.context"].attach
        if trace.get_current_span() is not trace.INVALID_SPAN:
            context.run(attach, trace.set_span_in_context(trace.INVALID_SPAN))
    return context
