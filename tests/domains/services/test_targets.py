"""Services as Prometheus targets."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

PLACE = "/v1/discovery/prometheus"
META = "__meta_coordinator_"
INSTANCES = (
    ("orders", {"instance": "a", "address": "10.0.0.5", "port": 80, "tags": ["metrics", "blue"]}),
    ("orders", {"instance": "b", "address": "fd00::5", "port": 81, "status": "critical"}),
    ("stock", {"instance": "c", "address": "db.example:90", "metadata": {"team-name": "x"}}),
    ("stock", {"instance": "d", "address": "/run/stock.socket", "tags": ["metrics"]}),
    ("stock", {"instance": "e", "address": "http://10.0.0.6/x", "port": 80}),
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with some instances, of which two tell no host and port."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        await register(made)
        yield made


async def register(member: Running) -> None:
    """Register the instances."""
    session = (await member.request("POST", "/v1/sessions", {"ttl_ms": 60_000})).json["session"]
    for service, facts in INSTANCES:
        # Only an instance that registers again may still have a port and a compound address.
        body = {"session": session, "renews": session, **facts}
        assert (
            await member.request("POST", f"/v1/services/{service}/instances", body)
        ).status == 200


async def found(member: Running, query: str = "") -> dict[str, dict[str, str]]:
    """Return the labels of each target, without what their names begin with."""
    answer = await member.request("GET", f"{PLACE}{query}")
    assert (answer.status, answer.headers["content-type"]) == (200, "application/json")
    groups: list[dict[str, Any]] = answer.json
    return {
        target: {name.removeprefix(META): text for name, text in group["labels"].items()}
        for group in groups
        for target in group["targets"]
    }


async def test_every_instance_with_host_and_port_is_a_target(member: Running) -> None:
    """Without a filter all instances are listed, whatever their status, with their labels."""
    targets = await found(member)
    assert set(targets) == {"10.0.0.5:80", "[fd00::5]:81", "db.example:90"}
    assert targets["10.0.0.5:80"] == {
        "namespace": "default",
        "service": "orders",
        "instance": "a",
        "status": "passing",
        "zone": "",
        "version": "",
        "tags": ",metrics,blue,",
    }
    assert targets["db.example:90"]["metadata_team_name"] == "x"


@pytest.mark.parametrize(
    ("query", "targets"),
    [
        ("?service=orders", {"10.0.0.5:80", "[fd00::5]:81"}),
        (
            "?service=orders&service=stock&service=orders&status=passing",
            {"10.0.0.5:80", "db.example:90"},
        ),
        ("?tag=metrics", {"10.0.0.5:80"}),
        ("?tag=!metrics&service=orders", {"[fd00::5]:81"}),
        ("?service=nobody", set()),
        ("?namespace=other", set()),
    ],
)
async def test_targets_can_be_filtered(member: Running, query: str, targets: set[str]) -> None:
    """Service, tag, status and namespace filter the targets; the list may be empty."""
    assert set(await found(member, query)) == targets


async def test_an_invalid_filter_is_an_error_not_an_empty_list(member: Running) -> None:
    """An invalid filter gets an error that names the parameter, so Prometheus keeps its targets."""
    for query, field in (
        ("?status=fine", "status[0]"),
        ("?service=", "service"),
        ("?tags=a", "tags"),
    ):
        answer = await member.request("GET", f"{PLACE}{query}")
        assert answer.status == 400
        assert answer.error["details"]["field"] == field


@pytest.mark.medium
async def test_targets_are_served_without_a_leader(tmp_path: Path) -> None:
    """A member that is cut off returns the targets that it has."""
    async with together(tmp_path, apis()) as cluster:
        name = cluster.follower()
        member = cluster.members[name]
        await register(member)
        targets = await found(member)
        assert len(targets) == 3
        cluster.cut_off(name)
        await until(lambda: member.node.cluster.leader_watch.is_leaderless)
        assert await found(member) == targets


@pytest.mark.medium
async def test_targets_need_the_right_to_read_services(tmp_path: Path) -> None:
    """With authentication on, a user gets the targets of the services that it may discover."""
    async with running(tmp_path, domains=apis(), password_cost=10) as member:
        await register(member)
        password = "a-long-password"
        right = {"domain": {"action": "service:read", "name": "orders"}}
        for method, place, body in (
            ("POST", "users", {"user": "root", "password": password}),
            ("POST", "roles", {"role": "root"}),
            ("PUT", "users/root/roles/root", {}),
            ("POST", "users", {"user": "prometheus", "password": password}),
            ("POST", "roles", {"role": "scrape"}),
            ("POST", "roles/scrape/grant", right),
            ("PUT", "users/prometheus/roles/scrape", {}),
            ("POST", "auth/enable", {}),
        ):
            answer = await member.request(method, f"/v1/{place}", body)
            assert answer.status in (200, 201), answer.body
        assert (await member.request("GET", PLACE)).status == 401
        login = {"user": "prometheus", "password": password}
        token = (await member.request("POST", "/v1/auth/login", login)).json["token"]
        headers = [("authorization", f"Bearer {token}")]
        assert (await member.request("GET", PLACE, headers=headers)).status == 403
        answer = await member.request("GET", f"{PLACE}?service=orders", headers=headers)
        assert len(answer.json) == 2
        # What names things beside the metrics is for those who may read the cluster.
        assert (await member.request("GET", "/metrics")).status == 200
        assert (await member.request("GET", "/v1/cluster/largest")).status == 401
        assert (await member.request("GET", "/v1/cluster/largest", headers=headers)).status == 403
