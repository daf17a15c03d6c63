"""The service ``shipping``, which uses only Consul's API. Start `coordinator agent` first."""

from __future__ import annotations

import contextlib
import json
import os
import signal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx

from . import common

agent = httpx.Client(base_url=f"http://{os.environ.get('CONSUL_HTTP_ADDR', '127.0.0.1:8500')}/v1")


class Shipments(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        """Ship the posted order. With ``cas=0``, a repeated request changes nothing."""
        order = json.loads(self.rfile.read(int(self.headers["content-length"])))
        path = f"/kv/{common.SHIPPED_PREFIX}{order['id']}"
        try:
            status = agent.put(path, params={"cas": 0}, content=order["item"]).status_code
        except httpx.TransportError:
            status = 503
        self.send_response_only(status)
        self.end_headers()


def main() -> None:
    """Serve on a free port, and stay registered until stopped."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ThreadingHTTPServer(("127.0.0.1", 0), Shipments) as server:
        port = server.server_port
        check = {"TCP": f"127.0.0.1:{port}", "Interval": "2s", "Status": "passing"}
        service = {"Name": "shipping", "Address": "127.0.0.1", "Port": port, "Check": check}
        agent.put("/agent/service/register", json=service, timeout=60).raise_for_status()
        with contextlib.suppress(KeyboardInterrupt):
            server.serve_forever()
        agent.put("/agent/service/deregister/shipping")


if __name__ == "__main__":
    main()
