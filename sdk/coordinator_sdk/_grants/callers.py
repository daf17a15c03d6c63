"""Identifies the flow of control that holds a grant through the synchronous client.

Re-entry and deadlock detection must know whether a request comes from the code that already holds a
grant. A thread does not answer that in a pool: a call can return while its ``with`` is still open,
as a generator does, and the thread then serves somebody else. The flow is therefore:

* in AnyIO's pool, the task that awaits the call. FastAPI runs the dependencies and the endpoint of
  one request as separate calls, one after another, and these may nest.
* in a pool of the standard library or of Trio, the submitted call.
* otherwise, the thread or greenlet, as for `threading.RLock`.

asgiref runs calls in a thread that waits in ``async_to_sync``. These belong to that thread's flow,
so that a Django view nests in its middleware, but they are kept apart from each other.

Context variables cannot tell these apart: the standard pools run all calls in one context, and
AnyIO discards what a call sets. No pool has an API for its current call either, so it is read from
the frame of the pool's worker. References to it are weak, because they would otherwise keep an
abandoned generator, and so its grant, alive.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import re
import sys
import threading
import weakref
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from .. import _green

if TYPE_CHECKING:
    from types import FrameType

_AWAIT_SECONDS_MAX = 1.0
"""How long to wait for a blocked event loop to start awaiting the call that it has submitted."""
_ASGIREF = "asgiref.current_thread_executor"
EXECUTOR_CALL = ("concurrent.futures.thread", "_WorkItem.run")
_WORKERS = {
    EXECUTOR_CALL: "self",
    ("multiprocessing.pool", "worker"): "task",
    ("anyio._backends._asyncio", "WorkerThread._run_job"): "future",
    ("anyio._backends._asyncio", "WorkerThread.run"): "future",  # Before AnyIO 4.17.
    ("trio._core._thread_cache", "WorkerThread._handle_job"): "fn",
    (_ASGIREF, "_WorkItem.run"): "self",
}
"""For the module and name of each pool's worker function, the variable with the current call."""

_THREAD_NAME = re.compile(r"[\w .:-]{0,48}", re.ASCII)
"""The start of a thread's name that is valid in the name of an owner."""

_thread = threading.local()


def _thread_name() -> str:
    """Return the name that this thread had when it first asked."""
    if _green.library() is not None:
        return "thread"
    if not hasattr(_thread, "name"):
        # `current_thread` would register a foreign thread, which then seems to run until the exit.
        names = {each.ident: each.name for each in threading.enumerate()}
        valid = _THREAD_NAME.findall(names.get(threading.get_ident(), ""))[0]
        _thread.name = valid.strip() or "thread"
    return str(_thread.name)


@dataclass(frozen=True, slots=True)
class ThreadCaller:
    """A caller of the synchronous client; callers of one flow of control are equal.

    Attributes:
        flow: Identifies the flow.
        call: The future of the AnyIO call that it runs in, if any.
        task: The task that it runs in, if its thread has an event loop.
        nested: The calls of asgiref that it runs in, the outermost first.
        thread: The ID of its thread.
        name: The name of its thread.
    """

    flow: object
    call: weakref.ref[asyncio.Future[Any]] | None = field(default=None, compare=False)
    task: weakref.ref[asyncio.Task[Any]] | None = field(default=None, compare=False)
    nested: tuple[object, ...] = field(default=(), compare=False)
    # The function is looked up late, because gevent and eventlet replace it.
    thread: int = field(default_factory=lambda: threading.get_ident(), compare=False)
    name: str = field(default_factory=_thread_name, compare=False)


class _Flow:
    """Stands for a thread or greenlet, and lives as long as that does."""


def current_caller() -> ThreadCaller:
    """Identify the code that is calling the synchronous client; runs in the calling thread."""
    call, nested = _pool_calls()
    if isinstance(call, asyncio.Future):
        return replace(_anyio_caller(call), nested=nested)
    task = current_task_ref()
    if call is None:
        # Unlike a thread's id, this object is not reused once the thread has ended.
        call = vars(_thread_or_greenlet(task)).setdefault("_coordinator_flow", _Flow())
    flow = call[:2] if isinstance(call, tuple) else weakref.ref(call)
    hash(flow)  # A weak reference can be hashed only while its referent lives, and then keeps that.
    return ThreadCaller(flow, task=task, nested=nested)


def _thread_or_greenlet(task: object) -> object:
    """Return an object that belongs to the calling thread or greenlet alone."""
    if (green := _green.library()) is not None:
        # A `threading.local` that was created before the patching is shared by all greenlets.
        return green.getcurrent()
    greenlet = sys.modules.get("greenlet")
    # A task's greenlets, such as those of SQLAlchemy, are a part of that task.
    if task is None and greenlet is not None and greenlet.getcurrent().parent is not None:
        return greenlet.getcurrent()
    return _thread


def current_task_ref() -> weakref.ref[asyncio.Task[Any]] | None:
    """Return a weak reference to the current task; None outside a task."""
    try:
        task = asyncio.current_task()
    except RuntimeError:  # No event loop runs in this thread.
        return None
    return None if task is None else weakref.ref(task)


