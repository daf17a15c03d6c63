"""Restarts of the agent, and outages and replacements of its cluster."""

import contextlib
import re
import shutil
import socket
import subprocess
from pathlib import Path

import dns.message
import dns.query
import pytest

from coordinator.compat.consul_agent.dns.server import CONNECTIONS_MAX
from coordinator.compat.consul_agent.instances import NODE
from coordinator_sdk import Client
from coordinator_sdk.sync import Client as BlockingClient
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.compat.consul_agent.process import AgentProcess, answer, send
from tests.support.waiting import PATIENCE_SECONDS, block_until, poll

pytestmark = [pytest.mark.production, pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def member(tmp_path):
    member = CoordinatorProcess(tmp_path / "member")
    yield member
    member.kill()


async def test_a_restart_keeps_the_services_in_traffic(member, tmp_path):
    member.start()
    async with Client(member.url) as client:
        with AgentProcess(tmp_path / "agent", member.url) as agent:
            agent.until_live()
            agent.register("web", Check={"TTL": "10m"})
            agent.put("agent/check/pass/service:web")
            async with client.services.watch("web") as watch:
                (before,) = await anext(watch)
                index = agent.index("health/service/absent")
                blocked = send(agent, f"health/service/absent?index={index}")
                highest = agent.index("health/state/any")
                assert agent.stop() == 0
                assert answer(blocked).startswith(b"HTTP/1.1 503")
                agent.start()
                assert agent.index("health/service/absent") > highest
                async for instances in watch:
                    assert len(instances) == 1
                    if instances[0].session != before.session:
                        break
            agent.put("agent/check/fail/service:web")
            assert agent.passing("web") == []

            agent.register("acknowledged")
            agent.kill()
            agent.start()
            assert "acknowledged" in agent.get("agent/services")

            second = [*agent.command, "--listen", f"127.0.0.1:{free_port()}"]
            with subprocess.Popen(second, stderr=subprocess.PIPE) as refused:  # noqa: ASYNC220
                assert b"another agent" in refused.communicate()[1]
            assert refused.returncode == 1
            assert "Traceback" not in agent.output()


async def test_a_shutdown_of_the_host_deregisters_its_services(member, tmp_path):
    """After the reboot they return, but must prove their health again."""
    member.start()
    async with Client(member.url) as client:
        with AgentProcess(tmp_path / "agent", member.url, "--session-ttl=3600") as agent:
            agent.until_live()
            agent.register("web", Check={"TTL": "10m"})
            agent.put("agent/check/pass/service:web")
            await poll(lambda: client.services.discover("web"))
            assert agent.leave() == 0
            assert await client.services.discover("web", statuses=["*"]) == []
            agent.start()
            await poll(lambda: client.services.discover("web", statuses=["critical"]))
            member.kill()
            assert agent.leave() == 0
            assert "will expire" in agent.output()
            assert "Traceback" not in agent.output()


async def test_an_outage_and_an_emptied_cluster(member, tmp_path):
    # The production profile enables authentication at the first start. An agent that connected
    # just before that would open a session that its user does not own.
    member.start()
    member.kill()
    with AgentProcess(tmp_path / "agent", member.url, "--session-ttl=600") as agent:
        agent.register("web", Check={"TTL": "10m", "Status": "passing"})
        assert agent.http.get("health/service/web").status_code == 503
        member.start()
        agent.until_live()
        async with Client(member.url) as client:
            agent.register("left")
            await client.kv.put("setting", "1")
            await client.services.register("other", address="10.0.0.1", ttl=600)
            block_until("both", lambda: agent.passing("web") and agent.passing("other"))
            assert agent.get("kv/setting?raw") == 1
            member.kill()

        block_until("the outage", lambda: agent.get("status/leader") == "")
        stale = agent.http.get("health/service/other")
        assert (len(stale.json()), stale.headers["X-Consul-KnownLeader"]) == (1, "false")
        assert agent.get("kv/setting?raw") == 1
        assert agent.http.get("health/service/other?consistent").status_code == 503
        index = agent.index("health/service/web")
        agent.put("agent/check/fail/service:web")
        assert agent.get(f"health/service/web?passing&index={index}") == []
        agent.put("agent/check/pass/service:web")
        agent.put("agent/service/deregister/left")
        assert agent.passing("left") == []
        agent.register("web", Port=81)
        assert [entry["ServicePort"] for entry in agent.get("catalog/service/web")] == [81]
        index = agent.index("catalog/services")
        agent.register("new")
        assert "new" in agent.get(f"catalog/services?index={index}")
        assert agent.passing("new") == ["new"]

        assert agent.stop() == 0
        agent.start()
        assert len(agent.passing("other")) == 1
        member.start()
        async with Client(member.url) as client, client.services.watch("left") as watch:
            while await anext(watch):
                pass
        agent.until_live()

        index = agent.index("health/service/web?consistent")
        member.kill()
        shutil.rmtree(tmp_path / "member")
        member.start()
        async with Client(member.url) as client:
            await poll(lambda: client.services.discover("web"))
        assert agent.index(f"health/service/web?index={index}") > index
        assert len(agent.passing("other")) == 1
        assert "Traceback" not in agent.output()


def listed_at(client: BlockingClient) -> list[tuple[str, int]]:
    return [(one.address, one.port) for one in client.services.discover("web")]


@pytest.mark.parametrize("flags", [(), ("--advertise=127.0.0.2",)], ids=["port", "address"])
def test_a_clone_of_a_running_agent_replaces_no_instance(member, tmp_path, flags):
    member.start()
    with (
        AgentProcess(tmp_path / "first", member.url, "--session-ttl=600") as first,
        BlockingClient(member.url) as client,
    ):
        first.register("web", Port=1)
        block_until("the instance", lambda: listed_at(client))
        shutil.copytree(tmp_path / "first/data/services", tmp_path / "clone/data/services")
        with AgentProcess(tmp_path / "clone", member.url, "--session-ttl=2", *flags) as clone:
            block_until("the exit", lambda: clone.status is not None)
            assert clone.status == 1
            assert "Traceback" not in clone.output()
        assert listed_at(client) == [("127.0.0.1", 1)]


@pytest.mark.nightly
def test_a_later_namesake_ends_no_published_service(member, tmp_path):
    """An agent of an earlier release publishes under a name that is taken."""
    member.start()
    path, service = "agent/service/register", {"Name": "new", "Port": 2}
    with (
        AgentProcess(tmp_path / "first", member.url, "--session-ttl=2") as first,
        BlockingClient(member.url) as client,
    ):
        first.register("web", Port=1)
        block_until("the instance", lambda: listed_at(client))
        client.services.register_permanent(
            "other", instance="host2:other", address="10.0.0.5", metadata={NODE: "host1"}
        )
        client.services.register_permanent("later", instance="one", address="10.0.0.6")
        block_until("the catalog", lambda: first.get("catalog/service/later"))
        assert first.http.put(path, json=service).status_code == 503
        client.services.deregister("web", "host1:web")  # It takes that for its own leftover.
        # This agent has published nothing, and gives up later than the first one would.
        with AgentProcess(tmp_path / "last", member.url, "--session-ttl=5") as last:
            last.http.put(path, json=service)
            block_until("the exit", lambda: last.status is not None)
        assert first.status is None
        block_until("the instance", lambda: listed_at(client))


def test_a_replaced_agent_keeps_its_registration(member, tmp_path):
    """At the same address it takes over at once, and at another when the old session ends."""
    member.start()
    with (
        AgentProcess(tmp_path, member.url, "--session-ttl=600") as agent,
        BlockingClient(member.url) as client,
    ):

        def replace(port: int, *flags: str) -> int:
            agent.stop()
            shutil.rmtree(tmp_path / "data")
            agent.command += flags
            agent.start()
            agent.until_live()
            service = {"Name": "web", "Port": port}
            return agent.http.put("agent/service/register", json=service).status_code

        agent.register("web", Port=1)
        block_until("the instance", lambda: listed_at(client))
        assert replace(2) == 200
        block_until("the new port", lambda: listed_at(client) == [("127.0.0.1", 2)])
        assert replace(3, "--advertise=127.0.0.2") == 503
        block_until("the report", lambda: "--node" in agent.output())
        [former] = client.services.discover("web")
        assert former.port == 2
        client.sessions.end(former.session)
        block_until("the new address", lambda: listed_at(client) == [("127.0.0.2", 3)])


@pytest.mark.own_authentication
async def test_the_role_in_the_manual_is_enough(member, tmp_path, monkeypatch):
    page = (Path(__file__).parents[3] / "docs/extras/agent.md").read_text()
    paragraph = next(text for text in page.split("\n\n") if "`session:open`" in text)
    member.start()
    async with Client(member.url) as client:
        await client.auth.add_role("agent")
        for action in re.findall(r"`(\w+:\w+)`", paragraph):
            scope = ("default", "web") if action == "service:register" else ()
            await client.auth.allow("agent", action, *scope)
        await client.auth.add_user("agent", no_password=True)
        await client.auth.grant_role("agent", "agent")
        key = await client.auth.create_key("agent")
        await client.auth.init("a password for root")
    monkeypatch.setenv("COORDINATOR_API_KEY", key.secret)
    with AgentProcess(tmp_path / "agent", member.url, f"--config-dir={tmp_path}") as agent:
        agent.until_live()
        agent.register("web")
        block_until("the instance", lambda: agent.passing("web"))
        # Spring's health indicator makes these two requests.
        assert agent.http.get("status/leader").status_code == 200
        assert "web" in agent.get("catalog/services")
        renamed = agent.http.put("agent/service/register", json={"ID": "web", "Name": "other"})
        assert renamed.status_code == 403
        assert agent.passing("web") == ["web"]
        services = '{"services": [{"name": "web", "port": 1}, {"name": "forbidden"}]}'
        (tmp_path / "a.json").write_text(services)
        reload = agent.http.put("agent/reload")
        assert (reload.status_code, "a.json: services[1]" in reload.text) == (403, True)
        assert {id: s["Port"] for id, s in agent.get("agent/services").items()} == {"web": 0}


async def test_the_session_is_renewed_at_shutdown(member, tmp_path):
    member.start()
    async with Client(member.url) as client:
        with AgentProcess(tmp_path / "agent", member.url, "--session-ttl=3600") as agent:
            agent.register("web")
            (web,) = await poll(lambda: client.services.discover("web"))
            younger = await client.sessions.open(3600)
            assert agent.stop() == 0
            left = {one.session: one.remaining_ms for one in await client.sessions.list()}
            assert left[web.session] > left[younger.id]


def test_a_reload_during_startup_does_not_end_the_agent(member, tmp_path):
    program = """
import signal, socket
from coordinator.cli.serve import main
socket.gethostname = lambda: signal.raise_signal(signal.SIGHUP) or "host1"
main()
"""
    agent = AgentProcess(tmp_path / "agent", member.url, node="")
    agent.command[1:3] = ["-c", program]
    with agent:
        assert agent.get("agent/self")["Config"]["NodeName"] == "host1"


def test_files_are_loaded_reloaded_and_served_over_dns(member, tmp_path):
    def ports(ask=dns.query.udp) -> list[int]:
        query = dns.message.make_query("web.service.consul", "SRV")
        response = ask(query, "127.0.0.1", PATIENCE_SECONDS, port)
        return [record.port for records in response.answer for record in records]

    member.start()
    file, port = tmp_path / "web.json", free_port()
    file.write_text('{"service": {"name": "web", "port": 1}}')
    flags = f"--config-dir={tmp_path}", f"--dns-listen=127.0.0.1:{port}"
    with AgentProcess(tmp_path / "agent", member.url, *flags) as agent:
        agent.until_live()
        assert ports() == ports(dns.query.tcp) == [1]
        file.write_text('{"service": {"name": "web", "port": 2}}')
        agent.hang_up()
        block_until("the reload", lambda: ports() == [2])
        file.write_text("{")
        agent.hang_up()
        block_until("the error", lambda: "web.json: not valid JSON" in agent.output())
        with contextlib.ExitStack() as stack:
            for _ in range(CONNECTIONS_MAX + 1):
                stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            assert ports(dns.query.tcp) == [2]
            assert agent.stop() == 0
        refused = subprocess.run(agent.command, capture_output=True, text=True, check=False)
        assert (refused.returncode, "web.json" in refused.stderr) == (1, True)
        file.unlink()
        agent.start()
        assert ports() == []
        assert "Traceback" not in agent.output()
