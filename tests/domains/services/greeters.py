"""Instances of a service that speaks gRPC, each a server of grpcio."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any

import grpc

from coordinator_sdk import sync


class Greeter(grpc.GenericRpcHandler):
    """Answers with the name of its server and what it was asked, in each of the four ways."""

    def __init__(self, name: str) -> None:
        self._name = name.encode()
        self._one_answer: Any = grpc.unary_unary_rpc_method_handler(self._answer)
        self._others: dict[str, Any] = {
            "Many": grpc.unary_stream_rpc_method_handler(self._answer_twice),
            "Sum": grpc.stream_unary_rpc_method_handler(self._answer_all),
            "Each": grpc.stream_stream_rpc_method_handler(self._answer_each),
        }

    def service(self, details: Any) -> Any:
        return self._others.get(details.method.rpartition("/")[2], self._one_answer)

    def _answer(self, request: bytes, context: Any) -> bytes:
        return self._name + request

    def _answer_twice(self, request: bytes, context: Any) -> Iterator[bytes]:
        yield from (self._name, request)

    def _answer_all(self, requests: Iterator[bytes], context: Any) -> bytes:
        return self._name + b"".join(requests)

    def _answer_each(self, requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        yield self._name
        yield from requests


class Greeters:
    """Two registered instances, ``a`` and ``b``, until the end of ``with``."""

    def __init__(self, client: sync.Client, service: str) -> None:
        self._client, self._service = client, service
        self._servers: dict[str, Any] = {}
        self._stack = ExitStack()

    def __enter__(self) -> Greeters:
        for name in ("a", "b"):
            pool = self._stack.enter_context(ThreadPoolExecutor(2))
            server = self._servers[name] = grpc.server(pool, handlers=[Greeter(name)])
            port = server.add_insecure_port("127.0.0.1:0")
            server.start()
            self._stack.callback(self.stop, name)
            self._stack.enter_context(
                self._client.services.register(
                    self._service, address="127.0.0.1", port=port, instance=name
                )
            )
        return self

    def __exit__(self, *exc: object) -> None:
        self._stack.close()

    def stop(self, name: str, grace: float | None = None) -> None:
        """Stop a server, though it stays registered; calls in flight may continue for ``grace``."""
        self._servers[name].stop(grace).wait()
