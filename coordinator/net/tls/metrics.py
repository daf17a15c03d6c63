"""Metrics of certificates: expiry times and reloads."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from coordinator.metrics import Labels, Metrics, Sample
    from coordinator.net.tls.credentials import TlsCredentials


def register(metrics: Metrics, ports: Callable[[], Sequence[TlsCredentials]]) -> None:
    """Register the metrics of the ports that speak TLS.

    Args:
        metrics: The registry.
        ports: Returns the credentials of those ports.
    """

    def by_file(times_s: Callable[[TlsCredentials], dict[str, float]]) -> list[Sample]:
        return [
            ((*_labels(port), ("file", kind)), at_s)
            for port in ports()
            for kind, at_s in times_s(port).items()
        ]

    metrics.section = "Certificates"
    metrics.gauge(
        "coordinator_tls_expiry_timestamp_seconds",
        "Expiry time of a certificate, the longest-lived CA or a revocation list.",
        lambda: by_file(lambda port: port.expiries_s()),
        ("port", "file"),
    )
    metrics.gauge(
        "coordinator_tls_renewal_overdue_timestamp_seconds",
        "When a certificate or CA has 30 days left, or a quarter of its lifetime if that is less.",
        lambda: by_file(lambda port: port.overdue_from_s()),
        ("port", "file"),
    )
    metrics.gauge(
        "coordinator_tls_client_expiry_timestamp_seconds",
        "Expiry time of a connected client's certificate, once it is due for renewal.",
        lambda: [
            ((("serial", serial),), at_s)
            for port in ports()
            for serial, at_s in port.expiring_clients_s().items()
        ],
        ("serial",),
    )
    metrics.counter(
        "coordinator_tls_reloads_total",
        "Successful reloads of changed certificate files.",
        lambda: [(_labels(port), port.reloads) for port in ports()],
        ("port",),
    )
    metrics.counter(
        "coordinator_tls_reload_failures_total",
        "Failed certificate reloads; the previous files remain in use.",
        lambda: [(_labels(port), port.failures) for port in ports()],
        ("port",),
    )


def _labels(credentials: TlsCredentials) -> Labels:
    return (("port", credentials.port.name),)
