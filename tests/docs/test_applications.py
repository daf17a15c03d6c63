"""The manual's web application and its waiting worker run as they are printed."""

from __future__ import annotations

import os
import queue
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import ModuleType

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.docs.blocks import blocks
from tests.docs.programs import Background
from tests.support.waiting import block_until

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]


def test_declarations_run_with_the_application(
    server: CoordinatorProcess, repository: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Configuration, handler, transport and schedule work, and `TestClient` registers nothing."""
    from fastapi.testclient import TestClient

    bills: queue.Queue[bytes] = queue.Queue()

    class Payments(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bills.put(self.rfile.read(int(self.headers["content-length"])))
            self.send_response(200)
            self.end_headers()

    monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)
    text = blocks(repository / "docs/building/web-frameworks.md")["orders_app.py"]
    module = ModuleType("orders_app")
    code = compile(text.replace("8001", str(free_port())), "orders_app", "exec", dont_inherit=True)
    exec(code, vars(module))
    with ThreadingHTTPServer(("127.0.0.1", 0), Payments) as http, Client(server.url) as client:
        threading.Thread(target=http.serve_forever, daemon=True).start()
        client.config.put("checkout", {"max_items": 5})
        with (
            client.services.register("payments", address="127.0.0.1", port=http.server_address[1]),
            TestClient(module.app) as browser,
        ):
            assert browser.post("/orders?items=6").json() == {"accepted": False}
            assert browser.post("/orders?items=5").json() == {"accepted": True}
            assert bills.get() == b"5"
            block_until("the schedule", client.schedules.list)
            client.schedules.run("nightly-report")
            block_until("the report", lambda: client.kv.get("reports/last"))
            assert module.orders.registration is None
        http.shutdown()


def test_a_worker_waits_for_the_cluster(
    server: CoordinatorProcess, repository: Path, tmp_path: Path
) -> None:
    """It starts while the coordinator is down, and works once that is back."""
    name = "patient_worker.py"
    (tmp_path / name).write_text(blocks(repository / "docs/building/client.md")[name])
    environment = {**os.environ, "COORDINATOR_ENDPOINTS": server.url}
    environment["PYTHONPATH"] = str(repository / "sdk")
    server.kill()
    with Background(tmp_path, environment, name) as worker:
        worker.until("started")
        server.start()
        with Client(server.url) as client:
            client.topics.publish("orders.created", "7")
        worker.until("billing 7")
