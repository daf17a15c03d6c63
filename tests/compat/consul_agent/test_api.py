"""Consul's API, through one agent whose cluster is up."""

import asyncio
import base64
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc
import pytest

from coordinator.cli import serve
from coordinator.cli.server.agent import settings_of
from coordinator.compat.consul_agent.catalog import Catalog
from coordinator.compat.consul_agent.cluster import Cluster
from coordinator.compat.consul_agent.waiting import Waiters
from coordinator_sdk.protocol._owners import entries_of
from coordinator_sdk.testing import free_port
from tests.compat.consul_agent.process import AgentProcess, answer, send
from tests.support.waiting import block_until, poll

pytestmark = [pytest.mark.medium, pytest.mark.production, pytest.mark.process]
TTL = {"TTL": "10m"}


@pytest.fixture(scope="module")
def agent(server, tmp_path_factory):
    with AgentProcess(tmp_path_factory.mktemp("agent"), server.url) as agent:
        agent.until_live()
        yield agent
        assert "Traceback" not in agent.output()


@pytest.mark.slow
async def test_agent_and_sdk_share_their_services(agent, client):
    fields = {"id": "a", "port": 80, "tags": ["x"], "meta": {"k": "v"}, "check": None}
    agent.register("shared", **fields, weights={"passing": 3, "warning": 2})
    (found,) = await client.services.discover("shared")
    assert (found.instance, found.address, found.weight) == ("host1:a", "127.0.0.1", 3)
    async with client.services.register("shared", instance="b:1", address="10.0.0.1", tags=["y"]):
        sdk, own = (e["Service"] for e in agent.get("health/service/SHARED?consistent"))
        assert (sdk["ID"], own["ID"], own["Meta"]) == ("b:1", "a", {"k": "v"})
        assert own["Weights"] == {"Passing": 3, "Warning": 2}
        assert agent.get("catalog/services")["shared"] == ["x", "y"]
        assert [e["ServiceID"] for e in agent.get("catalog/service/shared?tag=y")] == ["b:1"]
        assert [node["Node"] for node in agent.get("catalog/nodes")] == ["10.0.0.1", "host1"]
        assert "a" in agent.get("catalog/node/host1")["Services"]


async def test_the_worst_check_is_the_status(agent, client):
    async def status() -> str:
        return (await client.services.discover("worst", statuses=["*"]))[0].status

    agent.register("worst", Checks=[TTL, TTL])
    agent.put("agent/check/pass/service:worst:1")
    await client.services.set_status("worst", "host1:worst", "passing")
    assert await status() == "critical"
    agent.put("agent/check/update/service:worst:2", {"Status": "warning", "Output": "slow"})
    assert (await status(), agent.passing("worst")) == ("warning", [])
    agent.put("agent/check/pass/service:worst:2")
    agent.register("worst", Checks=[TTL, TTL], Port=81)
    assert (await status(), agent.passing("worst")) == ("passing", ["worst"])
    index = agent.index("health/service/worst")
    agent.put("agent/check/pass/service:worst:2?note=fine")
    assert agent.index("health/service/worst?consistent") == index
    assert agent.get("health/checks/worst")[1]["Output"] == "fine"


def test_a_missed_beat_is_critical_and_a_late_one_revives(agent):
    agent.register("late", checks=[{"ttl": "50ms", "status": "passing"}])
    block_until("the expiry", lambda: not agent.passing("late"))
    agent.register("late", Check=TTL)
    assert agent.check("service:late")["Status"] == "critical"
    agent.put("agent/check/pass/service:late")
    assert agent.passing("late") == ["late"]


async def test_own_and_operators_maintenance_are_critical_checks(agent, client):
    agent.register("paused")
    agent.put("agent/service/maintenance/paused?enable=true&reason=upgrade")
    assert agent.check("_service_maintenance:paused")["Notes"] == "upgrade"
    assert await client.services.discover("paused") == []
    agent.put("agent/service/maintenance/paused?enable=false")
    assert len(await client.services.discover("paused")) == 1
    await client.services.set_status("paused", "host1:paused", "maintenance", "kernel")
    agent.put("agent/service/maintenance/paused?enable=false")
    assert agent.get("health/service/paused?passing=true&consistent") == []


def test_a_change_wakes_only_the_queries_that_it_concerns(agent):
    agent.register("one")
    agent.register("other")
    one, other = agent.index("health/service/one"), agent.index("health/service/other")
    woken = send(agent, f"health/service/one?index={one}")
    with send(agent, f"health/service/other?index={other}") as waiting:
        agent.put("agent/service/deregister/one")
        assert answer(woken).endswith(b"\r\n\r\n[]")
        assert agent.index("health/service/one") > other
        assert agent.index(f"health/service/other?index={other}&wait=10ms") == other
        with pytest.raises(BlockingIOError):
            waiting.recv(1, socket.MSG_DONTWAIT)


