"""Cheap traffic that ages a member by hours: it fills bounded caches, and magnifies leaks."""

from __future__ import annotations

import contextlib
import itertools
import json
import ssl
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from websockets.sync.client import connect
from websockets.typing import Subprotocol

from coordinator.domains.topics.message_ids import IDS_MAX
from coordinator.domains.topics.model import topic_key
from coordinator.state.keyspace.history import EVENT_OVERHEAD_BYTES, TAIL_BYTES_MAX
from coordinator_sdk.sync import Client
from examples.order_system import common
from tests.drill.production.machines import Site
from tests.support.waiting import PATIENCE_SECONDS

CREDITS = 20_000
BATCH = 100
THREADS = 32
ORDER_BYTES_MIN = 4 * (EVENT_OVERHEAD_BYTES + 128)
"""What the four changes of an imitated order count in the recent history."""
TOPIC_NAMES = topic_key.cache_parameters()["maxsize"] or 0
"""How many names each of a member's caches for topics holds."""


def _for_new_names(count: int, function: Callable[[str], object]) -> None:
    with ThreadPoolExecutor(THREADS) as threads:
        list(threads.map(function, (str(uuid.uuid4()) for _ in range(count))))


def fill_message_ids(root: Client) -> None:
    """Fill the IDs that the topic of orders remembers; call this before it has consumers."""
    _for_new_names(IDS_MAX, lambda name: root.topics.publish(common.CREATED, b"", id=name))
    root.consumers.set(common.WORKERS, common.CREATED, start="latest")


def fill_caches(root: Client) -> None:
    """Fill the recent history, the events and the caches of names, which no setting limits.

    The history's size is an estimate, so its memory is constant only while the changes that enter
    resemble those that leave. That is why this imitates orders.
    """

    def use_topic(name: str) -> None:
        root.topics.publish(name, b"")
        root.topics.delete(name)

    def order(name: str) -> None:
        key = f"ballast/{name}"
        with root.locks.lock(key) as lock:
            root.kv.put(key, name, guard=lock)
        root.kv.delete(key)

    _for_new_names(TOPIC_NAMES, use_topic)
    _for_new_names(TAIL_BYTES_MAX // ORDER_BYTES_MIN, order)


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
