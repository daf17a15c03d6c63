"""The example's service, which also records when it serves each part in the file ``SERVED``."""

import os
import time
from pathlib import Path

from coordinator_sdk import Client, Part, _internal
from examples.sharded.counters import app, counters

__all__ = ["app"]

_serve = Part.serve


async def serve_and_record(part: Part) -> None:
    def record(event: str) -> None:
        with Path(os.environ["SERVED"]).open("a") as file:
            file.write(f"{time.monotonic()} {part.number} {os.getpid()} {event}\n")

    record("begin")
    try:
        await _serve(part)
    finally:
        record("end")


def client_behind_proxies() -> Client:
    client = Client()
    _internal.use_only_given_endpoints(client)
    return client


Part.serve = serve_and_record
counters._new_client = client_behind_proxies