def test_keys(agent):
    http = agent.http
    missing = http.get("kv/app/a")
    assert (missing.status_code, missing.headers["X-Consul-KnownLeader"]) == (404, "true")
    assert int(missing.headers["X-Consul-Index"]) > 0
    assert [http.put("kv/app/a?cas=0", content=b"1").json() for _ in "12"] == [True, False]
    http.put("kv/app/b/c?flags=0")
    a, c = agent.get("kv/app/?recurse")
    assert (base64.b64decode(a["Value"]), c["Value"]) == (b"1", None)
    assert agent.get("kv/app/?keys&separator=/") == ["app/a", "app/b/"]
    assert http.get("kv/app/a?raw").content == b"1"
    assert http.delete("kv/app/a?cas=1").json() is False
    index = agent.index("kv/app/?recurse")
    waiting = send(agent, f"kv/app/?recurse&index={index}")
    assert http.delete(f"kv/app/a?cas={a['ModifyIndex']}").json() is True
    assert b"app/a" not in answer(waiting)
    assert agent.index("kv/app/?recurse") > index
    http.delete("kv/app?recurse")
    assert (http.get("kv/app?keys").status_code, agent.get("kv/?keys")) == (404, [])
    assert http.put("kv/other", content=b"1").json() is True
    assert (http.delete("kv/?recurse").status_code, agent.get("kv/?keys")) == (200, [])


@pytest.mark.parametrize(
    ("request_line", "status", "text"),
    [
        ("PUT session/create", 501, "sessions"),
        ("GET acl/tokens", 501, "ACLs"),
        ("GET health/connect/x", 501, "Connect"),
        ("PUT catalog/register", 501, "catalog/register"),
        ("GET health/service/x?filter=a", 400, "filters"),
        ("GET health/service/x?node-meta=rack:1", 400, "node-meta"),
        ("GET health/service/x?dc=dc2", 400, "datacenters"),
        ("GET health/service/x?token=t", 400, "ACLs"),
        ("GET health/service/x?index=x", 400, "index"),
        ("GET health/service/x?wait=5", 400, "wait"),
        ("PUT kv/x?acquire=s", 400, "sessions"),
        ("PUT kv/x?flags=1", 400, "flags"),
        ("PUT agent/check/pass/nothing", 404, "no check"),
        ("POST agent/service/register", 405, "PUT"),
    ],
)
def test_unsupported_requests_are_refused(agent, request_line, status, text):
    response = agent.http.request(*request_line.split())
    assert (response.status_code, text in response.text) == (status, True), response.text


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"Check": {"Args": ["true"], "Interval": "1s"}}, "script checks"),
        ({"Check": {"UDP": "127.0.0.1:1", "Interval": "1s"}}, "UDP"),
        ({"Check": {"TCP": "127.0.0.1:1"}}, "Interval"),
        ({"Connect": {"SidecarService": {}}}, "Connect"),
        ({"Connect": {"Native": True}}, "Connect"),
        ({"Proxy": {"DestinationServiceName": "db"}}, "Proxy"),
        ({"EnableTagOverride": True}, "EnableTagOverride"),
        ({"Port": "80"}, "Port"),
        ({"Tags": ["!only the cluster refuses this"]}, "the cluster rejected"),
        ({"Meta": {"k": "v" * 70_000}}, "at most"),
    ],
)
def test_a_refused_registration_leaves_nothing(agent, fields, text):
    response = agent.http.put("agent/service/register", json={"Name": "refused", **fields})
    assert (response.is_client_error, text in response.text) == (True, True), response.text
    assert "refused" not in agent.get("agent/services")


def test_web_pages_are_kept_out(agent):
    for headers in ({"Host": "rebound.example"}, {"Origin": "http://page.example"}):
        assert agent.http.put("kv/page", headers=headers).status_code == 403
    assert agent.http.get("kv/page").status_code == 404


class Page(BaseHTTPRequestHandler):
    """Answers with the status in the path, if the request has the expected header."""

    def do_GET(self):
        self.send_response(int(self.path[1:]) if self.headers["X-Key"] == "k" else 500)
        self.send_header("Location", "/200")
        self.end_headers()

    def log_message(self, *arguments):
        pass


def test_http_and_tcp_checks(agent):
    with ThreadingHTTPServer(("127.0.0.1", free_port()), Page) as pages:
        threading.Thread(target=pages.serve_forever, args=(0.01,), daemon=True).start()
        address = f"127.0.0.1:{pages.server_port}"

        def page(status: int, **fields) -> dict:
            return {"HTTP": f"http://{address}/{status}", "Header": {"X-Key": ["k"]}, **fields}

        cases = [
            (page(204), "passing"),
            (page(429), "warning"),
            (page(503), "critical"),
            (page(302), "passing"),
            (page(302, DisableRedirects=True), "critical"),
            (page(200, Method="POST"), "critical"),
            (
                page(503, Status="passing", FailuresBeforeWarning=1, FailuresBeforeCritical=2),
                "warning",
            ),
            ({"TCP": address}, "passing"),
            ({"TCP": f"127.0.0.1:{free_port()}", "Status": "passing"}, "critical"),
        ]
        agent.register("probed", Checks=[{**check, "Interval": "1h"} for check, _ in cases])
        block_until("results", lambda: all(c["Output"] for c in agent.get("health/checks/probed")))
        pages.shutdown()
    assert [c["Status"] for c in agent.get("health/checks/probed")] == [s for _, s in cases]


