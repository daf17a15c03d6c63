"""coordctl topic signal, listen, request and serve against a real coordinator."""

import json

import httpx
import pytest

from coordinator_sdk import NotServed
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]


@pytest.mark.medium
def test_signals_and_requests_from_a_shell(server: CoordinatorProcess) -> None:
    """A listener prints signals; a command answers requests, or reports why it cannot."""
    ctl = Ctl(f"127.0.0.1:{server.port}")
    missing = ctl.run("topic", "request", "upper", "x")
    assert (missing.returncode, missing.stderr) == (1, "Error: nobody serves 'upper'\n")
    listening = ctl.start("topic", "listen", "cursor.*", "--count=2")
    script = 'read text; test "$text" != bad && echo "$COORD_TOPIC: $text" | tr a-z A-Z'
    serving = ctl.start("topic", "serve", "upper", "--", "sh", "-c", script)
    with Client(server.url) as client:
        metric = "coordinator_signals_listeners 1"
        block_until("a listener", lambda: metric in httpx.get(f"{server.url}/metrics").text)
        assert ctl.ok("topic", "signal", "cursor.7", "left") == "sent\n"
        client.topics.signal("cursor.8", "right")
        assert listening.ends() == 0
        assert listening.stdout == "cursor.7 left\ncursor.8 right\n"

        def is_served() -> bool:
            try:
                return bool(client.topics.request("upper", "x\n", timeout=60))
            except NotServed:
                return False

        block_until("a server", is_served)
    assert ctl.ok("topic", "request", "upper", "price\n") == "UPPER: PRICE\n"
    answer = json.loads(ctl.ok("topic", "request", "upper", "a\n", "-w", "json"))
    assert answer == {"payload": "VVBQRVI6IEE=", "headers": {}}
    failed = ctl.run("topic", "request", "upper", "bad\n")
    assert failed.returncode == 1
    assert "the server of 'upper' failed: exit status 1" in failed.stderr
    serving.send(2)
    serving.ends()
    ctl.end()
