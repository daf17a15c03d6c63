"""A forked worker calls the instances that its parent knew, against a real coordinator."""

import subprocess
import sys
from pathlib import Path

import pytest

from coordinator_sdk import sync
from coordinator_sdk.testing import CoordinatorProcess

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

PROGRAM = """
import os, sys, time
import httpx
from coordinator_sdk.sync import Client

client = Client(sys.argv[1])
client.services.register("orders", address="127.0.0.1", port=1, version="1", ttl=60)
inner = httpx.MockTransport(lambda request: httpx.Response(200, text=str(request.url.port)))
http = httpx.Client(transport=client.services.transport(inner=inner, version="1"))
print(http.get("http://orders/").text, flush=True)
input()
if not os.fork():
    try:
        print(http.get("http://orders/").text, flush=True)
        try:
            http.get("http://unknown/")
        except httpx.ConnectError:
            print("not found", flush=True)
        for _ in range(1200):
            if http.get("http://orders/").text == "2":
                print("follows", flush=True)
                break
            time.sleep(0.05)
        http.close()
    finally:
        os._exit(0)
os.wait()
os._exit(0)
"""


def test_a_worker_forked_during_an_outage_calls_the_known_instances(tmp_path: Path) -> None:
    """It uses its parent's instances, and follows the service once the cluster is back."""
    with CoordinatorProcess(tmp_path) as server:
        command, pipe = [sys.executable, "-c", PROGRAM, server.url], subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as program:
            assert program.stdin is not None
            assert program.stdout is not None
            assert program.stdout.readline() == "1\n"
            server.kill()
            print(file=program.stdin, flush=True)
            assert [program.stdout.readline() for _ in range(2)] == ["1\n", "not found\n"]
            server.start()
            with sync.Client(server.url) as client:
                client.services.register("orders", address="127.0.0.1", port=2, version="1")
                assert program.stdout.readline() == "follows\n"
