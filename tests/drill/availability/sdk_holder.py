"""A lock holder that uses the Python SDK with default settings."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator_sdk import TLS, Client, CoordinatorError
from coordinator_sdk._connection.standby import Spread
from tests.drill.availability.cluster import url_of
from tests.support.production import certificate


class SdkHolder:
    """The `Holder` for Coordinator."""

    errors: tuple[type[Exception], ...] = (CoordinatorError,)

    def __init__(
        self, name: str, ports: Sequence[int], ca: str = "", spread: Spread = "given"
    ) -> None:
        self._name = name
        self._urls = [url_of(port) for port in ports]
        self.client = Client(*self._urls, tls=TLS(ca=ca or certificate("ca")), spread=spread)

    @property
    def has_standby(self) -> bool:
        """Whether the client has opened its second connection."""
        return self.client._connection.standby.endpoint is not None

    async def connect(self) -> None:
        await self.client.connect()

    async def member(self) -> object:
        return (await self.client.cluster.status()).member

    async def acquire(self) -> None:
        self._lock = await self.client.locks.lock(self._name).acquire()

    async def write(self) -> None:
        await self.client.kv.put(self._name, "value")
        if self.client.connected:
            assert self.client.endpoint in self._urls, "the client has bypassed HAProxy"

    async def read(self) -> None:
        await self.client.kv.get(self._name)

    async def holds_lock(self) -> bool:
        if not self._lock.held:
            return False
        await self.client.kv.put(self._name, "value", guard=self._lock)
        return True

    async def close(self) -> None:
        await self.client.close()
