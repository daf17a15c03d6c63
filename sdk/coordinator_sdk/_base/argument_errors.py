"""Words errors in terms of the arguments that the caller wrote.

Requests carry times in milliseconds, in fields such as ``ttl_ms``. Callers pass ``ttl``, in
seconds.
"""

from __future__ import annotations

import functools
import inspect
import re
from typing import TYPE_CHECKING, Any, TypeVar, cast

from ..errors import CoordinatorError, InvalidRequest

if TYPE_CHECKING:
    from collections.abc import Callable

FunctionT = TypeVar("FunctionT", bound="Callable[..., Any]")
ErrorT = TypeVar("ErrorT", bound=CoordinatorError)

ACQUIRE_USAGE = "acquire(timeout=5) to wait, or try_acquire() to return False instead of waiting"

_ARGUMENTS = {"retention.max_age": "max_age", "back.delay": "delay", "expires": "ttl"}
"""The arguments whose name is not just that of the field without its unit."""
_INSTANTS = ("at_ms", "since_ms", "after_ms", "clock_ms", "expires_ms", "planned_ms")
"""Fields that are points in time, so that the numbers in their errors are not durations."""
_FOREIGN_ARGUMENTS = {
    "blocking": "a lock waits by default; to try once, pass timeout=0, or call try_acquire()",
    "blocking_timeout": "timeout= limits the wait, and a lock's time_limit= how long it is held",
}
"""What to write instead of the arguments that locks take in `threading` and redis-py."""
_FIELD = re.compile(r"\b([a-z_]+)_ms\b")
_MILLISECONDS = re.compile(
    r"(?<![\w.])(\d+)(?: ms\b| milliseconds\b|(?![\w.]| (?:day|hour|min|s\b|sec)))"
)


def shows_usage(usage: str) -> Callable[[FunctionT], FunctionT]:
    """Add an example to Python's error about a call that does not match the signature."""

    def decorate(function: FunctionT) -> FunctionT:
        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            try:
                return function(*args, **kwargs)
            except TypeError as error:
                if error.__traceback__ and not error.__traceback__.tb_next:  # It never started.
                    error.add_note(f"Usage: {usage}")
                    for name in kwargs.keys() & _FOREIGN_ARGUMENTS.keys():
                        error.args = (f"{error}; {_FOREIGN_ARGUMENTS[name]}",)
                raise

        @functools.wraps(function)
        async def call_async(*args: Any, **kwargs: Any) -> Any:
            return await call(*args, **kwargs)

        return cast("FunctionT", call_async if inspect.iscoroutinefunction(function) else call)

    return decorate


def name_argument(error: ErrorT) -> ErrorT:
    """Reword an `InvalidRequest` about a field in milliseconds, in place; return the error."""
    field = error.details.get("field")
    if not isinstance(error, InvalidRequest) or not str(field).endswith("_ms"):
        return error
    field = str(field)
    argument = _ARGUMENTS.get(field.removesuffix("_ms"), field.removesuffix("_ms"))
    error.details["argument"] = argument  # Programs compare "field", so it stays.
    if error.message.startswith(f"{field}: "):  # etcd's texts do not, and programs compare them.
        rule = _FIELD.sub(r"\1", error.message.removeprefix(f"{field}: "))
        if field.rpartition(".")[2] not in _INSTANTS:
            rule = _MILLISECONDS.sub(_as_seconds, rule.replace("a whole number ", ""))
        error.message = f"{argument}: {rule}"
        error.args = (error.message,)
    return error


def _as_seconds(match: re.Match[str]) -> str:
    seconds, milliseconds = divmod(int(match[1]), 1000)
    return f"{seconds}.{milliseconds:03}".rstrip("0").rstrip(".") + " s"
