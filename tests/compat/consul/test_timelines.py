"""The agent and a real Consul go through the same states over time.

Timelines advance on events. For a bound on time, a TTL check on the same server is the clock.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import httpx
import pytest

from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from tests.compat.consul.backend import backend
from tests.compat.consul.hosts import Host
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(240)]


@pytest.fixture(scope="module", params=["ours", "theirs"])
def host(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Host]:
    """Start each server in turn."""
    folder = tmp_path_factory.mktemp("timelines")
    with running() as member, Host(folder, member.url if request.param == "ours" else "") as host:
        host.start()
        yield host


def register(host: Host, name: str, **check: Any) -> None:
    host.put("agent/service/register", Name=name, Check=check)


def check_of(host: Host, name: str) -> Any:
    return host.get("agent/checks")[f"service:{name}"]


def until(host: Host, name: str, *statuses: str) -> None:
    """Wait until the catalog shows a service's checks with these statuses."""
    block_until(
        f"{name} is {statuses}",
        lambda: tuple(check["Status"] for check in host.get(f"health/checks/{name}")) == statuses,
    )


def start_clock(host: Host, name: str, duration: str) -> None:
    register(host, name, TTL=duration, Status="passing")


def test_a_slow_start_is_spared_and_a_dead_service_goes_after_a_minute(host: Host) -> None:
    port, short = free_port(), {"DeregisterCriticalServiceAfter": "10ms"}
    start_clock(host, "minute", "59s")
    start_clock(host, "start", "45s")
    register(host, "silent", TTL="1h", **short)
    register(host, "dead", TTL="1s", **short)
    register(host, "slow", HTTP=f"http://127.0.0.1:{port}/", Interval="2s", **short)
    until(host, "start", "critical")
    until(host, "slow", "critical")
    with backend(port=port):
        until(host, "slow", "passing")
        until(host, "dead")
        assert "dead" not in host.get("agent/services")
        assert "silent" in host.get("agent/services")
        assert check_of(host, "minute")["Status"] == "critical"
        assert check_of(host, "slow")["Status"] == "passing"


def test_flapping_with_thresholds_and_the_shortest_interval(host: Host) -> None:
    timeline = [
        (500, "critical"),  # Consul exempts the first probe from the thresholds.
        *((200, "critical"), (500, "critical"), (200, "critical"), (200, "passing")),
        *((500, "passing"), (500, "passing"), (200, "passing")),
        *((500, "passing"), (500, "passing"), (500, "critical")),
        *((429, "critical"), (429, "warning"), (200, "passing")),
    ]
    codes, seen = (code for code, _ in timeline), queue.Queue[str]()

    def answer() -> int:
        seen.put(check_of(host, "flapping")["Status"])  # The outcome of the previous probe.
        return next(codes, 200)

    with backend(answer) as port:
        start_clock(host, "intervals", f"{len(timeline) - 1}s")
        thresholds = {"SuccessBeforePassing": 2, "FailuresBeforeCritical": 3}
        register(host, "flapping", HTTP=f"http://127.0.0.1:{port}/", Interval="1ms", **thresholds)
        assert seen.get(timeout=PATIENCE_SECONDS) == "critical"
        assert [(code, seen.get(timeout=PATIENCE_SECONDS)) for code, _ in timeline] == timeline
    assert check_of(host, "intervals")["Status"] == "critical"


def test_a_probe_times_out_after_ten_seconds(host: Host) -> None:
    over = threading.Event()
    with backend(lambda: 200 if over.wait(PATIENCE_SECONDS) else 500) as port:
        start_clock(host, "early", "9s")
        start_clock(host, "late", "25s")
        register(host, "hung", HTTP=f"http://127.0.0.1:{port}/", Interval="1s", Status="passing")
        until(host, "hung", "critical")
        over.set()
        assert [check_of(host, n)["Status"] for n in ("early", "late")] == ["critical", "passing"]
        until(host, "hung", "passing")


def test_missed_heartbeats(host: Host) -> None:
    register(host, "beating", TTL="3s")
    until(host, "beating", "critical")
    for verb, status in (("pass", "passing"), ("warn", "warning")):
        host.put(f"agent/check/{verb}/service:beating")
        until(host, "beating", status)
        until(host, "beating", "critical")
        assert check_of(host, "beating")["Output"] == "TTL expired"


@pytest.mark.parametrize(("limit", "kept"), [(0, 4096), (10, 10), (100_000, 4096)])
def test_output_is_bounded(host: Host, limit: int, kept: int) -> None:
    register(host, "verbose", TTL="1h", OutputMaxSize=limit)
    host.put("agent/check/update/service:verbose", Status="passing", Output="#" * 5000)
    assert check_of(host, "verbose")["Output"].count("#") == kept


def test_a_restart_fails_blocked_queries_and_keeps_statuses(host: Host) -> None:
    register(host, "kept", TTL="1h")
    host.put("agent/check/pass/service:kept")
    until(host, "kept", "passing")
    host.put("kv/kept", value=1)
    with ThreadPoolExecutor() as threads:
        blocked = []
        for path in ("health/service/kept", "kv/kept"):
            query = f"{path}?index={host.http.get(path).headers['X-Consul-Index']}"
            blocked.append(threads.submit(host.http.get, query))
            host.get(f"{query}&wait=500ms")  # Once this has timed out, the other is blocked too.
        host.stop()
        host.start()
        for answer in blocked:
            with suppress(httpx.TransportError):
                assert answer.result().is_server_error
    assert check_of(host, "kept")["Status"] == "passing"


def test_reloads(host: Host) -> None:
    filed = {"name": "filed", "check": {"ttl": "1h", "notes": "single"}, "checks": [{"ttl": "1h"}]}
    host.define(service=filed, check={"id": "z", "service_id": "filed", "ttl": "1h"})
    host.put("agent/reload")
    assert check_of(host, "filed:2")["Notes"] == "single"
    host.put("agent/check/pass/service:filed:1")
    until(host, "filed", "passing", "critical", "critical")
    host.define(service={**filed, "port": 1})
    host.put("agent/reload")
    until(host, "filed", "passing", "critical")
    host.define(service={**filed, "prot": 2})
    assert host.http.put("agent/reload").is_error
    assert host.get("agent/service/filed")["Port"] == 1
    host.define()
    host.put("agent/reload")
    until(host, "filed")


@pytest.mark.timeout(900)
def test_queries_wait_five_minutes_by_default_and_ten_at_most(
    member: CoordinatorProcess, tmp_path: Path
) -> None:
    def clocks_after(host: Host, wait: str, seconds: int) -> list[str]:
        clocks = f"{seconds - 1}s", f"{seconds * 17 // 16 + 15}s"  # Jitter adds up to a sixteenth.
        for clock in clocks:
            start_clock(host, clock, clock)
        index = host.http.get("kv/quiet").headers["X-Consul-Index"]
        host.http.get(f"kv/quiet?index={index}{wait}", timeout=700).raise_for_status()
        return [check_of(host, clock)["Status"] for clock in clocks]

    with (
        ThreadPoolExecutor(4) as threads,
        Host(tmp_path, member.url) as agent,
        Host(tmp_path) as consul,
    ):
        waits = []
        for host in (agent, consul):
            host.start()
            host.put("kv/quiet", value=1)
            waits.append(threads.submit(clocks_after, host, "", 300))
            waits.append(threads.submit(clocks_after, host, "&wait=1h", 600))
        assert [wait.result() for wait in waits] == [["critical", "passing"]] * 4
