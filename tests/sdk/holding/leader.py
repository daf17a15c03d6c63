"""A candidate that reports on a pipe what its function does; the row of SIGTERM runs it.

Arguments: the URL, the election, the client, and how the function or the program behaves. Each line
that it prints has an event and the time of the monotonic clock, which all processes share.
"""

from __future__ import annotations

import _signal
import asyncio
import contextlib
import faulthandler
import os
import signal
import sys
import threading
import time
from typing import Any
from unittest.mock import patch

from coordinator_sdk import Client, sync

OWN_STATUS = 7
"""The exit status of a handler that finds the default action before it."""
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
                with contextlib.suppress(*([BaseException] if way == "stubborn" else [])):
                    await asyncio.sleep(3600 if way == "asleep" else STEP_SECONDS)
        finally:
            await asyncio.sleep(10 * STEP_SECONDS)
            await client.kv.put(name, "clean", guard=term)
            say("cleaned")

    async def consume(term: Any) -> None:
        async def handle(message: Any) -> None:
            say("step")
            await asyncio.to_thread(sys.stdin.readline)
            say("handled")

        async with client.topics.consume(name, group=name, start="earliest") as consumer:
            await consumer.handle(handle)

    async with Client(url, grace=0.2 if way == "stubborn" else TTL) as client:
        if way == "holder":
            await client.locks.lock(name, ttl=TTL).acquire()
        say("ready")
        await client.elections.run(name, consume if way == "consumer" else work, ttl=TTL)
        say("returned")


def lead_in_thread(url: str, name: str, way: str, is_main: bool) -> None:
    def work(term: Any) -> None:
        if way == "chained-after-job":
            with patch.object(signal, "signal", wraps=signal.signal) as installing:
                client.jobs.once(name, lambda: None)
            if any(call.args[1] is signal.SIG_DFL for call in installing.call_args_list):
                os._exit(1)  # A signal at that moment would have skipped the cleanup.
        if is_main:
            install_later_handler(way)
            client.cluster.ping()
        try:
            while True:
                if way != "stubborn":
                    term.check()
                say("step")
                with contextlib.suppress(*([BaseException] if way == "stubborn" else [])):
                    time.sleep(3600 if way == "asleep" else STEP_SECONDS)
        finally:
            time.sleep(10 * STEP_SECONDS)
            client.kv.put(name, "clean", guard=term)
            say("cleaned")

    def run() -> None:
        client.elections.run(name, work, ttl=TTL)
        say("returned")

    with sync.Client(url, grace=0.2 if way == "stubborn" else TTL) as client:
        if way == "holder":
            client.locks.lock(name, ttl=TTL).acquire()
        if is_main:
            say("ready")
            run()
            return
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        # Only the main thread can install the handler, which it does in its next call.
        while not callable(_signal.getsignal(signal.SIGTERM)):
            client.cluster.ping()
        install_later_handler(way)
        say("ready")
        thread.join()


def install_later_handler(way: str) -> None:
    """Install a handler during `run`, in one of the ways that libraries use."""
    previous = signal.getsignal(signal.SIGTERM)

    def chain_or_exit(*arguments: Any) -> None:
        if callable(previous):
            previous(*arguments)
        else:
            os._exit(OWN_STATUS)

    if way.startswith("chained") or (way == "unless-handled" and previous is signal.SIG_DFL):
        signal.signal(signal.SIGTERM, chain_or_exit)
    elif way == "restored":
        signal.signal(signal.SIGTERM, signal.signal(signal.SIGTERM, chain_or_exit))


def main(url: str, name: str, client: str, way: str) -> None:
    if way == "handler":
        signal.signal(signal.SIGTERM, lambda *_: say("signaled"))
    elif way == "handler-in-c":
        faulthandler.register(signal.SIGTERM)
    if client == "async":
        asyncio.run(lead_in_task(url, name, way))
    else:
        lead_in_thread(url, name, way, is_main=client == "sync")


if __name__ == "__main__":
    main(*sys.argv[1:])
