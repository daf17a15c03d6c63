"""One scenario passes under every runtime; they run side by side, and share one restart."""

import pytest

from coordinator_sdk.sync import Client
from tests.sdk.runtimes.servers import gunicorn, post, status_of
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

WAITERS = {
    "in_threads": 2,
    "in_tasks": 2,
    "in_greenlets": 2,
    "in_a_loop_per_call": 1,
    "in_seeded_replicas": 2,
    "with_a_saturated_executor": 2,
}
"""For each runtime, how many of its two visits run at once."""


def wait_for_waiters(client, runtime, count):
    """Wait until the callers of a runtime have joined the queue."""
    block_until(runtime, lambda: client.locks.get("counter").waiting == count)


def test_every_runtime_survives_a_restart_and_exits_cleanly(secured, start):
    """Queued callers, registrations and subscriptions outlast the member's restart."""
    server, _ = secured
    with Client(server.url) as client:
        with client.locks.lock("counter", ttl=600):
            master, port = gunicorn(start, "--preload", "-w2", "scenario:create_application()")
            requests = [post(port), post(port)]
            waiting = len(requests)
            programs = {}
            for runtime, waiters in WAITERS.items():
                programs[runtime] = start("scenario", runtime)
                waiting += waiters
                wait_for_waiters(client, runtime, waiting)
            server.stop()
            server.start()
            assert len(client.services.discover("visitors")) == waiting
        assert [status_of(request) for request in requests] == [200, 200]
        master.terminate()
        programs["preforking"] = master
        assert {name: each.wait() for name, each in programs.items()} == dict.fromkeys(programs, 0)
        count = client.kv.get("count")
        assert count is not None
        assert int(count.value) == 2 * len(programs)
        block_until("no instance is left", lambda: not client.services.discover("visitors"))
