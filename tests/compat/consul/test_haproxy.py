"""HAProxy finds a service from a definition file through the agent's DNS."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.compat.consul.backend import backend
from tests.compat.consul.hosts import Host
from tests.compat.consul.servers import fetch, started, unpacked
from tests.support.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(240)]
CONFIGURATION = """
global
    maxconn 100
defaults
    mode http
    timeout connect 10s
    timeout client 10s
    timeout server 10s
resolvers agent
    nameserver local 127.0.0.1:{dns_port}
    accepted_payload_size 8192
    hold valid 1s
    hold nx 1s
listen web
    bind 127.0.0.1:{port}
    default-server resolvers agent resolve-opts allow-dup-ip init-addr none
    server-template web 8 _web._tcp.service.consul
"""


def test_no_request_fails_during_restarts_and_an_outage(
    member: CoordinatorProcess, tmp_path: Path
) -> None:
    program, libraries = unpacked("haproxy", "usr/sbin/haproxy")
    port, file, over = free_port(), tmp_path / "haproxy.cfg", threading.Event()
    url = f"http://127.0.0.1:{port}/"
    services: list[dict[str, object]] = []

    def add_instance() -> None:
        """Show that HAProxy still follows DNS, and does not merely remember its servers."""
        new = host.enter_context(backend())
        check = {"http": f"http://127.0.0.1:{new}/", "interval": "1s"}
        services.append({"id": str(new), "name": "web", "port": new, "check": check})
        host.define(services=services)
        host.put("agent/reload")
        block_until("traffic to the new instance", lambda: fetch(url) == new)

    def keep_calling() -> None:
        while not over.wait(0.05):
            assert fetch(url)

    with Host(tmp_path, member.url) as host, ThreadPoolExecutor() as threads:
        host.start()
        file.write_text(CONFIGURATION.format(dns_port=host.dns_port, port=port))
        host.enter_context(started([program, "-db", "-f", file], tmp_path / "proxy.log", libraries))
        add_instance()
        caller = threads.submit(keep_calling)
        try:
            host.stop()
            host.start()
            add_instance()
            member.kill()
            add_instance()
            host.process.kill()
            host.process.wait()
            host.start()
            add_instance()
            member.start()
            block_until("the cluster", lambda: fetch(f"{host.url}status/leader"))
            add_instance()
        finally:
            over.set()
        caller.result()
