"""Health probes, compatible with etcd's."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path

import pytest

from coordinator.wire.command import AlarmSet
from tests.compat.etcd_v3.client import connected
from tests.net.tls.authority import Authority
from tests.support.cluster import together
from tests.support.member import Running, running
from tests.support.waiting import until

pytestmark = pytest.mark.medium


async def _status(member: Running, target: str) -> int:
    return (await member.request("GET", target)).status


@pytest.mark.asyncio(loop_scope="module")
async def test_a_probe_can_exclude_alarms(member: Running) -> None:
    """An alarm that the probe excludes does not count; any other does."""
    for alarm, other in (("NOSPACE", "CORRUPT"), ("CORRUPT", "NOSPACE")):
        await member.node.execute(AlarmSet(member.node.member_id, alarm, True))
        assert await _status(member, "/health") == 503
        assert await _status(member, f"/health?exclude={other}&serializable=true") == 503
        assert await _status(member, f"/health?exclude={alarm}") == 200
        assert await _status(member, "/health?exclude=NOSPACE&exclude=CORRUPT&exclude=") == 200
        assert await _status(member, "/livez") == 200
        await member.node.execute(AlarmSet(member.node.member_id, alarm, False))
    assert await _status(member, "/health") == 200


@pytest.mark.asyncio(loop_scope="module")
async def test_each_health_check_is_served_by_name(member: Running) -> None:
    """Each check can be requested by its own name and by etcd's, under any host name."""
    for path in ("livez/running", "livez/serializable_read", "readyz/leader", "readyz/non_learner"):
        answer = await member.request("GET", f"/{path}", b"", [("host", "etcd.somewhere")])
        assert (answer.status, answer.body) == (200, b"ok\n"), path
    assert await _status(member, "/readyz/nothing") == 404
    assert await _status(member, "/livez/leader") == 404
    own = member.node.member_id
    await member.node.execute(AlarmSet(own, "CORRUPT", True))
    try:
        failed = await member.request("GET", "/readyz/data_corruption")
        assert (failed.status, failed.body) == (503, b"[-]data_corruption failed: CORRUPT alarm\n")
        assert await _status(member, "/readyz") == 503
        assert await _status(member, "/readyz?exclude=data_corruption") == 200
        assert await _status(member, "/readyz?exclude=corruption&exclude=leader") == 200
        assert await _status(member, "/readyz?exclude=leader") == 503
    finally:
        await member.node.execute(AlarmSet(own, "CORRUPT", False))


async def test_the_probe_address_serves_only_health_and_metrics(tmp_path: Path) -> None:
    """The separate address serves probes and Prometheus and nothing else, not even gRPC."""
    urls = ("http://127.0.0.1:0",)
    async with running(tmp_path, listen_metrics_urls=urls) as member:
        member.port = member.ports[1]
        for path in (
            "/livez",
            "/readyz/leader",
            "/health?serializable=true",
            "/version",
            "/metrics",
        ):
            assert (await member.request("GET", path)).status == 200, path
        for path in ("/v1/kv/a", "/v3/kv/range", "/", "/metricsx"):
            answer = await member.request("GET", path)
            assert (answer.status, answer.error["code"]) == (404, "not_found"), path
        async with connected(member.port) as grpc:
            await grpc.closed.wait()


async def test_an_https_probe_address_speaks_tls_beside_http_clients(tmp_path: Path) -> None:
    """An https address for probes speaks TLS even if every address for clients is http."""
    authority = Authority(tmp_path)
    cert, key = authority.issue("one")
    urls = ("https://127.0.0.1:0",)
    async with running(
        tmp_path / "member", listen_metrics_urls=urls, cert_file=cert, key_file=key
    ) as member:
        assert await _status(member, "/livez") == 200
        context = ssl.create_default_context(cafile=authority.file)
        reader, writer = await asyncio.open_connection("127.0.0.1", member.ports[1], ssl=context)
        writer.write(b"GET /livez HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n")
        line = await reader.readline()
        writer.close()
        await writer.wait_closed()
        assert line == b"HTTP/1.1 200 OK\r\n"


async def test_a_leaderless_member_is_live_but_not_ready(tmp_path: Path) -> None:
    """A member that is cut off from its peers is not ready, but passes every liveness probe."""
    async with together(tmp_path) as cluster, asyncio.timeout(30):
        name = cluster.follower()
        member = cluster.members[name]
        cluster.cut_off(name)
        await until(lambda: not member.node.replica.status.lead)
        assert await _status(member, "/health") == 503
        assert await _status(member, "/health?serializable=false") == 503
        assert await _status(member, "/readyz") == 503
        assert await _status(member, "/health?serializable=true") == 200
        assert await _status(member, "/health?exclude=NOSPACE&serializable=true") == 200
        assert await _status(member, "/livez") == 200


@pytest.mark.asyncio(loop_scope="module")
async def test_an_alarm_is_listed_for_the_member_that_has_it(member: Running) -> None:
    """An alarm raised for another member is not listed for this one too, over either interface."""
    other = member.node.member_id + 1
    await member.node.execute(AlarmSet(other, "NOSPACE", True))
    try:
        listed = (await member.request("GET", "/v1/maintenance/alarms")).json["alarms"]
        assert [one["member"] for one in listed] == [f"{other:016x}"]
        listed = (await member.request("POST", "/v3/maintenance/alarm", {"action": "GET"})).json[
            "alarms"
        ]
        assert [one["memberID"] for one in listed] == [str(other)]
    finally:
        await member.node.execute(AlarmSet(other, "NOSPACE", False))


@pytest.mark.asyncio(loop_scope="module")
async def test_metrics_report_the_log_engine(
    member: Running, request: pytest.FixtureRequest
) -> None:
    """Metrics report the engine, reachability, and how much of the log is not applied yet."""
    text = (await member.request("GET", "/metrics")).body.decode()
    engine = request.config.getoption("engine").partition("-")[0]
    for line in (
        f'coordinator_engine{{engine="{engine}"}} 1',
        "coordinator_members_reached 1",
        "coordinator_log_behind 0",
    ):
        assert f"{line}\n" in text, line
