"""One process of a fleet of etcd clients, each with a lease and a key that is attached to it.

The clients behave like etcd's Go client. Each has connections to all members, renews three times
per TTL on one stream, reopens a broken stream after half a second, and gives its lease up when no
renewal has been confirmed for a whole TTL.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from pathlib import Path
from typing import Any

import grpc

from coordinator_sdk.sessions import DEFAULT_TTL
from tests.drill.fleet.commands import Share, serve

REOPEN_SECONDS = 0.5
JOIN_SECONDS = 60.0
JOIN_ATTEMPTS = 20
"""As for Coordinator's clients: a supervisor restarts a program that fails to start."""
OPTIONS = (
    ("grpc.lb_policy_name", "round_robin"),
    ("grpc.use_local_subchannel_pool", 1),  # Otherwise all clients share three connections.
    ("grpc.ssl_target_name_override", "localhost"),
    ("grpc.enable_http_proxy", 0),
)


def _varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 127:
        encoded.append(value & 127 | 128)
        value >>= 7
    return bytes([*encoded, value])


def _is_extended(response: bytes, lease: bytes) -> bool:
    """Whether a `LeaseKeepAliveResponse` has a TTL: an expired lease's ends with its ID."""
    return not response.endswith(b"\x10" + lease)


async def _register(channel: grpc.aio.Channel, lease: bytes, key: bytes) -> None:
    grant = b"\x08" + _varint(round(DEFAULT_TTL)) + b"\x10" + lease
    put = b"\x0a" + _varint(len(key)) + key + b"\x18" + lease
    for method, request in (("Lease/LeaseGrant", grant), ("KV/Put", put)):
        call: Any = channel.unary_unary(f"/etcdserverpb.{method}")
        await call(request, timeout=JOIN_SECONDS, wait_for_ready=True)


class EtcdShare(Share):
    """The etcd clients of one process."""

    def __init__(self, index: int, processes: int, ports: list[int], ca: str) -> None:
        super().__init__(index, processes)
        self._target = "ipv4:" + ",".join(f"127.0.0.1:{port}" for port in ports)
        self._credentials = grpc.ssl_channel_credentials(Path(ca).read_bytes())
        self._confirmed_at: dict[int, float] = {}
        self._marked_at = 0.0

    async def add(self, number: int) -> None:
        channel = grpc.aio.secure_channel(self._target, self._credentials, OPTIONS)
        for attempt in range(1, JOIN_ATTEMPTS + 1):
            lease = _varint(attempt << 32 | number)
            try:
                await _register(channel, lease, b"instances/%d" % number)
                break
            except grpc.RpcError:
                if attempt == JOIN_ATTEMPTS:
                    raise
        self._confirmed_at[number] = time.monotonic()
        self.spawn(self._keep(number, channel, lease))

    async def _keep(self, number: int, channel: grpc.aio.Channel, lease: bytes) -> None:
        try:
            async with asyncio.timeout(DEFAULT_TTL) as deadline:
                while True:
                    if not await self._renew_on_one_stream(number, channel, lease, deadline):
                        break
                    await asyncio.sleep(REOPEN_SECONDS)
        except TimeoutError:
            pass
        del self._confirmed_at[number]
        self.counts["session_lost"] += 1

    async def _renew_on_one_stream(
        self, number: int, channel: grpc.aio.Channel, lease: bytes, deadline: asyncio.Timeout
    ) -> bool:
        """Renew until the stream breaks; return False if the lease has expired instead."""
        loop, method = asyncio.get_running_loop(), "/etcdserverpb.Lease/LeaseKeepAlive"
        stream: Any = channel.stream_stream(method)(wait_for_ready=True)
        broken = asyncio.Event()
        stream.add_done_callback(lambda _: broken.set())
        try:
            while not broken.is_set():
                await stream.write(b"\x08" + lease)
                response = await stream.read()
                if not isinstance(response, bytes):
                    break
                if not _is_extended(response, lease):
                    return False
                self._confirmed_at[number] = time.monotonic()
                deadline.reschedule(loop.time() + DEFAULT_TTL)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(broken.wait(), DEFAULT_TTL / 3)
        except (grpc.RpcError, asyncio.InvalidStateError):
            pass
        finally:
            stream.cancel()
        return True

    async def mark(self) -> None:
        """From now on, count a lease as ``renewed`` once the cluster has extended it again."""
        self._marked_at = time.monotonic()

    async def status(self) -> Counter[str]:
        renewed = sum(at > self._marked_at for at in self._confirmed_at.values())
        return self.counts + Counter(renewed=renewed)


if __name__ == "__main__":
    serve(EtcdShare)
