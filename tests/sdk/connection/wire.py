"""Connects a client to the model cluster without a socket or an event loop."""

from __future__ import annotations

import random
from collections import deque
from typing import Any

from coordinator_sdk._connection.calls import call_for
from coordinator_sdk._connection.endpoints import RetryPolicy
from coordinator_sdk._connection.protocol_state import ProtocolState
from coordinator_sdk.protocol import kv
from coordinator_sdk.protocol.codec import MSGPACK
from tests.sdk.model import Cluster, ModelConnection


class Answer:
    """A sink that insists on one answer."""

    def __init__(self) -> None:
        self.value: Any = None
        self.error: BaseException | None = None
        self.answers = 0
        self.is_cancelled = False

    def done(self) -> bool:
        return self.answers > 0 or self.is_cancelled

    def cancelled(self) -> bool:
        return self.is_cancelled

    def set_result(self, result: Any, /) -> None:
        assert not self.done(), "a second answer"
        self.answers, self.value = self.answers + 1, result

    def set_exception(self, exception: BaseException, /) -> None:
        assert not self.done(), "a second answer"
        self.answers, self.error = self.answers + 1, exception


class Wire:
    """A client and a cluster, and the connection between them."""

    def __init__(self, timeout: float | None = None) -> None:
        self.cluster = Cluster()
        self.session = ProtocolState(RetryPolicy(), random.Random(1).random, timeout)
        self.member: ModelConnection | None = None
        self.answers: deque[bytes] = deque()
        self.now = 1000.0

    def connect(self) -> None:
        """Connect and greet."""
        self.member = ModelConnection(self.cluster)
        greeting = Answer()
        floor, batch = self.session.hello(greeting, "test", self.now)
        [item] = self.member.handle(MSGPACK.encode_requests(floor, batch))
        self.receive(self.member.frame([item]))
        if greeting.error is not None:
            raise greeting.error
        self.session.greet(greeting.value, self.now)

    def disconnect(self) -> None:
        """Cut the connection; answers under way are lost."""
        self.member = None
        self.answers.clear()
        self.session.disconnect(OSError("cut"))

    def receive(self, data: bytes) -> None:
        """Hand a frame to the client."""
        header, items = MSGPACK.decode_frame(data)
        self.session.receive(header, items, self.now)

    def send(self) -> bool:
        """Carry one frame to the server, and leave its answer on the wire."""
        taken = self.session.take(self.now)
        if taken is None or self.member is None:
            return False
        items = self.member.handle(MSGPACK.encode_requests(*taken))
        if items:
            self.answers.append(self.member.frame(items))
        return True

    def pump(self) -> None:
        """Put what the streams have to say on the wire."""
        if self.member is not None and (items := self.member.pump()):
            self.answers.append(self.member.frame(items))

    def settle(self) -> None:
        """Carry everything both ways until nothing moves."""
        while True:
            moved = self.send()
            self.pump()
            while self.answers:
                moved = True
                self.receive(self.answers.popleft())
            if not moved:
                return

    def put(self, key: bytes = b"k", value: bytes = b"") -> Answer:
        """Submit a change."""
        answer = Answer()
        self.session.submit(call_for(kv.Put(key, value), answer))
        return answer

    def get(self, key: bytes = b"k") -> Answer:
        """Submit a read."""
        answer = Answer()
        self.session.submit(call_for(kv.Range(key), answer))
        return answer
