"""A member whose quota is quickly filled."""

from __future__ import annotations

from typing import Any

from coordinator.domains.topics.consumers import records
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire.command import QuotaSet
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.consumers import (
    GivenBack,
    MessageSettle,
    MessageTake,
)
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.state.permissions.people import ROOT, allow, both, guarded, who

NS = "default"
QUOTA = 1 << 20
HOUR_MS = 3_600_000
ANA, BOB = 1, 2
"""The sessions of the two users."""


class Cluster:
    """A member with a small quota, and two users who may do everything but are not root."""

    def __init__(self) -> None:
        self.member = member = guarded()
        self.set_quota(QUOTA)
        actions = sorted({f"{action.partition(':')[0]}:*" for action in auth.ACTIONS})
        for user, session in (("ana", ANA), ("bob", BOB)):
            allow(member, user, both(b"\0", b"\0"), *actions)
            self.do(SessionOpen(HOUR_MS, session), user)

    def set_quota(self, size: int) -> None:
        """Set the quota, as a member does."""
        self.member.execute(QuotaSet(size))

    def do(self, body: Any, user: str = "ana") -> Any:
        """Apply a command as a user."""
        return self.member.execute(body, **who(self.member, user))

    @property
    def size(self) -> int:
        """The size of the live records."""
        return self.member.machine.keyspace.live_bytes

    def fill(self, size: int = QUOTA) -> None:
        """Bring the live records to a size, with one key."""
        self.do(Put(b"filler", b"f" * (size - self.size)), ROOT)

    def group(self, name: str) -> records.ConsumerGroupRecord:
        """Read a consumer group."""
        stored = self.member.machine.keyspace.get(SYSTEM, records.key("group", NS, name))
        assert stored is not None
        return records.decode_group(stored.value)

    def reject(self, name: str) -> None:
        """Take the next message of a group, and make it a dead letter."""
        token = self.do(MessageTake(NS, name, ANA, 1)).token
        back = [GivenBack(0, "no", is_dead=True)]
        self.do(MessageSettle(NS, name, ANA, token, back=back))
