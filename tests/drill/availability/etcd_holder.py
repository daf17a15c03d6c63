"""A lock holder that behaves like etcd's Go client, built on grpcio.

Calls take turns among all connected endpoints, and reads are retried while a member is unavailable.
The lease is renewed on one stream that requires a leader, so that a partitioned member ends it.
A broken stream is reopened after half a second. The client gives up its lease when no renewal has
been confirmed for a whole TTL.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc

from coordinator.net.grpc.classes import METHODS, Message, encoded
from coordinator_sdk.sessions import DEFAULT_TTL
from tests.support.production import certificate

RENEWAL = METHODS["/etcdserverpb.Lease/LeaseKeepAlive"]
RETRY_SECONDS = 0.025
REOPEN_SECONDS = 0.5
OPTIONS = (
    ("grpc.lb_policy_name", "round_robin"),
    ("grpc.use_local_subchannel_pool", 1),  # Otherwise all clients share three connections.
    ("grpc.ssl_target_name_override", "localhost"),
    ("grpc.enable_http_proxy", 0),
)
EXPIRY_CHECK_SECONDS = 1.0
"""The Go client notices an expiry up to this much later."""
PINGS = (
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 6000),
    ("grpc.http2.ping_timeout_ms", 6000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.http2.bdp_probe", 0),  # In Go, an unanswered bandwidth probe ends no connection.
)
"""Pings are optional in the Go client. Without them, it would never leave a paused member."""


class EtcdHolder:
    """The `Holder` for etcd."""

    errors: tuple[type[Exception], ...] = (grpc.RpcError,)

    def __init__(self, name: str, ports: Sequence[int], ca: str = "") -> None:
        target = "ipv4:" + ",".join(f"127.0.0.1:{port}" for port in ports)
        credentials = grpc.ssl_channel_credentials(Path(ca or certificate("ca")).read_bytes())
        self._channel = grpc.aio.secure_channel(target, credentials, (*OPTIONS, *PINGS))
        self._name = name.encode()
        self._renewing: asyncio.Task[None] | None = None

    async def connect(self) -> None:
        self._stream = self._open_stream()
        await self._stream.write(RENEWAL.request())  # The answer names the stream's member.
        self._member = (await self._stream.read()).header.member_id

    async def member(self) -> object:
        return self._member

    async def acquire(self) -> None:
        lease = await self._call("/etcdserverpb.Lease/LeaseGrant", TTL=round(DEFAULT_TTL))
        self._renewing = asyncio.create_task(self._keep_alive(lease.ID))
        self._lock = await self._call("/v3lockpb.Lock/Lock", name=self._name, lease=lease.ID)

    async def write(self) -> None:
        await self._call("/etcdserverpb.KV/Put", key=self._name, value=b"value")

    async def read(self) -> None:
        await self._exists(self._name)

    async def holds_lock(self) -> bool:
        assert self._renewing is not None
        if self._renewing.done():
            self._renewing.result()  # A bug in this client must not count against etcd.
            return False
        return await self._exists(self._lock.key)

    async def close(self) -> None:
        if self._renewing is not None:
            self._renewing.cancel()
        await self._channel.close()

    async def _call(self, path: str, **fields: object) -> Message:
        method = METHODS[path]
        call: Any = self._channel.unary_unary(path, encoded, method.response.FromString)
        return await call(method.request(**fields), wait_for_ready=True)

    async def _exists(self, key: bytes) -> bool:
        while True:
            try:
                return bool((await self._call("/etcdserverpb.KV/Range", key=key)).kvs)
            except grpc.aio.AioRpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
            await asyncio.sleep(RETRY_SECONDS)

    def _open_stream(self) -> Any:
        call: Any = self._channel.stream_stream(RENEWAL.path, encoded, RENEWAL.response.FromString)
        return call(wait_for_ready=True, metadata=[("hasleader", "true")])

    async def _keep_alive(self, lease: int) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(DEFAULT_TTL + EXPIRY_CHECK_SECONDS) as deadline:
                while await self._renew_on_stream(lease, deadline):
                    await asyncio.sleep(REOPEN_SECONDS)
                    self._stream = self._open_stream()

    async def _renew_on_stream(self, lease: int, deadline: asyncio.Timeout) -> bool:
        """Renew until the stream breaks; return False if the lease has expired instead."""
        loop = asyncio.get_running_loop()
        broken = asyncio.Event()
        self._stream.add_done_callback(lambda _: broken.set())
        with suppress(grpc.RpcError, asyncio.InvalidStateError):
            while not broken.is_set():
                await self._stream.write(RENEWAL.request(ID=lease))
                response = await self._stream.read()
                if not isinstance(response, RENEWAL.response):
                    break
                if response.TTL <= 0:
                    return False
                self._member = response.header.member_id
                deadline.reschedule(loop.time() + response.TTL + EXPIRY_CHECK_SECONDS)
                with suppress(TimeoutError):
                    await asyncio.wait_for(broken.wait(), response.TTL / 3)
        return True
