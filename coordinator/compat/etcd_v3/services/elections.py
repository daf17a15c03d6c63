"""The v3election service: elections among etcd's clients, on user keys.

These elections are independent of Coordinator's own, even under the same name.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from coordinator.compat.etcd_v3.authorization import AuthorizedCall
from coordinator.compat.etcd_v3.calls import Served
from coordinator.compat.etcd_v3.errors import (
    LEADER_MISSING,
    NO_ELECTION_LEADER,
    NOT_ELECTED,
    etcd_error,
)
from coordinator.compat.etcd_v3.messages import translate
from coordinator.compat.etcd_v3.services.recipes import Recipe, created_at
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import encoded
from coordinator_sdk.protocol.kv import Delete, EventType, KeyValue, Put, Txn, TxnResult, Watch

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.net.grpc.classes import Message


class ElectionService(EtcdService):
    """Serves etcd's election calls on user keys."""

    NAME = "v3electionpb.Election"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [
            self.task("Campaign", self._campaign),
            self.task("Proclaim", self._proclaim),
            self.task("Resign", self._resign),
            self.task("Leader", self._leader),
            Served(self.method("Observe"), open_handler=partial(_Observation, self)),
        ]

    async def _campaign(self, call: Call, m: Message) -> bytes:
        recipe = Recipe(self.shared, call, m.name)
        key, created, lease, revision = await recipe.acquire(m.lease, m.value)
        answer = self.method("Campaign").response()
        leader = answer.leader
        leader.name, leader.key, leader.rev, leader.lease = m.name, key, created, lease
        return self.headers.at(revision) + encoded(answer)

    async def _proclaim(self, call: Call, m: Message) -> bytes:
        result = await self._as_leader(call, m, Put(m.leader.key, m.value, m.leader.lease))
        if not result.succeeded:
            raise etcd_error(NOT_ELECTED)
        return self.headers.at(result.revision)

    async def _resign(self, call: Call, m: Message) -> bytes:
        result = await self._as_leader(call, m, Delete(m.leader.key))
        return self.headers.at(result.revision)

    async def _as_leader(self, call: Call, m: Message, op: Put | Delete) -> TxnResult:
        """Change the key of the request's leader, if it is still the one its campaign created."""
        if not m.HasField("leader"):
            raise etcd_error(LEADER_MISSING)
        txn = Txn([created_at(m.leader.key, m.leader.rev)], [op])
        result: TxnResult = await Recipe(self.shared, call, m.leader.name).change(txn)
        return result

    async def _leader(self, call: Call, m: Message) -> bytes:
        leader, revision = await Recipe(self.shared, call, m.name).owner()
        if leader is None:
            raise etcd_error(NO_ELECTION_LEADER)
        return self.leader_payload(leader, revision)

    def leader_payload(self, kv: KeyValue, revision: int) -> bytes:
        """Encode a response that names the leader."""
        answer = self.method("Leader").response(kv=translate.key_value(kv))
        return self.headers.at(revision) + encoded(answer)


class _Observation(AuthorizedCall):
    """A stream of the leaders and the values that they proclaim."""

    def __init__(self, elections: ElectionService, call: Call) -> None:
        super().__init__(elections.shared.serving, call)
        self._elections = elections
        self._recipe: Recipe | None = None
        self._last_sent: KeyValue | None = None

    def received(self, message: Message) -> None:
        """Start to observe."""
        if self._recipe is None:
            self._recipe = Recipe(self._elections.shared, self.call, message.name)
            self.call.spawn(0, self._observe(self._recipe))

    def authorize_again(self) -> Iterator[None]:
        """Check that the caller may read the keys."""
        if self._recipe is not None:
            self._recipe.authorize()
        yield

    async def _observe(self, recipe: Recipe) -> None:
        """Send each leader and each value that it proclaims, until the call ends.

        The leader is read at the start, and whenever the history does not tell who leads. It is
        sent with the revision of that read, so one that came and went before is skipped. Nothing
        is sent while there is no leader.
        """
        while True:
            leader, revision = await recipe.owner()
            if leader is None:
                candidates = Watch(recipe.prefix, recipe.end, start_revision=revision + 1)
                await recipe.next_events(candidates)
            else:
                self._send(leader, revision)
                await self._relay_puts(recipe, leader.key, revision)

    async def _relay_puts(self, recipe: Recipe, key: bytes, after: int) -> None:
        """Send every later put of a key, until it is deleted or the needed history is compacted.

        Each has its own revision in the header. Waiting candidates are not watched.
        """
        while events := await recipe.next_events(Watch(key, start_revision=after + 1)):
            for event in events:
                if event.type == EventType.DELETE:
                    return
                after = event.kv.mod_revision
                self._send(event.kv, after)

    def _send(self, leader: KeyValue, revision: int) -> None:
        """Send a version of a leader's key, unless the client has it, as after a compaction."""
        # Revisions can't decide this: a successor's key may be older than the last one sent.
        if leader != self._last_sent:
            self._last_sent = leader
            self.call.send(self._elections.leader_payload(leader, revision))