def name_of(caller: object) -> str:
    """Return the name of a caller's thread, or else that of the current task."""
    if isinstance(caller, ThreadCaller):
        return caller.name
    task = asyncio.current_task()
    return task.get_name()[:48] if task else "task"


def waits_for(holder: object, caller: object) -> bool:
    """Return whether a holder cannot continue while an equal caller waits.

    It can if it is another call of asgiref, or if it is a call that its task has abandoned, as
    that runs on in its own thread.
    """
    if not isinstance(holder, ThreadCaller) or not isinstance(caller, ThreadCaller):
        return True
    if holder.call is caller.call:
        # A task that waits blocks all other tasks of its event loop.
        are_tasks = holder.task is not None and caller.task is not None
        return are_tasks or _is_nested(holder, caller)
    calls = [each.call() for each in (holder, caller) if each.call is not None]
    return not any(call is not None and is_abandoned(call) for call in calls)


def encloses(holder: object, caller: object) -> bool:
    """Return whether an equal caller runs inside the holder's body, and so may re-enter.

    It does not if the holder is another task on the event loop of the caller's thread.
    """
    if not isinstance(holder, ThreadCaller) or not isinstance(caller, ThreadCaller):
        return True
    task = None if holder.task is None or holder.task is caller.task else holder.task()
    return task is None or task.done()


def has_ended(caller: object) -> bool:
    """Return whether a caller is a task, thread or pooled call that is known to have ended."""
    if isinstance(caller, ThreadCaller):
        return isinstance(caller.flow, weakref.ref) and caller.flow() is None
    return isinstance(caller, asyncio.Task) and caller.done()


def lifetime_of(caller: ThreadCaller) -> weakref.ref[object] | None:
    """Return a reference that dies with a waiting caller's thread; None for a call in a pool."""
    flow = caller.flow
    return flow if isinstance(flow, weakref.ref) and isinstance(flow(), _Flow) else None


def _is_nested(one: ThreadCaller, other: ThreadCaller) -> bool:
    """Return whether neither caller is in a call of asgiref that is beside one of the other's."""
    return all(mine is theirs for mine, theirs in zip(one.nested, other.nested, strict=False))


def _pool_calls() -> tuple[object, tuple[object, ...]]:
    """Return the call that this thread runs for a pool, if any, and asgiref's calls within it."""
    nested: tuple[object, ...] = ()
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        if (variable := _WORKERS.get((module, frame.f_code.co_qualname))) is not None:
            variables = frame.f_locals
            call = variables.get(variable)
            if type(variables) is dict:  # Before Python 3.13, a copy that the frame would keep.
                variables.clear()
            if module != _ASGIREF:
                return call, nested
            nested = (weakref.ref(call), *nested)
        frame = frame.f_back
    return None, nested


def _anyio_caller(future: asyncio.Future[Any]) -> ThreadCaller:
    """Return the caller for an AnyIO call; it stays the same if the call is abandoned later."""
    call = weakref.ref(future)
    caller: ThreadCaller | None = getattr(_thread, "anyio_caller", None)
    if caller is None or caller.call is not call:
        task = _submitting_task(future)
        caller = _thread.anyio_caller = ThreadCaller(weakref.ref(task or future), call)
        hash(caller)
    return caller


def _submitting_task(future: asyncio.Future[Any]) -> asyncio.Task[Any] | None:
    """Return the task that has submitted an AnyIO call, unless it has abandoned the call."""
    task = awaiting_task(future)
    if task is not None or future.done():
        return task
    # The worker can start before the task has reached its `await`.
    has_turned = threading.Event()
    with contextlib.suppress(RuntimeError):  # The loop has been closed.
        future.get_loop().call_soon_threadsafe(has_turned.set)
        has_turned.wait(_AWAIT_SECONDS_MAX)
    return awaiting_task(future)


def is_abandoned(future: asyncio.Future[Any]) -> bool:
    """Return whether the task that has submitted an AnyIO call has stopped waiting for it."""
    return future.cancelled() or (awaiting_task(future) is None and not future.done())


def awaiting_task(future: object) -> asyncio.Task[Any] | None:
    """Return the task that awaits a future, directly or through a function of asyncio."""
    for callback, _ in getattr(future, "_callbacks", None) or ():
        if isinstance(task := getattr(callback, "__self__", None), asyncio.Task):
            return task
        # Since 4.17, AnyIO calls `asyncio.wait`, in which the task awaits a second future.
        if inspect.isfunction(callback) and callback.__module__ == "asyncio.tasks":
            variables = inspect.getclosurevars(callback).nonlocals
            return awaiting_task(variables.get("waiter") or variables.get("outer"))  # Or `gather`.
        if isinstance(callback, partial) and callback.func.__module__ == "asyncio.tasks":
            return awaiting_task(next(iter(callback.args), None))  # `wait_for` before Python 3.12.
    return None
