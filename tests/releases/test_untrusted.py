"""The last client from before the limits on untrusted callers, against today's member."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.released import release_of
from tests.support.users import COST, PASSWORD

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

PROGRAM = """
import asyncio, sys
import coordinator_sdk as sdk

async def main(url, password):
    # Without a wait for the connection, the requests are queued before the login is sent.
    async with sdk.Client(url, auth=sdk.Password("root", password), connect_timeout=0) as client:
        await asyncio.gather(*(client.kv.put("large", "x" * 300_000) for _ in range(3)))
    print(sdk.__file__)

asyncio.run(main(*sys.argv[1:]))
"""


def test_large_requests_may_follow_the_login(tmp_path: Path) -> None:
    release = release_of(8)
    with CoordinatorProcess(tmp_path / "data", options=[f"--password-cost={COST}"]) as member:
        with Client(member.url) as client:
            client.auth.init(PASSWORD)
        ran = release.run("-c", PROGRAM, member.url, PASSWORD)
        assert ran.returncode == 0, ran.stderr
        assert ran.stdout.startswith(str(release.path))
        with Client(member.url, auth=Password("root", PASSWORD)) as client:
            stored = client.kv.get("large")
        assert stored is not None
        assert (len(stored.value), stored.version) == (300_000, 3)
