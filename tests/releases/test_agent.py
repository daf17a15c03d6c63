"""The last release's agent works with today's server, and today's agent opens its data."""

from pathlib import Path

import pytest

from coordinator import __version__
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.compat.consul_agent.process import AgentProcess
from tests.releases.answers import missing
from tests.releases.released import FORMATS, release_of
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


def test_the_data_of_the_released_agent_opens_whole(tmp_path: Path) -> None:
    """Registrations, statuses, maintenance and the catalog survive, even without the cluster."""
    release = release_of(max(FORMATS))
    with running() as server:
        with Client(server.url) as client:
            client.services.register_permanent("db", instance="primary", address="127.0.0.1")
        agent = AgentProcess(tmp_path / "agent", server.url, "--session-ttl=600")
        agent.environment = release.environment | {"PYTHONSAFEPATH": "1"}
        with agent:
            assert agent.get("agent/self")["Config"]["Version"] != __version__
            agent.until_live()
            agent.register("web", Port=80, Tags=["blue"], Meta={"a": "b"}, Check={"TTL": "10m"})
            agent.put("agent/check/pass/service:web")
            agent.register("paused")
            agent.put("agent/service/maintenance/paused?enable=true&reason=repair")
            block_until("the catalog", lambda: agent.passing("web") and agent.passing("db"))
            services = agent.get("agent/services")
            assert agent.stop() == 0
            server.stop()

            agent.environment = {}
            agent.start()
            assert agent.get("agent/self")["Config"]["Version"] == __version__
            assert missing(services, agent.get("agent/services")) == []
            assert agent.check("service:web")["Status"] == "passing"
            assert agent.check("_service_maintenance:paused")["Notes"] == "repair"
            assert agent.passing("db") == ["primary"]
