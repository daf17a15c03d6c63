"""Web applications: registered while they serve, drained before they stop.

`coordinated` is a lifespan for FastAPI, Starlette, Litestar and whatever else takes one.
`ServedPort` is its part that registers a port, for servers without a lifespan.
"""

from __future__ import annotations

import asyncio
import logging
import os
import random
import sys
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Any

from ._arguments import check_ttl, facts, texts, to_milliseconds
from ._instances.health import CHECK_EVERY, CHECK_FAILURES, health_check
from ._instances.registration import check_service
from ._instances.served_port import ServedPort, check_port
from ._instances.stop_signal import HeldSignal
from ._work import Work
from .client import Client
from .errors import (
    ClientClosed,
    ConnectFailed,
    CoordinatorError,
    InvalidRequest,
    OutcomeUnknown,
    SessionLost,
)
from .sessions import DEFAULT_TTL

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

    from ._instances.health import Check
    from ._instances.registration import Registration

    Function = Callable[..., Awaitable[Any]]
    Functions = Sequence[Function] | Mapping[str, Function]

__all__ = ["SERVICE_VARIABLE", "ServedPort", "coordinated"]

SERVICE_VARIABLE = "COORD_SERVICE"
"""Tells a process which service its parent, ``coordctl run``, registers for it."""
DRAIN_SECONDS = 3.0
CONNECT_SECONDS = 5.0
"""How long a start waits for the cluster."""
AGAIN_SECONDS = 1.0
"""After how long a task that has failed is started again; twice as long each time it fails."""
AGAIN_SECONDS_MAX = 60.0

_log = logging.getLogger("coordinator_sdk")


class coordinated:
    """A lifespan that makes an application an instance of a service.

    Example::

        orders = coordinated(service="orders", port=8001, leader_only=[send_outbox])
        app = FastAPI(lifespan=orders)

        @app.post("/orders")
        async def place(order: Order) -> None:
            await orders.client.topics.publish("orders.created", order.model_dump_json())

    The port is registered as soon as it takes connections, once for all workers. On SIGTERM the
    instance is drained: new requests go elsewhere, and only then does the server hear of the signal
    and close its port. Without the cluster the application serves all the same, and is registered
    later.

    Where there is a lifespan already, it goes into that one, behind what requests need::

        async with database, orders(app):
            yield
    """

    def __init__(
        self,
        *,
        service: str,
        port: int,
        address: str = "",
        instance: str = "",
        ttl: float = DEFAULT_TTL,
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        zone: str = "",
        version: str = "",
        weight: int = 1,
        drain: float = DRAIN_SECONDS,
        once: Functions = (),
        leader_only: Functions = (),
        required: bool = False,
        client: Callable[[], Client] | None = None,
        check: Check | None = None,
        every: float = CHECK_EVERY,
        failures: int = CHECK_FAILURES,
    ) -> None:
        """Describe the instance; nothing happens before the application starts.

        Args:
            service: Name of the service.
            port: The port at which others reach it.
            address: Where others reach it; unless given, the address from which this host reaches
                the cluster.
            instance: Its id; made of address, port and host unless given.
            ttl: Seconds after which the cluster removes it if its processes are gone.
            tags: Labels to find it by.
            metadata: Further facts, text to text.
            zone: Where it runs.
            version: Of the software.
            weight: Its share of traffic relative to others.
            drain: Seconds between draining and the end of the server, for clients to notice; 0 lets
                it end at once, and so does a server that reloads changed code.
            once: Asynchronous functions to run before the application takes requests. One process
                runs them for all that have the same ``version``; without a version every process
                does, one after the other. In a mapping, each key is the name of a job, which is
                done once and for all.
            leader_only: Asynchronous functions that run in one process of the whole fleet at a
                time, as long as the application runs. Should that process be cut off, they are
                cancelled, and another one goes on. One that raises is started again. One that
                returns is not, unless it was asked to leave; the next process runs it then. In a
                mapping, each key is the name of the election.
            required: Whether the application must not start without the cluster. Otherwise it does,
                after 5 seconds if there is something to do ``once``, which is then done later.
            client: Makes the client; `Client` with what the environment says, unless given.
            check: Tells whether the application can do its work; see `Services.register`.
            every: Seconds from one check to the next.
            failures: How many checks in a row have to fail.

        Functions that take an argument get what they may pass as ``guard=``.

        Raises:
            InvalidRequest: One of the arguments is not acceptable.
        """
        check_service(service)
        if client is not None and not callable(client):
            raise InvalidRequest(
                "client: expected a function that makes a client, such as "
                "`lambda: Client(namespace='shop')`: each start has one of its own",
                field="client",
            )
        check_port(port)
        check_ttl(ttl)
        health_check(check, every, failures)
        to_milliseconds(drain, "drain")
        self._service = service
        self._instance: dict[str, Any] = {
            "port": port,
            "address": address,
            "instance": instance,
            "ttl": ttl,
            "tags": texts(tags, "tags"),
            "metadata": facts(metadata, "metadata"),
            "zone": zone,
            "version": version,
            "weight": weight,
            "check": check,
            "every": every,
            "failures": failures,
        }
        self._drain_seconds = 0.0 if _is_reloading() else drain
        self._once = _named(once, "once", service)
        self._is_once_named = isinstance(once, Mapping)
        self._leader_only = _named(leader_only, "leader_only", service)
        self._required = required
        self._new_client = client or Client
        self._client: Client | None = None
        self._served: ServedPort | None = None

    @property
    def client(self) -> Client:
        """The client of the application that runs.

        Raises:
            ClientClosed: None runs.
        """
        if self._client is None:
            raise ClientClosed(f"the application of {self._service!r} does not run")
        return self._client

    @property
    def registration(self) -> Registration | None:
        """The registration, to set its status; None before, and under ``coordctl run``."""
        return None if self._served is None else self._served.registration

    def __call__(self, app: object = None) -> AbstractAsyncContextManager[None]:
        """Give the lifespan of one run of the application."""
        return self._run()

    @asynccontextmanager
    async def _run(self) -> AsyncIterator[None]:
        async with AsyncExitStack() as stack:
            self._client = client = self._new_client()
            stack.callback(self._forget)
            client._link.insists = False  # Whether to start without the cluster is decided here.
            await stack.enter_async_context(client)
            tasks = _Tasks()
            stack.push_async_callback(tasks.end)
            if self._once or self._required:
                await self._begin(client, tasks)
            if os.environ.get(SERVICE_VARIABLE) != self._service:
                served = ServedPort(client, self._service, **self._instance)
                self._served = await stack.enter_async_context(served)
            for name, function in self._leader_only.items():
                tasks.start(_lead(client, name, function))
            if self._served is not None and self._drain_seconds:
                stopping = _Tasks()
                stack.push_async_callback(stopping.end)

                async def stop() -> None:
                    tasks.cancel()  # Another process may lead from now on.
                    await served.drain(self._drain_seconds)
                    signal.pass_on()

                signal = stack.enter_context(HeldSignal(lambda: stopping.start(stop())))
            yield

    def _forget(self) -> None:
        self._client = self._served = None

    async def _begin(self, client: Client, tasks: _Tasks) -> None:
        """Do what comes first, now or as soon as there is a cluster.

        Raises:
            ConnectFailed: There is none, and the application must not start without it.
        """
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                await _wait_for_cluster(client, self._instance["ttl"])
        except TimeoutError:
            if self._required:
                raise ConnectFailed(
                    f"{self._service} does not start without the cluster, which has not answered "
                    f"for {CONNECT_SECONDS:g} s"
                ) from None
            names = ", ".join(self._once)
            _log.warning("%s starts without the cluster; later: %s", self._service, names)
            tasks.start(self._do_later(client))
        else:
            await self._do_once(client)

    async def _do_later(self, client: Client) -> None:
        await _wait_for_cluster(client, self._instance["ttl"])
        await self._do_once(client)

    async def _do_once(self, client: Client) -> None:
        version = self._instance["version"]
        for name, function in self._once.items():
            if self._is_once_named:
                await client.jobs.once(name, function)
            elif version:
                await client.jobs.once(f"{name}/{version}", function)
            else:
                async with client.locks.lock(name) as lock:
                    await Work(function, is_async=True).start(lock)


