"""import-etcd: copying the contents of another etcd."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.cli.server.etcd_source import Source, SourceError
from coordinator.cli.server.import_etcd import BATCH_BYTES, BATCH_COMMANDS, batches
from coordinator_sdk.protocol.kv import LeaseGrant, Put


def test_writes_in_flight_are_bounded_by_number_and_size() -> None:
    """Large values are written few at a time, small ones many, and all in their order."""
    bodies = [LeaseGrant(1000, 1), *(Put(b"%d" % n, bytes(1_000_000)) for n in range(20))]
    bodies += [Put(b"%d" % n, b"") for n in range(20, 1000)]
    groups = list(batches(bodies))
    assert [one for group in groups for one in group] == bodies
    assert max(map(len, groups)) == BATCH_COMMANDS
    sizes = [sum(len(getattr(one, "value", b"")) for one in group) for group in groups]
    assert BATCH_BYTES // 2 < max(sizes) <= BATCH_BYTES


@pytest.mark.medium
@pytest.mark.process
def test_a_missing_password_is_prompted_for(tmp_path: Path) -> None:
    """A user without a password is prompted for it; no answer is an error."""
    words = ("import-etcd", "copy.db", "--from", "http://127.0.0.1:1", "--user", "root")
    done = subprocess.run(
        [sys.executable, "-m", "coordinator", *words],
        cwd=tmp_path,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 1
    assert "Password of root: " in done.stderr
    assert done.stderr.endswith("--user root: a password is required\n")


def test_an_etcd_without_gateway_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    """If neither gateway path is served, the message names the flag that disables it."""
    monkeypatch.setattr(Source, "_post", lambda *_: (404, {}))
    with pytest.raises(SourceError, match="--enable-grpc-gateway=false"):
        Source("http://127.0.0.1:1").read()
