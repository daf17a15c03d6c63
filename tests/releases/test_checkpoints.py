"""The clients of this release and the last one read each other's checkpoints."""

import json
import subprocess
from functools import partial

import pytest

from coordinator_sdk import sync
from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.released import FORMATS, release_of, run_quickly
from tests.support.nodejs import CLIENT, node

pytestmark = [pytest.mark.process, pytest.mark.slow]

PYTHON = """
import json, sys
from coordinator_sdk.sync import Client

url, saved = sys.argv[1], json.loads(sys.argv[2])
with Client(url) as client:
    with client.topics.subscribe("orders", start="earliest", checkpoint=saved) as messages:
        print(json.dumps([next(messages).sequence, messages.checkpoint]))
"""
TYPESCRIPT = """
const [source, endpoints, saved] = process.argv.slice(1);
const client = await (await import(source)).connect({ endpoints });
const messages = await client.topics.subscribe("orders", { checkpoint: JSON.parse(saved) });
console.log(JSON.stringify([(await messages.next()).value.sequence, messages.checkpoint]));
await client.close();
"""


def run_typescript(client, *arguments):
    source = (client / "src" / "index.ts").as_uri()
    command = [node(), "--input-type=module", "--eval", TYPESCRIPT, source, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("is_server_released", [False, True])
def test_each_client_continues_where_another_has_stopped(tmp_path, is_server_released):
    release = release_of(max(FORMATS))
    old_python, python = (
        partial(each, "-c", PYTHON) for each in (release.run_quickly, run_quickly)
    )
    old_typescript = partial(run_typescript, release.path / "sdk" / "typescript")
    typescript = partial(run_typescript, CLIENT)
    readers = [old_python, python, old_python, typescript, old_typescript, python]
    server = CoordinatorProcess(tmp_path / "data")
    if is_server_released:
        release.take(server)
    with server, sync.Client(server.url) as client:
        checkpoint = None
        for reader in readers:
            published = client.topics.publish("orders", b"")
            done = reader(server.url, json.dumps(checkpoint))
            assert done.returncode == 0, done.stderr
            sequence, checkpoint = json.loads(done.stdout)
            assert sequence == published.sequence
