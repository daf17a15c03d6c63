"""Consumer groups that an earlier release has stored can still be managed."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import httpx
import pytest

from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.released import Release, today
from tests.support.users import COST, PASSWORD

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

FILL = """
import asyncio, sys
from coordinator_sdk import Client

async def fill(url, password):
    async with Client(url) as client:
        for _ in range(11):
            await asyncio.gather(*(client.topics.publish("shop.order", "") for _ in range(100)))
        await client.auth.add_user("shop", password)
        await client.auth.add_role("shop")
        await client.auth.grant_role("shop", "shop")
        await client.auth.allow("shop", "topic:*", namespace="default", name="shop.*")

asyncio.run(fill(*sys.argv[1:]))
"""


@pytest.mark.parametrize("release", [5], indirect=True, ids="format{}".format)
def test_a_limited_user_rewinds_and_removes_large_groups_after_an_upgrade(
    release: Release, tmp_path: Path
) -> None:
    """Their former patterns are unknown, which must not count against the user."""
    server = CoordinatorProcess(tmp_path / "data", options=[f"--password-cost={COST}"])

    def send(method: str, path: str, token: str = "", /, **body: object) -> Any:
        headers = {"authorization": token} if token else {}
        url = f"{server.url}/v1/{path}"
        answer = httpx.request(method, url, json=body, headers=headers, timeout=30, trust_env=False)
        assert answer.is_success, answer.text
        return answer.json()

    release.take(server)
    with server:
        filled = release.run_quickly("-c", FILL, server.url, PASSWORD)
        assert filled.returncode == 0, filled.stderr
        session = send("POST", "sessions", ttl_ms=600_000)["session"]
        for name in ("rewound", "removed"):
            settings = {"pattern": "shop.>", "start": "earliest", "ack_within_ms": 600_000}
            send("PUT", f"consumers/{name}", **settings)
            for _ in range(11):
                taken = send("POST", f"consumers/{name}/take", session=session, limit=100)
                assert len(taken["deliveries"]) == 100
        send("POST", "auth/init", password=PASSWORD)
        server.stop()
        today(server)
        server.start()
        shop = send("POST", "auth/login", user="shop", password=PASSWORD)["token"]
        send("PUT", "consumers/removed", shop, backoff_ms=5)  # It needs format 6.
        send("POST", "consumers/rewound/rewind", shop, start="latest")
        send("DELETE", "consumers/removed", shop)
