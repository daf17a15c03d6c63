"""The v3lock service: mutual exclusion among etcd's clients, on user keys.

These locks are independent of Coordinator's own, even under the same name.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.compat.etcd_v3.services.recipes import Recipe
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import encoded
from coordinator_sdk.protocol.kv import Delete

if TYPE_CHECKING:
    from coordinator.compat.etcd_v3.calls import Call, Served
    from coordinator.net.grpc.classes import Message


class LockService(EtcdService):
    """Serves etcd's lock calls on user keys."""

    NAME = "v3lockpb.Lock"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [self.task("Lock", self._lock), self.task("Unlock", self._unlock)]

    async def _lock(self, call: Call, m: Message) -> bytes:
        key, _, _, revision = await Recipe(self.shared, call, m.name).acquire(m.lease, b"")
        return self.headers.at(revision) + encoded(self.method("Lock").response(key=key))

    async def _unlock(self, call: Call, m: Message) -> bytes:
        result = await Recipe(self.shared, call, b"").change(Delete(m.key))
        return self.headers.at(result.revision)
