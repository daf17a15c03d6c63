"""A candidate that reports on a pipe what its function does; the row of SIGTERM runs it.

Arguments: the URL, the election, the client, and how the function or the program behaves. Each line
that it prints has an event and the time of the monotonic clock, which all processes share.
"""

from __future__ import annotations

import asyncio
import contextlib
import faulthandler
import multiprocessing
import os
import signal
import sys
import threading
import time
from typing import Any

from coordinator_sdk import Client, sync

STEP_SECONDS = 0.005
TTL = 600
"""Longer than any test, so that a successor proves a resignation."""


def say(event: str) -> None:
    os.write(1, f"{event} {time.monotonic()}\n".encode())


async def lead_in_task(url: str, name: str, way: str) -> None:
    async def work(term: Any) -> None:
        install_later_handler(way)
        try:
            while True:
                say("step")
                await asyncio.sleep(3600 if way == "asleep" else STEP_SECONDS)
        finally:
            await asyncio.sleep(3600 if way == "hanging" else 10 * STEP_SECONDS)
            await client.kv.put(name, "clean", guard=term)
            say("cleaned")
            if way == "closing":
                with contextlib.suppress(asyncio.CancelledError):  # Closing ends its term.
                    await client.close()
                say("closed")

    async def lead(term: Any) -> None:
        if way == "after-job":
            await client.jobs.once(name, lambda: asyncio.sleep(0))
        if way == "nested":
            await client.elections.run(f"{name}/inner", work, ttl=TTL)
        await (consume if way == "consumer" else work)(term)

    async def consume(term: Any) -> None:
        async def handle(message: Any) -> None:
            say("step")
            await asyncio.to_thread(sys.stdin.readline)
            say("handled")

        async with client.topics.consume(name, group=name, start="earliest") as consumer:
            await consumer.handle(handle)

    async with Client(url, grace=TTL) as client:
        if way == "holder":
            await client.locks.lock(name, ttl=TTL).acquire()
        say("ready")
        await client.elections.run(name, lead, ttl=3 if way == "hanging" else TTL)
        say("returned")


def lead_in_thread(url: str, name: str, way: str, is_main: bool) -> None:
    def work(term: Any) -> None:
        if is_main:
            install_later_handler(way)
            client.cluster.ping()
        else:
            is_ready.wait()  # A test skips all events before "ready".
        try:
            while True:
                term.check()
                say("step")
                time.sleep(3600 if way == "asleep" else STEP_SECONDS)
        finally:
            time.sleep(3600 if way == "hanging" else 10 * STEP_SECONDS)
            client.kv.put(name, "clean", guard=term)
            say("cleaned")
            if way == "closing":
                client.close()
                say("closed")

    def lead(term: Any) -> None:
        if way == "after-job":
            client.jobs.once(name, lambda: None)
        elif way == "nested":
            client.elections.run(f"{name}/inner", work, ttl=TTL)
        elif way == "forking":
            for _ in range(30):
                child = fork.Process(target=os.read, args=[os.dup(0), 1])
                child.start()
                child.terminate()
                child.join()
        work(term)

    fork, is_ready = multiprocessing.get_context("fork"), threading.Event()

    def run() -> None:
        client.elections.run(name, lead, ttl=3 if way == "hanging" else TTL)
        say("returned")

    with sync.Client(url, grace=TTL) as client:
        if way == "holder":
            client.locks.lock(name, ttl=TTL).acquire()
        if is_main:
            say("ready")
            run()
            return
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        # Only the main thread can install the handler, which it does in its next call.
        while not callable(signal.getsignal(signal.SIGTERM)):
            client.cluster.ping()
        install_later_handler(way)
        say("ready")
        is_ready.set()
        thread.join()


def install_later_handler(way: str) -> None:
    """Install a handler during `run`, in one of the ways that libraries use."""
    previous = signal.getsignal(signal.SIGTERM)

    if way == "chained" and callable(previous):
        signal.signal(signal.SIGTERM, lambda *arguments: previous(*arguments))
    elif way == "restored":
        signal.signal(signal.SIGTERM, signal.signal(signal.SIGTERM, signal.SIG_IGN))


def run_job(url: str, name: str, way: str) -> None:
    def work() -> None:
        if way == "handler-in-c-during-job":
            faulthandler.register(signal.SIGTERM)

    with sync.Client(url) as client:
        client.jobs.once(name, work)
        say("ready")
        sys.stdin.readline()


def main(url: str, name: str, client: str, way: str) -> None:
    if way == "handler":
        signal.signal(signal.SIGTERM, lambda *_: say("signaled"))
    elif way == "handler-in-c":
        faulthandler.register(signal.SIGTERM)
    if client == "async":
        asyncio.run(lead_in_task(url, name, way))
    elif client == "job":
        run_job(url, name, way)
    else:
        lead_in_thread(url, name, way, is_main=client == "sync")


if __name__ == "__main__":
    main(*sys.argv[1:])
