"""Mirroring keys to another cluster."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.cli.cluster.mirror import Mirror
from coordinator.cli.errors import CommandError
from coordinator_sdk import Client
from coordinator_sdk.protocol.kv import Put
from tests.support.member import running


@pytest.mark.medium
async def test_large_values_are_copied(tmp_path: Path) -> None:
    """Values that exceed one request are split over several; a record too large by itself is
    reported."""
    async with (
        running(tmp_path / "member") as member,
        Client(f"http://127.0.0.1:{member.port}") as client,
    ):
        mirror = Mirror(client, b"", b"", 128)
        ops = [Put(b"%d" % number, bytes(100_000)) for number in range(100, 140)]
        await mirror.write(ops)
        assert mirror.copied == 40
        assert (await client.kv.range(prefix="1", count_only=True)).count == 40
        with pytest.raises(CommandError, match=r"b'big' is too large .* --max-request-bytes"):
            await mirror.write([ops[0], Put(b"big", bytes(2 << 20))])
