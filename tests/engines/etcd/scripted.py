"""A grpcio server that stands in for etcd and ends calls as a test scripts it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import grpc

from coordinator.net.grpc.classes import METHODS


class ScriptedEtcd(grpc.GenericRpcHandler):
    """Answers every call with an empty message, but for those that are to fail.

    Attributes:
        url: Where it is.
        release: What it calls itself.
        size: Of its data, in bytes.
        quota: What it reports as its quota; 0 like releases before 3.6.
        is_learner: Whether it reports that it is a learner.
        delay_s: How long each answer takes.
        failures: How the next calls end, by method, such as ``KV/Range``: code and text.
        calls: The methods of all calls so far.
        tokens: What they came with.
    """

    def __init__(self, release: str = "3.6.16") -> None:
        self.url = ""
        self.release = release
        self.size = self.quota = 0
        self.is_learner = False
        self.delay_s = 0.0
        self.failures: dict[str, list[tuple[Any, str]]] = {}
        self.calls: list[str] = []
        self.tokens: list[str] = []
        self._logins = 0

    def service(self, details: Any) -> Any:
        path = details.method
        name = path.removeprefix("/etcdserverpb.")
        response = METHODS[path].response

        async def answer(request: bytes, context: Any) -> bytes:
            await asyncio.sleep(self.delay_s)
            self.calls.append(name)
            self.tokens.append(dict(context.invocation_metadata()).get("token", ""))
            if self.failures.get(name):
                await context.abort(*self.failures[name].pop(0))
            fields: dict[str, Any] = {}
            if name == "Maintenance/Status":
                fields |= {"version": self.release, "dbSize": self.size}
                fields |= {"dbSizeQuota": self.quota, "isLearner": self.is_learner}
            elif name == "Auth/Authenticate":
                self._logins += 1
                fields["token"] = f"token-{self._logins}"
            data: bytes = response(**fields).SerializeToString()
            return data

        return grpc.unary_unary_rpc_method_handler(answer)


@contextlib.asynccontextmanager
async def scripted(release: str = "3.6.16") -> AsyncIterator[ScriptedEtcd]:
    """Run one on a free port."""
    etcd = ScriptedEtcd(release)
    server = grpc.aio.server(handlers=[etcd])
    etcd.url = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    try:
        yield etcd
    finally:
        await server.stop(None)
