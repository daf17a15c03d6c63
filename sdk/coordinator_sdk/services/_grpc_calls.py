"""What a synchronous gRPC channel returns for calls that have not reached an instance."""

from __future__ import annotations

import contextvars
import threading
from concurrent.futures import Future, InvalidStateError
from typing import TYPE_CHECKING, Any, NoReturn, Self

import grpc

from .._connection.clock import now
from ..errors import ClientClosed

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType


class NotReached(grpc.RpcError, grpc.Call, grpc.Future):  # type: ignore[type-arg]
    """No instance of a service can be reached.

    Like grpcio's own errors, it is also the ended call, its future and its stream of responses.
    """

    def __init__(self, reason: str, code: grpc.StatusCode = grpc.StatusCode.UNAVAILABLE) -> None:
        super().__init__(reason)
        self._reason, self._code = reason, code

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._reason

    def debug_error_string(self) -> str:
        return self._reason

    def initial_metadata(self) -> tuple[()]:
        return ()

    def trailing_metadata(self) -> tuple[()]:
        return ()

    def is_active(self) -> bool:
        return False

    def time_remaining(self) -> Any:
        return None

    def add_callback(self, callback: Callable[[], object]) -> bool:
        return False

    def cancel(self) -> bool:
        return False

    def cancelled(self) -> bool:
        return False

    def running(self) -> bool:
        return False

    def done(self) -> bool:
        return True

    def result(self, timeout: float | None = None) -> NoReturn:
        raise self.exception()

    def exception(self, timeout: float | None = None) -> Exception:
        if self.cancelled():
            raise grpc.FutureCancelledError
        return self

    def traceback(self, timeout: float | None = None) -> TracebackType | None:
        return self.exception().__traceback__

    def add_done_callback(self, fn: Callable[[Any], object]) -> None:
        fn(self)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> NoReturn:
        raise self


class _Cancelled(NotReached):
    """A call that was cancelled while it waited for an instance."""

    def cancelled(self) -> bool:
        return True


class WaitingCall(grpc.Call, grpc.Future):  # type: ignore[type-arg]
    """A future or stream with ``wait_for_ready``, which waits for an instance in its own thread.

    Args:
        start: Starts the real call; its argument says whether the caller has cancelled.
        deadline: When the call times out; infinite if never.
    """

    def __init__(self, start: Callable[[Callable[[], bool]], Any], deadline: float) -> None:
        self._deadline = deadline
        self._started: Future[Any] = Future()
        threading.Thread(
            target=contextvars.copy_context().run,
            args=(self._run, start),
            name="coordinator-grpc-call",
            daemon=True,
        ).start()

    def _run(self, start: Callable[[Callable[[], bool]], Any]) -> None:
        try:
            call = start(self._started.done)
        except NotReached as error:
            call = error
        except ClientClosed as error:
            call = NotReached(error.message, grpc.StatusCode.CANCELLED)
        except Exception as error:
            call = NotReached(repr(error), grpc.StatusCode.INTERNAL)
        if not self._adopt(call):
            call.cancel()

    def _adopt(self, call: Any) -> bool:
        """Delegate to a call from now on; return False if another one came first."""
        try:
            self._started.set_result(call)
        except InvalidStateError:
            return False
        return True

    def _outcome(self, method: str, timeout: float | None) -> Any:
        began_at = now()
        try:
            call = self._started.result(timeout)
        except TimeoutError:
            raise grpc.FutureTimeoutError from None
        remaining = None if timeout is None else max(0.0, began_at + timeout - now())
        return getattr(call, method)(remaining)

    def code(self) -> Any:
        return self._started.result().code()

    def details(self) -> Any:
        return self._started.result().details()

    def initial_metadata(self) -> Any:
        return self._started.result().initial_metadata()

    def trailing_metadata(self) -> Any:
        return self._started.result().trailing_metadata()

    def is_active(self) -> bool:
        return not self.done()

    def time_remaining(self) -> Any:
        return None if self._deadline == float("inf") else max(0.0, self._deadline - now())

    def add_callback(self, callback: Callable[[], object]) -> bool:
        if self.done():
            return False
        self.add_done_callback(lambda _: callback())
        return True

    def cancel(self) -> bool:
        cancelled = _Cancelled("the call was cancelled", grpc.StatusCode.CANCELLED)
        return self._adopt(cancelled) or bool(self._started.result().cancel())

    def cancelled(self) -> bool:
        return self._started.done() and bool(self._started.result().cancelled())

    def running(self) -> bool:
        return not self.done()

    def done(self) -> bool:
        return self._started.done() and bool(self._started.result().done())

    def result(self, timeout: float | None = None) -> Any:
        return self._outcome("result", timeout)

    def exception(self, timeout: float | None = None) -> Any:
        return self._outcome("exception", timeout)

    def traceback(self, timeout: float | None = None) -> Any:
        return self._outcome("traceback", timeout)

    def add_done_callback(self, fn: Callable[[Any], object]) -> None:
        self._started.add_done_callback(
            lambda started: started.result().add_done_callback(lambda _: fn(self))
        )

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        return next(self._started.result())
