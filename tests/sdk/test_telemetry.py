"""The client's OpenTelemetry spans and Prometheus metrics."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from prometheus_client import REGISTRY, CollectorRegistry

from coordinator_sdk import AcquireTimeout, Client, ClientEvent, InvalidRequest, NotFound
from coordinator_sdk._connection.connection import ClusterConnection
from coordinator_sdk.sync import Client as SyncClient
from coordinator_sdk.telemetry import OpenTelemetry, Prometheus
from tests.sdk.server import FakeServer


async def use(client: Client) -> None:
    """Write, fail to find, wait for a lock in vain."""
    await client.kv.put("a", "1")
    with pytest.raises(NotFound):
        await client.services.set_status("web", "one", "passing")
    async with client.locks.lock("nightly"):
        with pytest.raises(AcquireTimeout):
            await asyncio.create_task(client.locks.lock("nightly").acquire(timeout=0))


async def test_each_operation_is_a_span_of_its_caller(server: FakeServer) -> None:
    """Calls and waits for locks are spans below the current one, with the error if they failed."""
    spans, reader = InMemorySpanExporter(), InMemoryMetricReader()
    tracers, meters = TracerProvider(), MeterProvider([reader])
    tracers.add_span_processor(SimpleSpanProcessor(spans))
    telemetry = OpenTelemetry(tracer_provider=tracers, meter_provider=meters)
    async with Client(server.url, telemetry=[telemetry]) as client:
        with tracers.get_tracer("program").start_as_current_span("job") as job:
            await use(client)
    finished = [span for span in spans.get_finished_spans() if span.parent is not None]
    assert {span.parent.span_id for span in finished if span.parent} == {
        job.get_span_context().span_id
    }
    errors = [(span.name, (span.attributes or {}).get("error.type")) for span in finished]
    assert ("coordinator kv.put", None) in errors
    assert ("coordinator services.set_status", "not_found") in errors
    acquired = [error for name, error in errors if name == "coordinator locks.acquire"]
    assert acquired == [None, "acquire_timeout"]
    assert [error for name, error in errors if name == "coordinator locks.release"] == [None]
    data: Any = reader.get_metrics_data()
    [scope] = data.resource_metrics[0].scope_metrics
    assert {metric.name for metric in scope.metrics} == {
        "coordinator.client.operation.duration",
        "coordinator.client.events",
    }


async def test_prometheus_counts_operations_and_events(server: FakeServer) -> None:
    """Two clients, one of them synchronous, share the metrics of a registry."""
    registry = CollectorRegistry()
    async with Client(server.url, telemetry=[Prometheus(registry)]) as client:
        await use(client)

    def use_too() -> None:
        with SyncClient(server.url, telemetry=[Prometheus(registry)]) as other:
            other.kv.put("a", "2")

    await asyncio.to_thread(use_too)

    def count(name: str, **labels: str) -> float | None:
        return registry.get_sample_value(name, labels)

    operations = "coordinator_client_operation_seconds_count"
    assert count(operations, operation="kv.put", error="") == 2
    assert count(operations, operation="locks.acquire", error="acquire_timeout") == 1
    assert count("coordinator_client_events_total", event="connected") == 2


class Faulty:
    """Telemetry of a program that has a fault, at the beginning of an operation or at its end."""

    def __init__(self, is_begun: bool) -> None:
        self._is_begun = is_begun

    def begin(self, operation: str) -> Callable[[BaseException | None], object]:
        if not self._is_begun:
            raise ValueError(operation)
        return self._end

    def _end(self, error: BaseException | None) -> None:
        raise ValueError(error)

    def note(self, event: ClientEvent) -> None:
        raise ValueError(event)


@pytest.mark.parametrize("is_begun", [False, True])
async def test_telemetry_errors_do_not_fail_operations(
    server: FakeServer, caplog: pytest.LogCaptureFixture, is_begun: bool
) -> None:
    """Telemetry errors are logged; operations continue, and later entries of the list measure
    them."""
    registry = CollectorRegistry()
    async with Client(server.url, telemetry=[Faulty(is_begun), Prometheus(registry)]) as client:
        await use(client)
    name, labels = "coordinator_client_operation_seconds_count", {"operation": "kv.put"}
    assert registry.get_sample_value(name, {**labels, "error": ""}) == 1
    assert "telemetry failed" in caplog.text


async def test_without_telemetry_the_connection_is_not_wrapped() -> None:
    """A client that is not measured has the plain connection."""
    assert type(Client()._connection) is ClusterConnection


def test_telemetry_must_be_a_list() -> None:
    """A single object instead of a list, or a list with anything else in it, is rejected."""
    for wrong in (Prometheus(CollectorRegistry()), ["prometheus"], None):
        with pytest.raises(InvalidRequest, match="telemetry: expected a list"):
            Client(telemetry=wrong)  # type: ignore[arg-type]


def test_the_default_registry_may_be_named() -> None:
    """Both ways to choose it share one set of metrics."""
    for telemetry in (Prometheus(), Prometheus(REGISTRY)):
        telemetry.begin("either")(None)
    labels = {"operation": "either", "error": ""}
    assert REGISTRY.get_sample_value("coordinator_client_operation_seconds_count", labels) == 2