@pytest.mark.slow
def test_grpc_checks(agent):
    def check(request: bytes, context) -> bytes:
        return b"\x08\x01" if request.endswith(b"up") else b"\x08\x02"

    methods: dict = {"Check": grpc.unary_unary_rpc_method_handler(check)}
    handler = grpc.method_handlers_generic_handler("grpc.health.v1.Health", methods)
    with ThreadPoolExecutor(2) as threads:
        service, address = grpc.server(threads, [handler]), f"127.0.0.1:{free_port()}"
        service.add_insecure_port(address)
        service.start()
        checks = [{"GRPC": f"{address}/{name}", "Interval": "1h"} for name in ("up", "down")]
        agent.register("rpc", Checks=checks)
        block_until("results", lambda: all(c["Output"] for c in agent.get("health/checks/rpc")))
        service.stop(None).wait()
    assert [c["Status"] for c in agent.get("health/checks/rpc")] == ["passing", "critical"]


async def test_a_lost_session_is_replaced(agent, client):
    agent.register("healed")
    (before,) = await client.services.discover("healed")
    async with client.services.watch("healed") as watch, asyncio.timeout(30):
        await client.sessions.end(before.session)
        async for instances in watch:
            if instances and instances[0].session != before.session:
                break


async def test_a_drain_outlasts_the_session_and_ends_with_a_restart(agent, client):
    async def listed():
        return await client.services.discover("drained", statuses=["*"])

    agent.register("drained")
    (before,) = await listed()
    agent.register("drained")
    assert await listed() == [before]
    await client.services.set_status("drained", "host1:drained", "draining")
    await client.sessions.end(before.session)
    assert agent.get("health/service/drained?passing&consistent") == []
    assert (await poll(listed))[0].status == "draining"
    agent.register("drained")
    await poll(lambda: client.services.discover("drained"))


async def test_an_operator_can_end_the_agents_maintenance(agent, client):
    agent.register("resumed")
    agent.put("agent/service/maintenance/resumed?enable=true")
    await client.services.set_status("resumed", "host1:resumed", "passing")
    block_until("the end of the maintenance", lambda: agent.passing("resumed"))
    assert await client.services.discover("resumed")


@pytest.mark.parametrize("path", ["kv/absent", "catalog/services"])
def test_an_unknown_index_does_not_block_for_the_whole_wait(agent, path):
    assert agent.index(f"{path}?index={1 << 60}&wait=10m") < 1 << 60


async def test_a_consistent_query_opens_no_watch(server, client, monkeypatch):
    settings = settings_of(serve.build_parser().parse_args(["agent", "--endpoints", server.url]))
    catalog = Catalog(Waiters(), "host")
    cluster = Cluster(settings, catalog)
    following = asyncio.create_task(cluster.run())
    try:
        await catalog.reached(1)
        monkeypatch.delattr(type(client.services), "watch")
        async with client.services.register("fresh"):
            await client.kv.put("unrelated", "")
            await client.kv.delete("unrelated")
            await cluster.require_catalog(consistent=True)
            assert catalog.instances("fresh")
    finally:
        following.cancel()
        await asyncio.wait([following])
        await cluster.close()


@pytest.mark.parametrize(
    "path", ["catalog/services", "health/service/lua", "kv/lua", "kv/?recurse"]
)
def test_indexes_have_no_more_digits_than_lua_prints(agent, path):
    """A query with a larger one, exact or rounded, would otherwise block for minutes, or fail."""
    agent.register("lua")
    agent.put("kv/lua", 1)
    response = agent.http.get(path)
    indexes = [response.headers["X-Consul-Index"], *re.findall(r'Index":(\d+)', response.text)]
    assert [f"{int(index):.14g}" for index in indexes] == indexes
    separator = "&" if "?" in path else "?"
    for index in ("1799504144947123", "1.7995041449471e%2B15", "1.7995041449471e+15"):
        assert agent.index(f"{path}{separator}index={index}") < 10**14


async def test_cas_takes_the_index_of_a_key_or_its_revision(agent, client):
    def put(index: int) -> bool:
        return agent.http.put(f"kv/swapped?cas={index}", content=b"1").json()

    assert put(0)
    index = agent.get("kv/swapped")[0]["ModifyIndex"]
    assert index == agent.index("kv/swapped")
    assert [put(index), put(index)] == [True, False]
    assert put((await client.kv.get("swapped")).mod_revision)
    assert agent.http.delete(f"kv/swapped?cas={agent.index('kv/swapped')}").json()
    assert await client.kv.get("swapped") is None


@pytest.mark.slow
async def test_announced_parts_are_left_out_of_meta(agent, client):
    metadata = {"shards:count": "4"} | entries_of("shards:rooms", 5000, 1)
    async with client.services.register("sharded", address="10.0.0.1", metadata=metadata):
        (entry,) = agent.get("health/service/sharded?consistent")
    assert entry["Service"]["Meta"] == {"shards:count": "4"}
