"""Real HTTP servers that behave as a test says, and both libraries that call them by name."""

import contextlib
import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import requests


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "Server"

    def respond(self):
        server, body = self.server, self.read_body()
        server.requests.append((self.command, self.path, self.headers, body))
        if server.behavior == "hang":
            server.released.wait()
        if server.behavior in ("drop", "hang"):
            self.close_connection = True
            return
        content = server.name.encode() + body
        is_redirect, is_cut = self.path.startswith("/to/"), server.behavior == "cut"
        self.send_response(307 if is_redirect else server.status)
        if is_redirect:
            self.send_header("Location", self.path.removeprefix("/to/"))
        if self.path == "/login":
            self.send_header("Set-Cookie", "user=ada")
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(content) + is_cut))
        self.end_headers()
        self.wfile.write(content)
        self.close_connection = is_cut

    do_GET = do_POST = respond

    def read_body(self):
        if "Transfer-Encoding" not in self.headers:
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        self.rfile.readline()
        return body

    def log_message(self, *arguments):
        pass


class Server(ThreadingHTTPServer):
    """Answers with its name and the request's body, and redirects ``/to/URL``.

    Attributes:
        behavior: ``answer``; ``drop`` or ``hang`` after a request; or ``cut`` the body short.
        requests: The method, path, headers and body of each request.
    """

    request_queue_size = 128

    def __init__(self, name, behavior="answer", status=200, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.name, self.behavior, self.status, self.tls = name, behavior, status, tls
        self.port = self.server_address[1]
        self.requests = []
        self.connections = []
        self.released = threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.005,), daemon=True).start()

    def finish_request(self, request, client_address):
        with contextlib.suppress(OSError):
            if self.tls:
                request = self.tls.wrap_socket(request, server_side=True)
            self.connections.append(request)
            with request:
                super().finish_request(request, client_address)

    def stop(self):
        """Refuse new connections, and close the others."""
        self.released.set()
        self.shutdown()
        self.socket.close()
        for connection in self.connections:
            with contextlib.suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)


class Httpx:
    """The synchronous transport of httpx."""

    refused, connect_timeout = httpx.ConnectError, httpx.ConnectTimeout
    untrusted, read_timeout, broken = httpx.ConnectError, httpx.ReadTimeout, httpx.TransportError

    def __init__(self, client, authority=None, **options):
        if authority:
            options["inner"] = httpx.HTTPTransport(ssl.create_default_context(cafile=authority))
        self.router = client.services.transport(**options)
        self.session = httpx.Client(transport=self.router, follow_redirects=True)

    def request(self, method, url, body=None, timeout=20):
        return self.session.request(method, url, content=body, timeout=timeout)

    def open(self, url):
        return self.session.send(self.session.build_request("GET", url), stream=True)


class Requests:
    """The adapter for requests."""

    refused, connect_timeout = requests.ConnectionError, requests.ConnectTimeout
    untrusted, read_timeout = requests.exceptions.SSLError, requests.ReadTimeout
    broken = requests.RequestException

    def __init__(self, client, authority=None, **options):
        self.router, self.verify = client.services.adapter(**options), authority or True
        self.session = requests.Session()
        for scheme in ("http://", "https://"):
            self.session.mount(scheme, self.router)

    def request(self, method, url, body=None, timeout=20):
        return self.session.request(method, url, data=body, timeout=timeout, verify=self.verify)

    def open(self, url):
        return self.session.get(url, stream=True)


LIBRARIES = {"httpx": Httpx, "requests": Requests}
