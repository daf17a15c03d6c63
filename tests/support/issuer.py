"""An issuer of tokens on this machine, which behaves like the Kubernetes API server."""

from __future__ import annotations

import contextlib
import json
import secrets
import ssl
import threading
import time
from collections.abc import Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from coordinator.api.login.credentials.keys import private_key
from tests.api.credentials.keys import ec_key, private_pem, token
from tests.support.waiting import PATIENCE_SECONDS

ORDERS = "system:serviceaccount:shop:orders"


class Issuer:
    """Signs tokens, and serves its keys.

    Attributes:
        name: The claim ``iss``.
        key: The name of the key that signs, which is the only one published.
        bearer: The token that a request for the keys must have; empty for none.
        redirect: The URL to which it redirects such requests; empty for none.
        answers: Requests wait while this is not set.
        received: The header ``Authorization`` of each request.
        encodings: The header ``Accept-Encoding`` of each request.
        url: The URL of its keys.
    """

    def __init__(self, name: str, certificate: tuple[str, str] | None = None) -> None:
        self.name = self.key = name
        self.bearer = self.redirect = ""
        self.answers = threading.Event()
        self.answers.set()
        self.received: list[str] = []
        self.encodings: list[str] = []
        issuer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                sent = self.headers.get("authorization", "")
                issuer.received.append(sent)
                issuer.encodings.append(self.headers.get("accept-encoding", ""))
                issuer.answers.wait(PATIENCE_SECONDS)
                status, body = 200, issuer.key_set()
                if issuer.bearer and sent != f"Bearer {issuer.bearer}":
                    status, body = 403, sent.encode()
                with contextlib.suppress(OSError):
                    self.send_response(302 if issuer.redirect else status)
                    self.send_header("location", issuer.redirect)
                    self.send_header("content-length", str(len(body)))
                    self.end_headers()
                    self.wfile.write(body)

            def log_message(self, *_: Any) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        scheme = "http" if certificate is None else "https"
        self.url = f"{scheme}://127.0.0.1:{self.server.server_port}/openid/v1/jwks"

    def key_set(self) -> bytes:
        """Return the published keys. All issuers use the same key id for their first key."""
        public = private_key(private_pem(ec_key(self.key)), "ES256").public
        assert public is not None
        return json.dumps({"keys": [public | {"kid": self._kid}]}).encode()

    @property
    def _kid(self) -> str:
        return "first" if self.key == self.name else self.key

    def token(self, subject: str = ORDERS, life: float = 600, **claims: Any) -> str:
        """Sign a token that is valid for ``life`` seconds."""
        now = time.time()
        facts = {"iss": self.name, "aud": ["coordinator"], "sub": subject, "iat": now}
        facts |= {"exp": now + life, "jti": secrets.token_hex(8)}
        return token({"alg": "ES256", "kid": self._kid}, facts | claims, ec_key(self.key))

    def table(self, **more: str) -> dict[str, str]:
        """Return its table of an issuers file."""
        table = {"issuer": self.name, "audience": "coordinator", "jwks-url": self.url}
        return table | {key.replace("_", "-"): value for key, value in more.items()}


@contextlib.contextmanager
def issuing(name: str, certificate: tuple[str, str] | None = None) -> Iterator[Issuer]:
    """Run an issuer; with a certificate and its key, over TLS."""
    issuer = Issuer(name, certificate)
    threading.Thread(target=issuer.server.serve_forever, args=(0.01,), daemon=True).start()
    try:
        yield issuer
    finally:
        issuer.answers.set()
        issuer.server.shutdown()
        issuer.server.server_close()


def issuers_file(folder: Path, **tables: Mapping[str, str]) -> str:
    """Write an issuers file, and return its path."""
    lines = []
    for name, table in tables.items():
        lines += [f"[{name}]", *(f"{key} = {json.dumps(value)}" for key, value in table.items())]
    path = folder / "issuers.toml"
    path.write_text("\n".join(lines))
    return str(path)


def project(file: Path, text: str) -> None:
    """Replace a token file in one step, as the kubelet does."""
    draft = file.with_suffix(".new")
    draft.write_text(text)
    draft.replace(file)