class _Tasks:
    """Tasks that end with the application."""

    def __init__(self) -> None:
        self._running: set[asyncio.Task[None]] = set()

    def start(self, work: Any) -> None:
        """Start one."""
        task = asyncio.ensure_future(work)
        self._running.add(task)
        task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        if not task.cancelled() and task.exception() is not None:
            _log.error("a task of the application has failed", exc_info=task.exception())

    def cancel(self) -> None:
        """Ask them to end."""
        for task in self._running:
            task.cancel()

    async def end(self) -> None:
        """Cancel them, and wait until they have ended."""
        self.cancel()
        if self._running:
            await asyncio.wait(list(self._running))


async def _wait_for_cluster(client: Client, ttl: float) -> None:
    """Wait until the cluster answers, however much longer that takes than a call may."""
    attempt = 0
    while True:
        try:
            await client.sessions.shared(ttl)
            return
        except CoordinatorError as error:
            if not (error.retryable or isinstance(error, OutcomeUnknown)):
                raise
        attempt += 1
        await asyncio.sleep(client._link.policy.pause(attempt, random.random))


async def _lead(client: Client, name: str, function: Function) -> None:
    """Run a function whenever this process leads."""
    work, pause = Work(function, is_async=True), AGAIN_SECONDS
    while True:
        try:
            await _wait_for_cluster(client, DEFAULT_TTL)
            async with client.elections.lead(name) as term:
                await work.start(term)
                if not term.asked_to_leave:
                    return
        except SessionLost:
            pause = AGAIN_SECONDS  # Another process leads, or soon will.
        except Exception:
            _log.exception("%s has failed, and is started again in %g s", name, pause)
            await asyncio.sleep(pause)
            pause = min(2 * pause, AGAIN_SECONDS_MAX)


def _named(functions: Any, field: str, service: str) -> dict[str, Function]:
    """Give functions names that are the same in all processes.

    Raises:
        InvalidRequest: One is no asynchronous function, or has no name of its own.
    """
    if isinstance(functions, Mapping):
        named = dict(functions)
    else:
        if callable(functions) or isinstance(functions, str):
            raise InvalidRequest(f"{field}: expected a list of functions", field=field)
        named = {}
        for function in functions:
            name = getattr(function, "__name__", "<lambda>")
            if name == "<lambda>" or f"{service}/{name}" in named:
                raise InvalidRequest(
                    f"{field}: {function!r} has no name of its own: write "
                    f'{field}={{"name": function}}',
                    field=field,
                )
            named[f"{service}/{name}"] = function
    for function in named.values():
        Work(function, is_async=True)
    return named


def _is_reloading() -> bool:
    """Tell whether the server starts anew with each change of the code, as developers want it."""
    return "--reload" in sys.argv or sys.argv[1:2] == ["dev"]
