"""Today's consumers work with a released server, which knows none of their newer fields."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import httpx
import pytest

from coordinator_sdk import Client, MessageLost, UpgradeNeeded
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.releases.released import Release, today
from tests.support.users import COST, PASSWORD

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


@pytest.mark.parametrize("release", [5], indirect=True, ids="format{}".format)
async def test_a_consumer_makes_up_for_a_released_server(release: Release, tmp_path: Path) -> None:
    """It handles only its own pattern, keeps its time limit, and refuses to ignore a backoff."""
    server = CoordinatorProcess(tmp_path / "data", options=release.options)
    release.take(server)
    with server:
        async with (
            Client(server.url) as client,
            client.topics.consume("orders.new", group="billing", time_limit=0.5) as narrow,
            client.topics.consume("orders.>", group="billing") as wide,
        ):
            await client.topics.publish_many([("orders.cancelled", ""), ("orders.new", "")])
            message = await anext(narrow)
            assert message.topic == "orders.new"
            with pytest.raises(MessageLost, match="time_limit"):
                async with message:
                    await asyncio.Event().wait()
            tries = {}
            for _ in range(2):
                async with await anext(wide) as message:
                    tries[message.topic] = message.tries
            assert tries == {"orders.cancelled": 0, "orders.new": 1}
            with pytest.raises(UpgradeNeeded, match="^backoff: needs cluster format 6"):
                await client.consumers.set("billing", backoff=5)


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

    async def fill() -> None:
        async with Client(server.url) as client:
            for _ in range(11):
                await asyncio.gather(*(client.topics.publish("shop.order", "") for _ in range(100)))
            await client.auth.add_user("shop", PASSWORD)
            await client.auth.add_role("shop")
            await client.auth.grant_role("shop", "shop")
            await client.auth.allow("shop", "topic:*", namespace="default", name="shop.*")

    release.take(server)
    with server:
        asyncio.run(fill())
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


@pytest.mark.parametrize("release", [6], indirect=True, ids="format{}".format)
def test_connected_consumers_are_listed_in_a_mixed_cluster(
    release: Release, tmp_path: Path
) -> None:
    """The list covers the other upgraded member, and names the member that cannot reply."""
    cluster = ClusterProcess(tmp_path / "cluster")
    old, asked, other = cluster.members
    release.take(old)
    with cluster, httpx.Client(timeout=30, trust_env=False) as http:
        http.put(f"{old.url}/v1/consumers/billing", json={"pattern": "orders"}).raise_for_status()
        with http.stream("GET", f"{other.url}/v1/consumers/billing/follow?process=till"):
            found = http.get(f"{asked.url}/v1/connected-consumers/billing").json()
        members = http.get(f"{old.url}/v1/cluster/members").json()["members"]
        urls = {each["member"]: each["client_urls"][0] for each in members}
    assert [(one["process"], urls[one["member"]]) for one in found["consumers"]] == [
        ("till", other.url)
    ]
    assert [urls[member] for member in found["incomplete"]] == [old.url]
