"""A rendezvous backend for torchrun, on Coordinator.

``torchrun --rdzv-backend=coordinator --rdzv-endpoint=127.0.0.1:2379 …`` finds it by its entry
point.
"""

from __future__ import annotations

import os
import threading
import time
from typing import TYPE_CHECKING, Any

from torch.distributed import DistStoreError, Store
from torch.distributed.elastic.rendezvous import RendezvousConnectionError
from torch.distributed.elastic.rendezvous.dynamic_rendezvous import (
    RendezvousBackend,
    create_handler,
)

from coordinator_sdk import CoordinatorError, ops
from coordinator_sdk.sync import Client

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from datetime import timedelta

    from torch.distributed.elastic.rendezvous import RendezvousHandler, RendezvousParameters

    from coordinator_sdk.sync import Lease

KEY_TTL_SECONDS = 7200
"""How long the keys of a job outlive the last process that has written them."""


class CoordinatorBackend(RendezvousBackend):
    """Stores a job's rendezvous state under one key, which agents update by compare-and-set."""

    def __init__(self, client: Client, key: str, lease: Lease) -> None:
        self._client, self._key, self._lease = client, key, lease

    @property
    def name(self) -> str:
        """The name for ``--rdzv-backend``."""
        return "coordinator"

    def get_state(self) -> tuple[bytes, int] | None:
        """Return the state, and its mod revision as the token."""
        try:
            record = self._client.kv.get(self._key)
        except CoordinatorError as error:
            raise RendezvousConnectionError(str(error)) from error
        return None if record is None else (record.value, record.mod_revision)

    def set_state(self, state: bytes, token: Any = None) -> tuple[bytes, int, bool] | None:
        """Write the state if ``token`` is still current; return the resulting state either way."""
        revision = 0 if token is None else token
        if isinstance(revision, int):
            try:
                result = self._client.kv.txn(
                    [ops.mod_revision(self._key) == revision],
                    [ops.put(self._key, state, lease=self._lease.id)],
                )
            except CoordinatorError as error:
                raise RendezvousConnectionError(str(error)) from error
            if result.succeeded:
                return state, result.revision, True
        present = self.get_state()
        return None if present is None else (*present, False)


class CoordinatorStore(Store):
    """The key-value store that the agents of a job share."""

    def __init__(self, client: Client, prefix: str, lease: Lease) -> None:
        super().__init__()
        self._client, self._prefix, self._lease = client, prefix, lease

    def set(self, key: str, value: str | bytes) -> None:
        """Set a key."""
        self._client.kv.put(self._prefix + key, value, lease=self._lease.id)

    def get(self, key: str) -> bytes:
        """Return a key's value, waiting until the key exists."""
        return self._value(key, time.monotonic() + self.timeout.total_seconds())

    def add(self, key: str, amount: int) -> int:
        """Add to a counter that starts at 0; return the sum."""
        name = self._prefix + key
        while True:
            record = self._client.kv.get(name)
            value, revision = (int(record.value), record.mod_revision) if record else (0, 0)
            put = ops.put(name, str(value + amount), lease=self._lease.id)
            if self._client.kv.txn([ops.mod_revision(name) == revision], [put]).succeeded:
                return value + amount

    def check(self, keys: Sequence[str]) -> bool:
        """Return whether all these keys exist."""
        return all(self._client.kv.get(self._prefix + key) is not None for key in keys)

    def wait(self, keys: Sequence[str], timeout: timedelta | None = None) -> None:
        """Wait until all these keys exist."""
        deadline = time.monotonic() + (timeout or self.timeout).total_seconds()
        for key in keys:
            self._value(key, deadline)

    def _value(self, key: str, deadline: float) -> bytes:
        name = self._prefix + key
        with self._client.kv.watch(name, deletes=False) as watch:
            record = self._client.kv.get(name)
            if record is not None:
                return record.value
            closing = threading.Timer(max(0.0, deadline - time.monotonic()), watch.close)
            closing.start()
            try:
                for event in watch:
                    return event.value
            finally:
                closing.cancel()
        raise DistStoreError(f"nobody has set {key!r} in time")


def make_handler(params: RendezvousParameters) -> RendezvousHandler:
    """Create the rendezvous handler of an agent."""
    try:
        endpoints = [params.endpoint] if params.endpoint else []  # Empty if the flag is omitted.
        client = Client(*endpoints).connect()
        lease = client.leases.grant(KEY_TTL_SECONDS)
    except CoordinatorError as error:
        raise RendezvousConnectionError(str(error)) from error
    # Otherwise workers of all rounds share one store, with the addresses of dead workers in it,
    # and an agent that joins later waits for an address that is never published again.
    os.environ.setdefault("TORCH_DISABLE_SHARE_RDZV_TCP_STORE", "1")
    prefix = f"torchrun/{params.run_id}/"
    store = CoordinatorStore(client, f"{prefix}store/", lease)
    return create_handler(store, CoordinatorBackend(client, f"{prefix}state", lease), params)


def handler() -> Callable[[RendezvousParameters], RendezvousHandler]:
    """Return the handler factory; this is the entry point that torchrun loads."""
    return make_handler
