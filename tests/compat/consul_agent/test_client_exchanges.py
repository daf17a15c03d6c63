"""The requests of Kratos, grpc-consul-resolver and Spring, and the recipe for script checks."""

import asyncio
import json
import os
import re
import socket
import subprocess
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from coordinator.compat.consul_agent.definitions import parse_added_check, parse_service
from coordinator.compat.consul_agent.errors import Refusal
from coordinator.compat.consul_agent.http.catalog_routes import CatalogRoutes
from coordinator_sdk.errors import AnswerTimeout, PermissionDenied
from tests.compat.consul_agent.process import AgentProcess
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.medium, pytest.mark.process]
WAIT = "wait=55000ms"
"""Consul's Go client adds this to every request if `Config.WaitTime` is set."""


@pytest.fixture
def agent(server, tmp_path):
    with AgentProcess(tmp_path / "agent", server.url, f"--config-dir={tmp_path}") as agent:
        agent.until_live()
        yield agent
        assert "Traceback" not in agent.output()


@pytest.mark.slow
def test_kratos_finds_its_endpoints_from_another_host(agent, server, tmp_path):
    other = AgentProcess(tmp_path / "other", server.url, node="host2")
    with socket.create_server(("127.0.0.1", 0)) as listener, other:
        port = listener.getsockname()[1]
        tagged = {s: {"Address": f"{s}://127.0.0.1:{port}", "Port": port} for s in ("grpc", "http")}
        removal = {"DeregisterCriticalServiceAfter": "600s"}
        probe = {"TCP": f"127.0.0.1:{port}", "Interval": "1s", "Timeout": "5s", **removal}
        service = {
            "ID": "k1",
            "Name": "kratos",
            "Tags": ["version="],
            "Address": "127.0.0.1",
            "Port": port,
            "TaggedAddresses": tagged,
            "Check": None,
            "Checks": [probe, probe, {"CheckID": "service:k1", "TTL": "600s", **removal}],
        }
        agent.put(f"agent/service/register?{WAIT}", service)
        agent.put(f"agent/check/update/service:k1?{WAIT}", {"Status": "passing", "Output": "pass"})
        other.until_live()
        block_until("the instance", lambda: other.passing("kratos"))
        for host in (agent, other):
            (entry,) = host.get(f"health/service/kratos?near=_agent&passing=1&{WAIT}")
            assert (entry["Service"]["TaggedAddresses"], entry["Service"]["Meta"]) == (tagged, {})
            assert host.get("catalog/service/kratos")[0]["ServiceTaggedAddresses"] == tagged
        agent.stop()
        agent.start()
        assert agent.get(f"agent/service/k1?{WAIT}")["TaggedAddresses"] == tagged
        agent.put(f"agent/service/deregister/k1?{WAIT}")
        block_until("the removal", lambda: not other.get("health/service/kratos"))


@pytest.mark.parametrize(
    "value", ["x", {"a": "x"}, {"a": {"Host": "x"}}, {"a": {"Address": "x" * 1024}}]
)
def test_invalid_tagged_addresses_are_refused(value):
    with pytest.raises(Refusal, match="TaggedAddresses"):
        parse_service({"Name": "web", "TaggedAddresses": value})


@pytest.mark.slow
async def test_a_parked_instance_is_listed_but_gets_no_traffic(agent, client):
    metadata = {"agent.tagged-addresses": "not JSON"}
    async with client.services.register("parked", address="127.0.0.1", weight=0, metadata=metadata):
        (entry,) = agent.get("health/service/parked?consistent")
        assert "TaggedAddresses" not in entry["Service"]
        assert agent.passing("parked") == []


async def never_answer() -> None:
    await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("fault", "expected", "lookups"),
    [
        (None, "leader:1", 2),
        (PermissionDenied("denied"), "follower:1", 1),
        (AnswerTimeout("late"), "follower:1", 2),
        (never_answer, "follower:1", 2),
    ],
)
async def test_the_leader_query_never_fails(fault, expected, lookups):
    client = Mock(endpoint="http://follower:1")
    client.cluster.status = AsyncMock(return_value=Mock(leader=1), side_effect=fault)
    client.cluster.members = AsyncMock(return_value=[Mock(member=1, client_urls=["//leader:1"])])
    routes = CatalogRoutes(Mock(), Mock(client=client), Mock(), Mock(), Mock(), Mock())
    for _ in range(2):
        assert json.loads(bytes((await routes._leader(Mock())).body)) == expected
    assert client.cluster.status.call_count == lookups


@pytest.mark.slow
def test_the_error_for_a_script_check_leads_to_a_working_recipe(agent, tmp_path):
    with pytest.raises(Refusal) as refusal:
        parse_added_check({"Name": "ready", "Args": ["true"], "Interval": "10s"})
    path, anchor = str(refusal.value).split()[-1].split("#")
    page = (Path(__file__).parents[3] / path).read_text()
    section = page.split(f"\n## {anchor.replace('-', ' ').capitalize()}\n")[1]
    definition, script = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]
    (tmp_path / "db.json").write_text(definition)
    agent.put("agent/reload")
    one_round = f"sleep() {{ exit 0; }}\n{script}"
    environment = {"PATH": os.environ["PATH"], "CONSUL_HTTP_ADDR": f"127.0.0.1:{agent.port}"}
    for code, status in enumerate(("passing", "warning", "critical")):
        command = ["sh", "-c", one_round, "report-check.sh", "db-ready", "sh", "-c", f"exit {code}"]
        subprocess.run(command, env=environment, check=True, timeout=PATIENCE_SECONDS)
        assert agent.check("db-ready")["Status"] == status
    agent.put("agent/service/deregister/db")
