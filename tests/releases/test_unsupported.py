"""Both SDKs refuse a cluster that lacks what they assume, and name the upgrade."""

import subprocess

import pytest

from coordinator_sdk import Client, sync
from coordinator_sdk.errors import UpgradeNeeded
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.releases.released import FORMATS, release_of
from tests.support.nodejs import CLIENT, node
from tests.support.processes import START_SECONDS
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

CONNECT = """
const { connect } = await import(process.argv[1]);
const error = await connect({ endpoints: process.argv[2] }).catch((error) => error);
console.log(error.code, error.message);
process.exit();
"""


@pytest.fixture(scope="module", params=[8, "0.13.0"])
def old_server(request, tmp_path_factory):
    server = CoordinatorProcess(tmp_path_factory.mktemp("data"))
    release_of(request.param).take(server)
    with server:
        yield server


async def test_the_python_sdk_refuses_a_release_before_the_last(old_server):
    client = Client(old_server.url)
    with pytest.raises(UpgradeNeeded, match=r"0\.14\.0"):
        await client.locks.lock("report", shared=True).acquire()
    await client.close()


def test_the_typescript_sdk_refuses_a_release_before_the_last(old_server):
    index = (CLIENT / "src/index.ts").as_uri()
    command = [node(), "--input-type=module", "-e", CONNECT, index, old_server.url]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert done.stdout.startswith("upgrade_needed ")
    assert "0.14.0" in done.stdout


def test_a_drain_lasts_while_the_last_release_lacks_an_initial_member(tmp_path):
    """Such a cluster is in format 1, which its greeting does not reveal."""
    cluster = ClusterProcess(tmp_path)
    started = cluster.members[:2]
    try:
        for member in started:
            release_of(max(FORMATS)).take(member)
            member.spawn()
        for member in started:
            member.wait_until_ready(START_SECONDS)
        with (
            sync.Client(started[0].url, connect_timeout=START_SECONDS) as client,
            client.services.register("web", instance="a") as registration,
        ):
            registration.set_status("critical")
            for status in ("draining", "passing"):
                client.services.set_status("web", "a", status)
                block_until(status, lambda status=status: registration.status == status)
                registration.update(metadata={"after": status})
                [listed] = client.services.discover("web", statuses=["*"])
                assert (listed.status, listed.sources) == (status, None)
    finally:
        cluster.kill()
