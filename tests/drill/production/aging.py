"""Cheap traffic that ages a member by hours: it fills bounded caches, and magnifies leaks."""

from __future__ import annotations

import contextlib
import itertools
import json
import ssl
from collections.abc import Callable, Iterator
from typing import Any

from websockets.sync.client import connect
from websockets.typing import Subprotocol

from coordinator.state.keyspace.history import EVENT_OVERHEAD_BYTES, TAIL_BYTES_MAX
from coordinator_sdk import ops
from coordinator_sdk.sync import Client
from examples.order_system import common
from tests.drill.production.machines import Site
from tests.support.waiting import PATIENCE_SECONDS

CREDITS = 20_000
BATCH = 100
EVENTS_PER_REVISION = 8


def fill_caches(root: Client) -> None:
    """Fill the recent history, whose bound no setting lowers, with changes of the usual size."""
    puts = [ops.put(f"ballast/{number}", bytes(64)) for number in range(EVENTS_PER_REVISION)]
    for _ in range(TAIL_BYTES_MAX // (EVENT_OVERHEAD_BYTES + 64) // len(puts)):
        root.kv.txn([], puts)
    root.kv.delete(prefix="ballast/")


@contextlib.contextmanager
def busy_subscriber(site: Site) -> Iterator[Callable[[], None]]:
    """Keep a subscription open; yield a function that sends the credits of `CREDITS` messages."""
    ca, cert, key = site.certificate("reader")
    context = ssl.create_default_context(cafile=ca)
    context.load_cert_chain(cert, key)
    url = site.urls[0].replace("https", "wss") + "/v1/ws"
    protocols, ids = [Subprotocol("coordinator.v2.json")], itertools.count(1)
    with connect(url, ssl=context, subprotocols=protocols, proxy=None, max_queue=None) as socket:

        def call(*requests: dict[str, Any]) -> None:
            frame = [{"id": next(ids), **request} for request in requests]
            socket.send(json.dumps(frame))
            while True:
                answer = json.loads(socket.recv(PATIENCE_SECONDS))
                assert answer["type"] != "error", answer
                if answer.get("id") == frame[-1]["id"]:
                    return

        def send_credits() -> None:
            credit = {"op": "stream.credit", "params": {"stream": 1, "amount": 1}}
            for _ in range(CREDITS // BATCH):
                call(*[credit] * BATCH, {"op": "ping"})

        call({"op": "topics.subscribe", "params": {"pattern": common.REPORTS, "credit": 1}})
        yield send_credits
