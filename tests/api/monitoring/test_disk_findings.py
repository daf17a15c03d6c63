"""A slow write is blamed on the disk, unless the member was waiting for a processor."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from coordinator.api.monitoring import disk_findings
from coordinator.api.monitoring.thresholds import SLOW_LOG_WRITE_MS


@pytest.mark.parametrize(("waiting", "kind"), [(0.1, "slow_disk"), (0.95, "lacks_cpu")])
def test_the_cause_of_a_slow_write(waiting: float, kind: str, monkeypatch: pytest.MonkeyPatch):
    """Waits for a processor before the write do not count."""
    node = Mock(state_write_pending_ms=0)
    monkeypatch.setattr(disk_findings, "cpu_wait_ms", lambda: 10**6 + waiting * node.replica.now_ms)
    findings = disk_findings.DiskFindings(node)
    for now_ms in range(0, 2 * SLOW_LOG_WRITE_MS, 100):
        node.replica.now_ms = node.log_write_pending_ms = now_ms
        findings.tick()
    assert [finding.kind for finding in findings.find()] == [kind]
