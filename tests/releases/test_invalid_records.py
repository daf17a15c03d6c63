"""Records that release 0.5.2 accepted by mistake: today's release starts, and can delete them."""

import json

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.released import release_of, run, today

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

TOPIC = "out\x1b[2J"
WRITE = """
import sys
from urllib.request import Request, urlopen
from coordinator_sdk.sync import Client

url, topic = sys.argv[1:]
with Client(url) as client:
    client.topics.publish("in", "x")
    with client.topics.consume("in", group="group") as consumer, next(consumer) as message:
        message.publish(topic, "x")
body = b'{"every": "*/15 2 * 3 0L", "zone": "Europe/Berlin"}'
headers = {"content-type": "application/json"}
urlopen(Request(f"{url}/v1/schedules/odd", body, headers, method="PUT"))
"""


async def failures(client):
    return [each for each in await client.cluster.findings() if each.kind == "task_failed"]


@pytest.mark.slow
async def test_a_schedule_that_stopped_the_release_is_reported_and_can_be_deleted(tmp_path):
    """The member serves, ``coordctl doctor`` names the schedule, and the log has it once."""
    release = release_of(5)
    member = CoordinatorProcess(tmp_path / "data")
    release.take(member)
    try:
        member.start(60)
        written = release.run("-c", WRITE, member.url, TOPIC)
        assert written.returncode == 0, written.stderr
        assert member.wait_until_ended(60) == 1
        today(member)
        member.start(60)
        async with Client(member.url) as client:
            while not await failures(client):
                pass
            doctor = ("-m", "coordinator.cli.coordctl", "--endpoints", member.url, "doctor")
            checks = json.loads(run(*doctor, "-w", "json").stdout)
            (found,) = [each["found"] for each in checks if each["check"] == "task failed"]
            assert "'odd' in namespace 'default'" in found
            assert "never runs in Europe/Berlin" in found
            await client.schedules.remove("odd")
            while await failures(client):
                pass
            await client.topics.delete(TOPIC)
            assert [each.topic for each in await client.topics.list()] == ["in"]
            with pytest.raises(InvalidRequest, match="topic: must not contain control characters"):
                await client.topics.delete(f"{TOPIC}.other")
        assert member.output().count("Planning a schedule failed") == 1
    finally:
        member.kill()
