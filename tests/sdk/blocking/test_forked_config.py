"""A forked worker keeps its parent's configuration, against a real coordinator."""

import subprocess
import sys
from pathlib import Path

import pytest

from coordinator_sdk import sync
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

PROGRAM = """
import asyncio, os, sys
import coordinator_sdk
from coordinator_sdk.sync import Client

client = Client(sys.argv[1])
config = client.config.follow("shop", dict, defaults=True)
deleted = client.config.follow("deleted", dict)
deleted.reached(client.kv.delete("config/default/deleted").revision)

async def follow():
    client = coordinator_sdk.Client(sys.argv[1])
    await client.connect()
    return client, await client.config.follow("shop", dict)

_, asynchronous = asyncio.new_event_loop().run_until_complete(follow())
print("ready", flush=True)
input()
if not os.fork():
    for each in (config, deleted, asynchronous):
        print(each.value["a"], each.source, flush=True)
    for value in config.changes():
        if value["a"] == 6:
            break
    deleted.reached(config.revision)
    print(config.value["a"], deleted.value["a"], type(deleted.error).__name__, flush=True)
    os._exit(0)
os.wait()
os._exit(0)
"""


def test_a_worker_forked_during_an_outage_has_its_parents_value(tmp_path: Path) -> None:
    """It reads that value without an error, and follows the document once the cluster is back."""
    with CoordinatorProcess(tmp_path) as server:
        with sync.Client(server.url) as client:
            client.config.put("shop", {"a": 5})
            client.config.put("deleted", {"a": 1})
        command, pipe = [sys.executable, "-c", PROGRAM, server.url], subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as program:
            assert program.stdin is not None
            assert program.stdout is not None
            assert program.stdout.readline() == "ready\n"
            server.kill()
            print(file=program.stdin, flush=True)
            during_outage = [program.stdout.readline() for _ in range(3)]
            server.start()
            with sync.Client(server.url) as client:
                client.config.put("shop", {"a": 6})
            assert during_outage == ["5 memory\n", "1 memory\n", "5 memory\n"]
            assert program.stdout.readline() == "6 1 NotFound\n"
