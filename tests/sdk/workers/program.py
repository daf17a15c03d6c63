"""A program whose work ends once it is stopping; arguments: form, handler, URL, namespace."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import threading
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, cast

from coordinator_sdk import Client, sync
from coordinator_sdk.testing import free_port
from coordinator_sdk.web import coordinated

FORM, HANDLER, URL, NAMESPACE = sys.argv[1:]


def say(text: str) -> None:
    os.write(1, f"{text}\n".encode())


def exit_on_signal(*_: object) -> None:
    say("handler")
    sys.exit(3)


async def run_async() -> None:
    async def work(_: object) -> str:
        say("begun")
        while not client._connection.workers.is_stopping:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        async with other.locks.lock("late"):
            say("finished")
        return "done"

    stop = asyncio.Event()
    if HANDLER == "loop":
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with (
        Client(URL, namespace=NAMESPACE) as other,
        Client(URL, namespace=NAMESPACE) as client,
    ):
        await client.locks.lock("held", ttl=600).acquire()
        await other.topics.serve("idle").open()
        questions = await client.topics.serve("work").open()
        if HANDLER == "after":
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        say(f"ready {os.getpid()}")
        if HANDLER in ("loop", "after"):
            serving = asyncio.ensure_future(questions.handle(work))
            serving.add_done_callback(lambda task: task.cancelled() or task.exception())
            await stop.wait()
            say("handler")
        elif FORM == "async-ack":
            async with client.topics.consume("work", group="work") as consumer:
                async for message in consumer:
                    await work(message)
                    await message.ack()
        else:
            await questions.handle(work)


def run_sync() -> None:
    def work(_: object) -> str:
        say("begun")
        while not cast(Any, client)._inner._connection.workers.is_stopping:
            time.sleep(0.01)
        with client.locks.lock("late"):
            say("finished")
        return "done"

    client = sync.Client(URL, namespace=NAMESPACE)
    if FORM == "fork":
        parents = client.topics.serve("idle").open()
        if child := os.fork():
            _, status = os.waitpid(child, 0)
            parents.close()
            client.close()
            sys.exit(os.WTERMSIG(status))
    if FORM == "handler":
        client.topics.handler("work", group="work")(work)
    if FORM == "schedule":
        client.schedules.every("@yearly", "work")(work)
    with client:
        client.schedules.ready()
        client.locks.lock("held", ttl=600).acquire()
        questions = client.topics.serve("work").open() if FORM in ("sync", "fork") else None
        say(f"ready {os.getpid()}")
        if questions is not None:
            questions.handle(work)
        elif FORM == "sync-ack":
            with client.topics.consume("work", group="work") as consumer:
                for message in consumer:
                    work(message)
                    message.ack()
        elif FORM == "job":
            client.jobs.once("work", work)
        else:
            threading.Event().wait()


def run_uvicorn() -> None:
    import uvicorn
    from starlette.applications import Starlette

    async def work(_: object) -> None:
        say("begun")
        while not orders.client._connection.workers.is_stopping:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        say("finished")

    @asynccontextmanager
    async def lifespan(app: object) -> AsyncIterator[None]:
        async with orders(app):
            await orders.client.locks.lock("held", ttl=600).acquire()
            orders.client.topics.handler("work", group="work")(work)
            say(f"ready {os.getpid()}")
            yield

    port, make = free_port(), partial(Client, URL, namespace=NAMESPACE)
    orders = coordinated(service="orders", port=port, drain=3, client=make)
    uvicorn.run(Starlette(lifespan=lifespan), port=port, log_level="error")


def run_gunicorn() -> None:
    from gunicorn.app.base import BaseApplication  # type: ignore[import-untyped]

    client = sync.Client(URL, namespace=NAMESPACE)

    def work(_: object) -> None:
        say("begun")
        while not cast(Any, client)._inner._connection.workers.is_stopping:
            time.sleep(0.01)
        say("finished")

    def post_worker_init(_: object) -> None:
        client.connect()  # The manual's recipe.
        if FORM == "gunicorn":
            client.schedules.ready()
        say(f"ready {os.getppid()}")

    class Application(BaseApplication):  # type: ignore[misc]
        def load_config(self) -> None:
            self.cfg.set("bind", f"127.0.0.1:{free_port()}")
            self.cfg.set("loglevel", "error")
            self.cfg.set("control_socket_disable", True)
            self.cfg.set("post_worker_init", post_worker_init)
            self.cfg.set("preload_app", FORM != "gunicorn-threads")
            self.cfg.set("threads", 2 if FORM == "gunicorn-threads" else 1)

        def load(self) -> object:
            if FORM == "gunicorn":
                client.schedules.every("@yearly", "work")(work)
            else:
                client.topics.handler("work", group="work")(work)
            return lambda environ, start_response: []

    Application().run()


if HANDLER == "before":
    signal.signal(signal.SIGTERM, exit_on_signal)
if FORM in ("async", "async-ack"):
    asyncio.run(run_async())
elif FORM == "uvicorn":
    run_uvicorn()
elif FORM.startswith("gunicorn"):
    run_gunicorn()
else:
    run_sync()
