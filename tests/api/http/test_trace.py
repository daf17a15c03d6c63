"""Traced requests in the log and in blame."""

from __future__ import annotations

import json
import logging
import subprocess
import sys
from pathlib import Path

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from coordinator.api.trace import is_sampled, trace_parent
from coordinator.cli.server.log_lines import JsonFormatter
from tests.support.member import Running

TRACE_ID, SPAN_ID = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
PARENT = f"00-{TRACE_ID}-{SPAN_ID}-01"


class Lines(logging.Handler):
    """Keeps log records as JSON."""

    def __init__(self) -> None:
        super().__init__()
        self.setFormatter(JsonFormatter())
        self.records: list[dict[str, object]] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a record."""
        self.records.append(json.loads(self.format(record)))


@pytest.mark.parametrize(
    ("header", "parent"),
    [
        (PARENT, PARENT),
        (f" {PARENT} ", PARENT),
        (f"01{PARENT[2:]}-more", PARENT),
        (f"{PARENT}-more", ""),
        (f"ff{PARENT[2:]}", ""),
        (PARENT.upper(), ""),
        (f"00-{'0' * 32}-{SPAN_ID}-01", ""),
        (f"00-{TRACE_ID}-{'0' * 16}-01", ""),
        ("", ""),
        ("x" * 100_000, ""),
    ],
)
def test_a_valid_traceparent_is_parsed(header: str, parent: str) -> None:
    """A trace parent is used if it conforms to the standard, also in a later version."""
    assert trace_parent(header) == parent


def test_a_trace_is_sampled_by_its_flag() -> None:
    """The last bit of the flags says whether the caller records the trace."""
    assert is_sampled(PARENT)
    assert not is_sampled(f"{PARENT[:-2]}02")
    assert not is_sampled("")


@pytest.mark.medium
@pytest.mark.asyncio(loop_scope="module")
async def test_a_sampled_trace_appears_in_the_log_and_in_blame(member: Running) -> None:
    """A request of a sampled trace is logged with its ids but not the key, and blame of the key
    reports the trace. Other requests are not logged."""
    lines, logger = Lines(), logging.getLogger("coordinator.api")
    level = logger.level
    logger.addHandler(lines)
    logger.setLevel("INFO")
    try:
        for parent in ("", f"{PARENT[:-2]}00", PARENT):
            headers = [("traceparent", parent)] if parent else []
            answer = await member.request("PUT", "/v1/kv/traced", b"1", headers)
            assert answer.status == 200
        wrong = [("traceparent", PARENT)]
        assert (await member.request("GET", "/v1/kv/nobody", headers=wrong)).status == 404
        assert (await member.request("GET", "/v1/sessions?limit=x", headers=wrong)).status == 400
    finally:
        logger.removeHandler(lines)
        logger.setLevel(level)
    line, *refused = lines.records
    assert [one["status"] for one in refused] == [404, 400]
    assert (line["trace_id"], line["span_id"]) == (TRACE_ID, SPAN_ID)
    assert (line["operation"], line["status"]) == ("kv_put_raw", 200)
    assert "traced" not in str(line["message"])
    blamed = (await member.request("GET", "/v1/cluster/blame?key=traced")).json
    assert blamed["lines"][0]["trace"] == PARENT


@pytest.mark.medium
@pytest.mark.asyncio(loop_scope="module")
async def test_a_traced_request_is_a_span(member: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    """Where OpenTelemetry is set up, a request has a span below that of its caller."""
    spans, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
    headers = [("traceparent", PARENT)]
    assert (await member.request("GET", "/v1/kv/nobody", headers=headers)).status == 404
    (span,) = [one for one in spans.get_finished_spans() if one.kind is trace.SpanKind.SERVER]
    assert span.parent is not None
    assert (f"{span.parent.trace_id:032x}", f"{span.parent.span_id:016x}") == (TRACE_ID, SPAN_ID)
    assert span.name == "GET /v1/kv/{key}"


@pytest.mark.medium
def test_the_log_can_be_json(tmp_path: Path) -> None:
    """With --log-format json every line of the log is a JSON object, tracebacks included."""
    formatter = JsonFormatter()
    try:
        raise ValueError("a\nb")
    except ValueError:
        record = logging.LogRecord("x", logging.ERROR, "", 0, "%s\n", ("text",), sys.exc_info())
    line = formatter.format(record)
    assert "\n" not in line
    facts = json.loads(line)
    assert (facts["level"], facts["logger"], facts["message"]) == ("error", "x", "text\n")
    assert "ValueError: a\nb" in facts["exception"]
    options = [
        "--log-format",
        "json",
        "--allowed-hosts",
        "a*b",
        "--data-dir",
        str(tmp_path / "file"),
    ]
    (tmp_path / "file").write_text("")
    command = [sys.executable, "-m", "coordinator", "serve", *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    first = json.loads(done.stderr.splitlines()[0])
    assert (first["level"], first["logger"]) == ("warning", "coordinator")
