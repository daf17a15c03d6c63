"""Write the tables of metrics into their page, from what a member registers.

Run as ``python -m tools.metrics_page``; a test fails when the page is out of date.
"""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from coordinator.all_domains import apis
from coordinator.app import build_app
from coordinator.compat.etcd_apis import add_etcd_apis
from coordinator.config import Config
from coordinator.engines.raft.engine import RaftEngine
from coordinator.node.node import Node

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.metrics import Metric

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "metrics.md"
FIRST_SECTIONS = ("Stored objects", "Clients", "etcd clients", "This member", "Other members")
"""The sections that people look up most."""
BEGIN, END = "<!-- tables: begin -->", "<!-- tables: end -->"


def tables(metrics: Sequence[Metric]) -> str:
    """Return a table for each section of metrics, with rows in the order of registration."""
    lines = [BEGIN]
    for section in dict.fromkeys((*FIRST_SECTIONS, *(metric.section for metric in metrics))):
        lines += ["", f"### {section}", ""]
        lines += ["| Metric | Type | Description |", "| --- | --- | --- |"]
        for metric in (metric for metric in metrics if metric.section == section):
            labels = f"{{{','.join(metric.labels)}}}" if metric.labels else ""
            lines.append(f"| `{metric.name}{labels}` | {metric.kind} | {metric.help} |")
    return "\n".join([*lines, "", END])


def with_tables(page: str, metrics: Sequence[Metric]) -> str:
    """Return the page with its tables replaced by those of these metrics."""
    before, _, rest = page.partition(BEGIN)
    _, _, after = rest.partition(END)
    return before + tables(metrics) + after


async def registered() -> list[Metric]:
    """Start a member, and return its metrics."""
    with tempfile.TemporaryDirectory() as folder:
        domains = apis()
        config = Config(data_dir=folder, listen_peer_urls=("http://127.0.0.1:0",))
        node = Node(config, [domain.domain for domain in domains], RaftEngine())
        await node.start()
        try:
            app = build_app(node, domains)
            add_etcd_apis(app)
            metrics: list[Metric] = app.state.metrics.all()
        finally:
            await node.stop()
        return metrics


if __name__ == "__main__":
    updated = with_tables(PAGE.read_text(encoding="utf-8"), asyncio.run(registered()))
    PAGE.write_text(updated, encoding="utf-8")
