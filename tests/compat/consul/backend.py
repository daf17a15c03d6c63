"""A web server for checks and proxies to call."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from coordinator_sdk.testing import free_port


@contextmanager
def backend(status: Callable[[], int] = lambda: 200, port: int = 0) -> Iterator[int]:
    """Yield the port of a server that answers with `status()`, and with that port as its body."""
    port = port or free_port()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(status())
            with suppress(OSError):
                self.end_headers()
                self.wfile.write(b"%d" % port)

    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield port
        finally:
            server.shutdown()
