"""Both SDKs refuse a cluster that lacks what they assume, and name the upgrade."""

import subprocess

import pytest

from coordinator_sdk import Client
from coordinator_sdk.errors import UpgradeNeeded
from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.released import release_of
from tests.support.nodejs import CLIENT, node

pytestmark = [pytest.mark.process, pytest.mark.slow]

CONNECT = """
const { connect } = await import(process.argv[1]);
const error = await connect({ endpoints: process.argv[2] }).catch((error) => error);
console.log(error.code, error.message);
process.exit();
"""


@pytest.fixture(scope="module", params=[8, 9])
def old_server(request, tmp_path_factory):
    server = CoordinatorProcess(tmp_path_factory.mktemp("data"))
    release_of(request.param).take(server)
    with server:
        yield server


async def test_the_python_sdk_refuses_a_release_before_the_last(old_server):
    client = Client(old_server.url)
    with pytest.raises(UpgradeNeeded, match=r"0\.15\.0"):
        await client.locks.lock("report", shared=True).acquire()
    await client.close()


def test_the_typescript_sdk_refuses_a_release_before_the_last(old_server):
    index = (CLIENT / "src/index.ts").as_uri()
    command = [node(), "--input-type=module", "-e", CONNECT, index, old_server.url]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert done.stdout.startswith("upgrade_needed ")
    assert "0.15.0" in done.stdout
