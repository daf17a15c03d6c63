"""A leader's `Peers` with a fake network and recorded callbacks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from coordinator.engines.raft.exchange import (
    Peers,
)
from coordinator.net.peers.interfaces import PEER_FORMAT, PeerHello
from coordinator.node.peers.outbox import Outbox
from coordinator.storage.identity import MemberIdentity
from coordinator.wire.command import FORMAT
from coordinator.wire.peer import (
    PeerFrame,
    decode_frame,
)
from tests.node.replicas import Replicas
from tests.replica.cores import core_of

CLUSTER = 5


class FakeNetwork:
    """Keeps what is sent.

    Attributes:
        linked: Members with a link that takes things.
        room: Frames that are taken before the links are full.
        sent: (member, frame).
    """

    def __init__(self) -> None:
        self.linked = {2, 3}
        self.room = 1000
        self.sent: list[tuple[int, PeerFrame]] = []
        self.peers: list[dict[int, Sequence[str]]] = []

    def is_linked(self, member: int) -> bool:
        return member in self.linked

    def send(self, member: int, frame: bytes) -> bool:
        if member not in self.linked or not self.room:
            return False
        self.room -= 1
        self.sent.append((member, decode_frame(frame)))
        return True

    def set_peers(self, peers: Any) -> None:
        self.peers.append(peers)


class Book:
    """Notes every call."""

    def __init__(self) -> None:
        self.calls: list[tuple[Any, ...]] = []

    def __getattr__(self, name: str) -> Any:
        return lambda *args: self.calls.append((name, *args))


class One:
    """Member 1, the leader of three, with everything around its `Peers` replaced."""

    def __init__(self) -> None:
        self.group = Replicas(3)
        self.replica = self.group.leader
        self.network = FakeNetwork()
        self.outbox = Outbox(self.network)  # type: ignore[arg-type]
        self.refusals: list[str] = []
        self.failures: list[BaseException] = []
        self.turns: list[None] = []
        self.book = Book()
        parts = "forwarding keepalive sender receiver rebuild relay"
        others: dict[str, Any] = dict.fromkeys(parts.split(), self.book)
        self.peers = Peers(
            identity=MemberIdentity(member_id=1, directory_id=11, cluster_id=CLUSTER),
            incarnation=77,
            replica=self.replica,
            core=core_of(self.replica),
            network=self.network,  # type: ignore[arg-type]
            outbox=self.outbox,
            own_urls=("http://127.0.0.1:1",),
            route=lambda member, parts: None,
            is_idle=lambda: False,
            schedule=lambda: self.turns.append(None),
            on_refused=self.refusals.append,
            on_foreign=lambda hello: "",
            on_failure=self.failures.append,
            **others,
        )

    def hello(self, **changes: Any) -> PeerHello:
        """Give the hello of member 2."""
        facts = {"format": PEER_FORMAT, "cluster": CLUSTER, "member": 2, "directory": 2}
        return PeerHello(**(facts | {"incarnation": 8, "reads_format": FORMAT} | changes))
