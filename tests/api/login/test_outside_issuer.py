"""Tokens of an outside issuer, as large organisations issue them, and its key rotation."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from coordinator.api.login.credentials import reloader
from coordinator.api.login.credentials.jwt import TOKEN_BYTES_MAX
from coordinator.api.login.credentials.keys import private_key
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import Reauthenticate
from tests.api.credentials.keys import private_pem, rsa_key, token
from tests.compat.etcd_v3.client import connected
from tests.support.users import KEYS, Guarded, guarded

pytestmark = [pytest.mark.medium, pytest.mark.asyncio(loop_scope="module")]

GROUPS = [f"{number:08x}-0000-4000-8000-000000000000" for number in range(200)]


class Issuer:
    """An issuer on this machine.

    Attributes:
        published: Its public keys.
        asked: The headers of each request for them.
    """

    def __init__(self) -> None:
        self.published: list[dict[str, Any]] = []
        self.asked: list[dict[str, str]] = []
        issuer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                issuer.asked.append({name.lower(): value for name, value in self.headers.items()})
                body = msgspec.json.encode({"keys": issuer.published})
                self.send_response(200)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: Any) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def publish(self, name: str) -> str:
        """Publish a key; gives its id."""
        public = private_key(private_pem(rsa_key(name)), "RS256").public
        assert public is not None
        self.published.append(public)
        return str(public["kid"])

    def token(self, name: str, header: dict[str, Any], **claims: Any) -> str:
        """Make a token of the user ana."""
        now = int(time.time())
        facts = {"iss": "https://id", "aud": "us", "sub": "ana", "iat": now, "exp": now + 60}
        return token({"alg": "RS256", **header}, facts | claims, rsa_key(name))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def issuer() -> AsyncIterator[Issuer]:
    """An issuer with one key."""
    result = Issuer()
    yield result
    result.server.shutdown()
    result.server.server_close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def auth_server(
    tmp_path_factory: pytest.TempPathFactory, issuer: Issuer
) -> AsyncIterator[Guarded]:
    """A member that believes it."""
    issuer.publish("first")
    url = f"http://127.0.0.1:{issuer.server.server_port}/keys"
    settings = {"oidc_issuer": "https://id", "oidc_audience": "us", "oidc_jwks_url": url}
    async with guarded(tmp_path_factory.mktemp("outside"), **settings) as made:
        await made.add_user("ana", KEYS, password="", no_password=True)
        yield made


async def test_a_token_with_many_groups_is_accepted(auth_server: Guarded, issuer: Issuer) -> None:
    """A token with 200 groups is accepted over every protocol."""
    kid = issuer.published[0]["kid"]
    text = issuer.token("first", {"kid": kid}, groups=GROUPS)
    assert 10_000 < len(text) < TOKEN_BYTES_MAX
    assert (await auth_server.request("PUT", "/v1/kv/app/a", b"1", token=text)).status == 200
    bearer = {"Authorization": f"Bearer {text}"}
    async with auth_server.member.web_socket(additional_headers=bearer) as socket:
        assert (await socket.call(auth.WhoAmI(), auth.Identity)).user == "ana"
    async with auth_server.member.web_socket(greet=False) as socket:
        assert (await socket.call(Reauthenticate(text), auth.Identity)).user == "ana"
    async with connected(auth_server.member.port) as grpc:
        for name in ("token", "authorization"):
            assert (await grpc.call("/etcdserverpb.KV/Range", (name, text), key=b"app/a")).kvs


async def test_the_error_for_an_overlong_token_names_the_limit(auth_server: Guarded) -> None:
    """The error for a token beyond the size limit states the limit."""
    answer = await auth_server.request("GET", "/v1/kv/app/a", token="x" * (TOKEN_BYTES_MAX + 1))
    assert answer.status == 401
    assert answer.error["details"]["reason"] == f"longer than {TOKEN_BYTES_MAX} bytes"


async def test_a_new_signing_key_is_accepted_at_once(
    auth_server: Guarded, issuer: Issuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first token signed with a new key is accepted; made-up key ids trigger only an occasional
    request to the issuer."""
    monkeypatch.setattr(reloader, "RETRY_MS", 3_600_000)  # A while.
    keys = auth_server.member.serving.authenticator.credentials.keys
    keys.external.by_name["default"].reloader._retry_ms = 0
    text = issuer.token("second", {"kid": issuer.publish("second")})
    before = len(issuer.asked)
    assert (await auth_server.request("PUT", "/v1/kv/app/b", b"1", token=text)).status == 200
    for number in range(20):
        made_up = issuer.token("first", {"kid": f"made-up-{number}"})
        assert (await auth_server.request("GET", "/v1/kv/app/b", token=made_up)).status == 401
    assert len(issuer.asked) <= before + 2


@pytest.mark.parametrize("face", ["WebSocket", "gRPC", "gRPC stream"])
async def test_every_protocol_waits_for_a_new_signing_key(
    auth_server: Guarded, issuer: Issuer, face: str
) -> None:
    """The first call with a new key succeeds over any protocol."""
    keys = auth_server.member.serving.authenticator.credentials.keys
    keys.external.by_name["default"].reloader._retry_ms = 0
    text = issuer.token(face, {"kid": issuer.publish(face)})
    if face == "WebSocket":
        bearer = {"Authorization": f"Bearer {text}"}
        async with auth_server.member.web_socket(additional_headers=bearer) as socket:
            assert (await socket.call(auth.WhoAmI(), auth.Identity)).user == "ana"
        return
    async with connected(auth_server.member.port) as grpc:
        if face == "gRPC":
            await grpc.call("/etcdserverpb.KV/Range", ("token", text), key=b"app/a")
            return
        stream = grpc.stream("/etcdserverpb.Watch/Watch", ("token", text))
        stream.send(create_request={"key": b"app/a"})
        answer = await stream.receive()
        assert (answer.created, answer.canceled) == (True, False)


async def test_requests_to_the_issuer_identify_the_member(
    auth_server: Guarded, issuer: Issuer
) -> None:
    """The member identifies itself to the issuer and states what it accepts."""
    for asked in issuer.asked:
        assert asked["user-agent"].startswith("coordinator/")
        assert "application/json" in asked["accept"]


async def test_every_401_has_a_challenge(auth_server: Guarded) -> None:
    """A 401 response has a challenge on every HTTP-based interface."""
    upgrade = [("connection", "Upgrade"), ("upgrade", "websocket"), ("sec-websocket-version", "13")]
    upgrade.append(("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="))
    wrong = ("authorization", "Bearer x")
    for method, target, body, headers in (
        ("GET", "/v1/kv/a", b"", []),
        ("GET", "/v1/kv/a", b"", [wrong]),
        ("GET", "/v1/watch?key=a", b"", [wrong]),
        ("POST", "/v1/auth/login", {"user": "ana", "password": "wrong"}, []),
        ("POST", "/v3/kv/range", {"key": "YQ=="}, [wrong]),
        ("GET", "/v1/ws", b"", [*upgrade, wrong]),
    ):
        answer = await auth_server.member.request(method, target, body, headers)
        assert answer.status == 401, target
        assert answer.headers["www-authenticate"].startswith("Bearer "), target
