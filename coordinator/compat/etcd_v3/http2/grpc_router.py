"""Route HTTP/2 requests to gRPC methods, or refuse them."""

from __future__ import annotations

from typing import TYPE_CHECKING
from weakref import WeakSet

from coordinator.compat.etcd_v3.calls import NO_METHOD, require_leader
from coordinator.compat.etcd_v3.errors import StatusError, etcd_error
from coordinator.compat.etcd_v3.http2.compression import ENCODINGS, IDENTITY
from coordinator.compat.etcd_v3.http2.grpc_stream import GrpcStream
from coordinator.net.grpc.codes import Code
from coordinator.wire.etcd_texts import NO_LEADER

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.compat.etcd_v3.calls import Served
    from coordinator.compat.etcd_v3.http2.connection import Http2Connection
    from coordinator.compat.etcd_v3.http2.headers import RequestHead
    from coordinator_sdk.errors import CoordinatorError


class GrpcRouter:
    """Starts the gRPC call that a request's headers ask for.

    Args:
        served: The served methods by path.
    """

    def __init__(self, served: Mapping[str, Served]) -> None:
        self._served = served
        self._needing_leader: WeakSet[GrpcStream] = WeakSet()
        self._streaming: WeakSet[GrpcStream] = WeakSet()

    def end_streams_needing_leader(self) -> None:
        """End the streams with the ``hasleader`` header, as the member has lost its leader."""
        for stream in list(self._needing_leader):
            stream.fail(0, etcd_error(NO_LEADER))

    def end_streams(self, error: CoordinatorError) -> None:
        """End all streams because this member's state differs from the others'."""
        for stream in list(self._streaming):
            stream.fail(0, error)

    def start(self, connection: Http2Connection, id: int, head: RequestHead) -> GrpcStream:
        """Start a call; if it can't be served, the returned stream is already closed."""
        served = self._served.get(head.path)
        stream = GrpcStream(connection, id, served or NO_METHOD)
        encoding = head.encoding
        if head.method != b"POST":
            stream.refuse(b"405")
        elif head.origin is not None and not connection.allows(head.origin):
            stream.refuse(b"403")
        elif not head.is_grpc:
            stream.refuse(b"415")
        elif encoding not in ENCODINGS:
            name = encoding.decode("latin-1")
            text = f'grpc: Decompressor is not installed for grpc-encoding "{name}"'
            stream.fail(0, StatusError(Code.UNIMPLEMENTED, text))
        elif served is None:
            stream.fail(0, StatusError(Code.UNIMPLEMENTED, self._unknown_method_text(head.path)))
        else:
            stream.may_compress = encoding != IDENTITY
            try:
                stream.begin(head)
                if served.open_handler is not None:
                    self._streaming.add(stream)
                if head.needs_leader:
                    require_leader(connection.node)
                    if served.open_handler is not None:
                        self._needing_leader.add(stream)
            except Exception as error:
                stream.fail(0, error)
        return stream

    def _unknown_method_text(self, path: str) -> str:
        service, slash, name = path[1:].rpartition("/")
        if not slash:
            return f'malformed method name: "{path}"'
        if any(served_path.startswith(f"/{service}/") for served_path in self._served):
            return f"unknown method {name} for service {service}"
        return f"unknown service {service}"
