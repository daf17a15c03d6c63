"""Count the calls of etcd's clients for the ``grpc_server_*`` metrics, as etcd does."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from coordinator.metrics import Histogram

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.metrics import Labels, Sample
    from coordinator.net.grpc.classes import Method
    from coordinator.net.grpc.codes import Code

BOUNDS: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Histogram buckets for call durations, in seconds: the default of Prometheus' Go client."""


@dataclass(slots=True)
class ClientBytes:
    """Counts the bytes on the connections of gRPC clients.

    Attributes:
        received: Bytes read from clients.
        sent: Bytes handed to the transport.
    """

    received: int = 0
    sent: int = 0


class CallMetrics:
    """Counts the calls of one method, their status codes and their duration.

    Args:
        method: The method.

    Attributes:
        begun: The number of calls started.
        labels: The labels of the method's metrics.
        times: The durations of finished calls.
    """

    __slots__ = ("_ended", "begun", "labels", "times")

    def __init__(self, method: Method) -> None:
        service, _, name = method.path[1:].partition("/")
        kind = "unary"
        if method.server_streams:
            kind = "bidi_stream" if method.client_streams else "server_stream"
        self.labels: Labels = (
            ("grpc_type", kind),
            ("grpc_service", service),
            ("grpc_method", name),
        )
        self.begun = 0
        self.times = Histogram(BOUNDS)
        self._ended: dict[Code, int] = {}

    def ended(self, code: Code, seconds: float) -> None:
        """Count the end of a call."""
        self._ended[code] = self._ended.get(code, 0) + 1
        self.times.observe(seconds)

    def handled(self) -> Iterator[Sample]:
        """Yield the number of finished calls for each status code."""
        for code, count in sorted(self._ended.items()):
            yield ((*self.labels, ("grpc_code", code.go_name)), count)
