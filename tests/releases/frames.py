"""What a client of one's own says over the WebSocket, in JSON, and what it is answered."""

from __future__ import annotations

import json
from typing import Any, Final

from websockets.sync.client import connect

SESSION: Final = "the session"
"""Stands for the id of the session that was opened."""

CONVERSATION: Final[tuple[tuple[int, list[Any]], ...]] = (
    (1, ["hello", 1, 0, 0, "a program", ["grants"]]),
    (1, ["watch.create", "d3Mv", "d3Mw", 0, True]),
    (2, ["kv.put", "d3MvYQ==", "MQ=="]),
    (2, ["kv.put", "d3MvYQ==", "Mg==", 0, True]),
    (1, ["kv.range", "d3Mv", "d3Mw", 1]),
    (1, ["kv.txn", [[0, 0, "d3MvYg==", 0]], [["kv.range", "d3MvYQ=="]], []]),
    (2, ["kv.delete", "d3MvYQ=="]),
    (1, ["kv.put", "d3MvYQ==", "MQ==", "00000000000000ff"]),
    (1, ["kv.put"]),
    (1, ["nonsense"]),
    (1, ["sessions.open", 60000, 0, "a program", "host-7", 7, {"a": "b"}]),
    (1, ["locks.acquire", "default", "ws", SESSION, "me", "t1", None, "why", True]),
    (1, ["locks.acquire", "default", "ws", SESSION, "you", "t2", None, "", True]),
    (1, ["locks.get", "default", "ws"]),
    (2, ["locks.cancel", "default", "ws", "t2"]),
    (2, ["topics.subscribe", "default", "ws.*", "earliest"]),
    (2, ["topics.publish", "default", "ws.a", "MQ==", {"a": "b"}]),
    (1, ["services.register", "default", "ws", SESSION, "i1", "10.0.0.5", 80]),
    (1, ["services.list", "default"]),
    (2, ["topics.publish", "default", "ws.a", "Mg==", {}, None, "id", 1]),
    (1, ["topics.publish", "default", "ws.a", "Mg==", {}, None, "id"]),
    (2, ["topics.publish_many", "default", [["ws.a", "Mw=="], ["ws.b", "Mw=="]]]),
    (1, ["topics.last", "default", "ws.*"]),
    (1, ["consumers.set", "default", "ws", "ws.a", "earliest", 60000, 2, None, 0, None, True]),
    (1, ["consumers.take", "default", "ws", SESSION, 2, ["ws.a"], 1]),
    (1, ["consumers.get", "default", "ws"]),
    (1, ["topics.listen", "default", "ws.*"]),
    (2, ["topics.signal", "default", "ws.a", "aGVyZQ=="]),
    (1, ["topics.request", "default", "ws.a", "Pw=="]),
    (1, ["cluster.search", "WS"]),
    (1, ["cluster.grants", "locks", "ws"]),
    (1, ["consumers.remove", "default", "ws"]),
    (2, ["sessions.close", SESSION]),
)
"""Requests, each with the number of items that come for it: its answer, and those of streams."""
FEATURES = {"alone", "grants", "parts", "joint_progress", "resuming", "stall_detection"}
"""The features of a member that clients may rely on."""


def known_part(known: Any, answer: Any) -> Any:
    """Leave out what an answer has got since: arrays only grow, and clients overlook the rest."""
    if isinstance(known, list) and isinstance(answer, list):
        return [known_part(one, other) for one, other in zip(known, answer, strict=False)]
    return answer


def converse(url: str) -> list[list[Any]]:
    """Ask one thing after the other; gives the items that came for each."""
    address = f"ws{url.removeprefix('http')}/v1/ws"
    transcript: list[list[Any]] = []
    session = ""
    with connect(address, subprotocols=["coordinator.v1.json"], proxy=None) as socket:  # type: ignore[list-item]
        for id, (count, words) in enumerate(CONVERSATION, 1):
            request = [session if word == SESSION else word for word in words]
            socket.send(json.dumps([id, [[id, request]]]))
            items: list[Any] = []
            while len(items) < count:
                items += json.loads(socket.recv(timeout=20))[1]
            if words[0] == "hello":
                items[0][3][7] = dict.fromkeys(FEATURES.intersection(items[0][3][7]), True)
            if words[0] == "sessions.open":
                session = items[0][3][0]
            transcript.append([words[0], *sorted(items, key=lambda item: int(item[0]))])
    return transcript
