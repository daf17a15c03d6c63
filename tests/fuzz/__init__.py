"""Fuzz targets for the parsers that this project implements itself.

Each target is a module of this package with three names:

* ``SEEDS``: valid inputs.
* ``FAULTS``: inputs that once exposed a fault, by a description of the input.
* ``target(folder)``: a context manager that yields a `Parse`; it may keep files in the folder.

`python -m tests.fuzz` runs the targets under atheris, and ``test_targets.py`` runs them without it.
"""

from collections.abc import Callable
from importlib import import_module
from types import ModuleType

Parse = Callable[[bytes], bool]
"""Feeds one input to a parser, and returns whether the parser accepted it.

It catches only the parser's documented error, so every exception is a fault.
"""

_HTTP2 = ("coordinator.net.grpc.frames", "coordinator.net.grpc.hpack_decoder")
_CODEC = ("coordinator_sdk.protocol.codec", "coordinator_sdk.protocol.shapes")
_WEBSOCKETS = ("websockets.frames", "websockets.protocol")

TARGETS: dict[str, tuple[str, ...]] = {
    "durations": (
        *("coordinator.config.values", "coordinator.cli.values", "coordinator.cli.past"),
        *("coordinator.cli.domains.messages", "coordinator.compat.etcd_v3.http2.headers"),
        "coordinator_sdk._base.arguments",
    ),
    "gateway_json": (
        "coordinator.compat.etcd_v3.messages.go_json",
        "coordinator.compat.etcd_v3.messages.message_json",
    ),
    "hpack": ("coordinator.net.grpc.hpack_decoder", "hpack.hpack", "hpack.table"),
    "http2_client": (*_HTTP2, "coordinator.engines.etcd.grpc_client"),
    "http2_server": (
        *_HTTP2,
        "coordinator.compat.etcd_v3.http2.connection",
        *(
            "coordinator.compat.etcd_v3.http2.headers",
            "coordinator.compat.etcd_v3.http2.compression",
        ),
        *(
            "coordinator.compat.etcd_v3.http2.grpc_router",
            "coordinator.compat.etcd_v3.http2.grpc_stream",
        ),
    ),
    "log_records": (
        *("coordinator.storage.record", "coordinator.storage.recovery"),
        *("coordinator.storage.segment", "coordinator.storage.tail"),
    ),
    "peer_frames": ("coordinator.net.peers.frames", "coordinator.wire.peer"),
    "protobuf": (
        "coordinator.compat.etcd_v3.messages.translate",
        "coordinator.compat.etcd_v3.messages.message_json",
    ),
    "websocket_sdk": (
        *(*_CODEC, *_WEBSOCKETS, "coordinator_sdk.errors"),
        *("coordinator_sdk._connection.websocket", "coordinator_sdk._connection.protocol_state"),
    ),
    "websocket_server": (*_CODEC, *_WEBSOCKETS, "coordinator.server.websocket.connection"),
}
"""The targets, each with the modules whose coverage guides the fuzzer."""


def load(name: str) -> ModuleType:
    """Import the module of a target."""
    return import_module(f"{__name__}.{name}")
