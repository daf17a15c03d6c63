"""Base classes of the parts of a client, such as `Client.kv` and `Client.locks`."""

from __future__ import annotations

import asyncio
import logging
from importlib import import_module
from typing import TYPE_CHECKING, Any

from .._base.spans import context_without_span
from .._base.unused_warnings import ExplainsAttributes
from .._workers.slot import enclosing_slots, leave_slots

if TYPE_CHECKING:
    from collections.abc import Callable

    from .._connection.connection import ClusterConnection
    from ..client import Client
    from ..errors import CoordinatorError
    from ..sessions import Sessions

REMIND_SECONDS = 5.0
"""How long handlers and schedules may wait for ``connect()`` before a warning says so."""
UNSTARTED = (
    "a client has handlers or schedules, but they have not been started: call connect() or use the "
    "client in a `with` block; in a server that forks, do so in each worker"
)


class ClientPart(ExplainsAttributes):
    """A part of a client; the client replaces its connection after a fork or in a new loop."""

    _client: Callable[[], Client]
    """Returns the client, to which a part refers only weakly."""

    def __init__(self, connection: ClusterConnection, sessions: Sessions, namespace: str) -> None:
        self._connection = connection
        self._sessions = sessions
        self._namespace = namespace
        self._answers: list[asyncio.Future[CoordinatorError | None]] = []
        """The cluster's first answer to each worker, unless its decorator has reported that."""

    def _start_workers(self) -> None:
        """Start the part's background work, if any; called when the client has connected."""

    def _remind_later(self) -> None:
        """Warn if the part's background work, if any, is not started soon."""

    async def _stop_workers(self, within: float) -> None:
        """End the part's background work, if any; called before the client's sessions end."""

    def _settle(self) -> None:
        """Send what the part has held back; called after all parts have ended their work."""


class WorkerPart(ClientPart):
    """A part that runs a background task for each registered function while it is connected."""

    def __init__(self, connection: ClusterConnection, sessions: Sessions, namespace: str) -> None:
        super().__init__(connection, sessions, namespace)
        self._starters: list[Callable[[], asyncio.Task[None]]] = []
        self._served: ClusterConnection | None = None
        """The connection for which the tasks were started."""
        self._worker_tasks: list[asyncio.Task[None]] = []

    def _add_task(self, start: Callable[[], asyncio.Task[None]]) -> None:
        """Start a task now if the client is connected, and whenever it gets a new connection."""
        self._starters.append(start)
        if self._served is self._connection:
            self._start_task(start)
        elif self._connection.is_begun and len(self._starters) == 1:
            self._remind_later()

    def _remind_later(self) -> None:
        def remind() -> None:
            if self._served is None and not self._connection.closed:
                logging.getLogger("coordinator_sdk").warning(UNSTARTED)

        if self._starters and not self._connection.own_loop.is_closed():
            self._connection.own_loop.call_later(REMIND_SECONDS, remind)

    def _expect_answer(self) -> Callable[[CoordinatorError | None], None]:
        """Return what a new worker calls once it is accepted, or with its final refusal."""
        answer: asyncio.Future[CoordinatorError | None] = self._connection.loop.create_future()
        self._answers.append(answer)

        def answered(refusal: CoordinatorError | None) -> None:
            if not answer.done():
                answer.set_result(refusal)
                if refusal is not None and answer in self._answers:
                    self._connection.workers.cancel_block(refusal)
            elif (
                refusal is None
                and answer.result()
                and not self._connection.workers.has_cancelled_block
            ):
                # A missing permission has been granted. A canceled block must still raise it.
                self._answers = [each for each in self._answers if each is not answer]

        return answered

    def _start_task(self, start: Callable[[], asyncio.Task[None]]) -> None:
        workers = self._connection.workers
        if not workers.is_stopping:
            workers.expect_workers()
            context = context_without_span()
            context.run(leave_slots)  # A handler may register another one.
            self._worker_tasks.append(context.run(start))

    def _start_workers(self) -> None:
        """Start all tasks; called when the client has connected."""
        if self._served is not self._connection:
            self._served = self._connection
            self._worker_tasks, self._answers = [], []
            for start in self._starters:
                self._start_task(start)

    async def _stop_workers(self, within: float) -> None:
        """Cancel the tasks, and wait up to ``within`` seconds for them to clean up."""
        if enclosing_slots():
            return  # The caller may belong to one of them; they end with the connection.
        # The tasks of an earlier event loop have ended with it.
        loop, caller = asyncio.get_running_loop(), asyncio.current_task()
        tasks = [
            task for task in self._worker_tasks if task is not caller and task.get_loop() is loop
        ]
        for slot in self._connection.workers.slots:
            slot.is_cut_off |= slot.is_task_running
        running = [task for task in tasks if task.cancel()]
        if running:
            await asyncio.wait(running, timeout=within)


class LazyPart:
    """Creates a part of a client, and imports its module, on first use.

    Args:
        module: The module's name, relative to ``coordinator_sdk``.
        kind: The name of its class.
    """

    def __init__(self, module: str, kind: str) -> None:
        self._module = module
        self._kind = kind

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, client: Any, owner: type | None = None) -> Any:
        kind = getattr(import_module(self._module, "coordinator_sdk"), self._kind)
        if client is None:
            return kind  # Mocks and `help` inspect the client's class.
        # Another thread may have been first.
        return vars(client).setdefault(self._name, client._make_part(kind))


def lazy_part(module: str, kind: str) -> Any:
    """Declare a part of a client, as a `LazyPart`; type checkers go by its annotation."""
    return LazyPart(module, kind)
