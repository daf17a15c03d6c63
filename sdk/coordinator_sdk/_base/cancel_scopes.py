"""AnyIO's cancel scopes, in programs that have imported AnyIO; the SDK does not depend on it."""

from __future__ import annotations

import contextlib
import math
import sys
from typing import Any


def cancel_scope(*, shield: bool = False) -> Any:
    """Return a new ``anyio.CancelScope``, or else a context manager that yields None."""
    anyio = sys.modules.get("anyio")
    return contextlib.nullcontext() if anyio is None else anyio.CancelScope(shield=shield)


def is_scope_cancelled() -> bool:
    """Return whether the current task is inside a cancelled scope, and not shielded from it."""
    anyio = sys.modules.get("anyio")
    return anyio is not None and anyio.current_effective_deadline() == -math.inf
