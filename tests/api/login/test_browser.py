"""Browser security: the dashboard's token and cross-origin requests."""

from __future__ import annotations

import base64
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from coordinator_sdk.protocol.cluster import Hello, HelloResult
from coordinator_sdk.protocol.codec import MSGPACK
from tests.support.certificates import Authority
from tests.support.raw_clients import Answer, Socket
from tests.support.users import PASSWORD, Guarded, guarded

pytestmark = pytest.mark.asyncio(loop_scope="module")

BASIC = "Basic " + base64.b64encode(f"root:{PASSWORD}".encode()).decode()
"""A proxy's password that happens to be root's too, so that it would show if it were accepted."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def auth_server(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Guarded]:
    """A member with authentication on."""
    async with guarded(tmp_path_factory.mktemp("pages")) as made:
        yield made


class Page:
    """A page in a browser that has logged in.

    Attributes:
        token: What the page keeps.
        proxy_password: The ``Authorization`` header that a proxy passes on; empty for none.
    """

    def __init__(self, auth_server: Guarded, origin: str = "") -> None:
        self.auth_server = auth_server
        self.host = f"127.0.0.1:{auth_server.member.port}"
        self.origin = origin or f"http://{self.host}"
        self.token = ""
        self.proxy_password = ""

    async def login(self, password: str = PASSWORD) -> Answer:
        """Log in, and keep the token."""
        answer = await self.request(
            "POST", "/v1/auth/login", {"user": "root", "password": password}
        )
        self.token = answer.json["token"]
        return answer

    def headers(self) -> list[tuple[str, str]]:
        """Return what the browser sends along."""
        found = [("host", self.host), ("origin", self.origin)]
        if self.token:
            found.append(("x-coordinator-token", self.token))
        if self.proxy_password:
            found.append(("authorization", self.proxy_password))
        return found

    async def request(self, method: str, target: str, body: Any = b"") -> Answer:
        """Make a request."""
        return await self.auth_server.member.request(method, target, body, self.headers())

    async def upgrade(self) -> None:
        """Open and close a WebSocket."""
        async with self.auth_server.member.web_socket(greet=False, origin=self.origin):
            pass


@pytest.mark.threat("cross-site-attacks-on-the-dashboard")
async def test_cookies_are_neither_set_nor_accepted(auth_server: Guarded) -> None:
    """A browser would send them to every port of the host."""
    page = Page(auth_server)
    for answer in (await page.login(), await page.request("POST", "/v1/auth/renew")):
        assert (answer.status, "set-cookie" in answer.headers) == (200, False)
    cookie = [("cookie", f"coordinator_session={page.token}")]
    assert (await auth_server.member.request("GET", "/v1/users", b"", cookie)).status == 401


@pytest.mark.parametrize("proxy_password", ["", BASIC], ids=["direct", "proxy"])
async def test_a_page_logs_in_and_out(auth_server: Guarded, proxy_password: str) -> None:
    page = Page(auth_server)
    page.proxy_password = proxy_password
    await page.login()
    assert (await page.request("PUT", "/v1/kv/a", b"1")).status == 200
    assert (await page.request("POST", "/v1/auth/logout")).status == 204
    assert (await page.request("PUT", "/v1/kv/a", b"2")).status == 401


@pytest.mark.threat("cross-site-attacks-on-the-dashboard")
@pytest.mark.parametrize(
    "origin",
    ["http://evil.example", "null", "http://127.0.0.1:1", "http://127.0.0.1.evil.example", "file:"],
)
async def test_a_page_of_another_origin_is_rejected(auth_server: Guarded, origin: str) -> None:
    """It can neither write nor open a WebSocket."""
    page = Page(auth_server)
    await page.login()
    page.origin = origin
    assert (await page.request("PUT", "/v1/kv/a", b"3")).status == 403
    with pytest.raises(InvalidStatus) as refused:
        await page.upgrade()
    assert refused.value.response.status_code == 403


@pytest.mark.threat("unauthenticated-access")
async def test_a_proxy_password_admits_nobody(auth_server: Guarded) -> None:
    """The WebSocket opens, so that the page can ask for a login, but nothing is served."""
    page = Page(auth_server)
    page.proxy_password = BASIC
    options: dict[str, Any] = {"additional_headers": {"authorization": BASIC}}
    async with auth_server.member.web_socket(greet=False, origin=page.origin, **options) as socket:
        refusal = await socket.call(Hello(), HelloResult)
        assert refusal.code == "unauthenticated"
        assert "Basic" in refusal.message
    for page.token in ("", "wrong"):
        assert (await page.request("GET", "/v1/users")).status == 401
        assert (await page.request("POST", "/v1/auth/renew")).status in (401, 403)


@pytest.mark.medium
@pytest.mark.threat("unauthenticated-access")
async def test_a_proxy_password_does_not_unlock_the_proxy_certificate(tmp_path: Path) -> None:
    """A certificate identifies only a caller who sends no other credential."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member")
    context = ssl.create_default_context(cafile=authority.file)
    context.load_cert_chain(*authority.issue("root"))
    async with guarded(
        tmp_path / "data",
        listen_client_urls=("http://127.0.0.1:0", "https://127.0.0.1:0"),
        cert_file=certificate,
        key_file=key,
        trusted_ca_file=authority.file,
    ) as server:

        async def greeting(headers: dict[str, str]) -> Any:
            url = f"wss://127.0.0.1:{server.member.ports[1]}/v1/ws"
            options: dict[str, Any] = {"subprotocols": [MSGPACK.name], "ssl": context}
            async with connect(url, additional_headers=headers, **options) as inner:
                return await Socket(inner, MSGPACK).call(Hello(), HelloResult)

        assert isinstance(await greeting({}), HelloResult)
        assert (await greeting({"authorization": BASIC})).code == "unauthenticated"


@pytest.mark.threat("cross-site-attacks-on-the-dashboard")
async def test_a_rebound_host_name_is_refused(auth_server: Guarded) -> None:
    """A foreign name that resolves to this member (DNS rebinding) is rejected, except by probes."""
    for target in ("/", "/v1/auth/whoami", "/v1/auth/login", "/v1/kv", "/openapi.json", "/v1/ws"):
        for host in ("evil.example", "evil.example:2379", "localhost.evil.example"):
            answer = await auth_server.member.request("GET", target, b"", [("host", host)])
            assert answer.status == 403, (target, host)


async def test_authorization_takes_precedence_over_the_page_header(auth_server: Guarded) -> None:
    """An invalid token is rejected even beside a valid one; so is a request with two tokens."""
    page = Page(auth_server)
    await page.login()
    headers = [*page.headers(), ("authorization", "Bearer wrong")]
    assert (await auth_server.member.request("GET", "/v1/users", b"", headers)).status == 401
    good = ("authorization", f"Bearer {auth_server.root}")
    assert (await auth_server.member.request("GET", "/v1/users", b"", [good, good])).status == 401
    assert (await auth_server.member.request("GET", "/v1/users", b"", [good])).status == 200


async def test_a_hostile_name_is_returned_as_json_never_as_html(auth_server: Guarded) -> None:
    """A hostile name is returned as JSON with its content type, never as part of a page."""
    name = "%3Cscript%3Ealert(1)%3C%2Fscript%3E"
    for target in (f"/v1/users/{name}", f"/v1/kv/{name}", f"/{name}"):
        answer = await auth_server.request("GET", target)
        assert answer.status == 404
        assert answer.headers["content-type"] == "application/json"
        assert answer.headers["x-content-type-options"] == "nosniff"


@pytest.mark.medium
async def test_an_origin_behind_a_tls_proxy_must_be_allowed(
    auth_server: Guarded, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """An origin whose scheme differs from the connection's is rejected unless it is allowed."""
    page = Page(auth_server)
    await page.login()
    page.origin = f"https://{page.host}"
    assert (await page.request("PUT", "/v1/kv/a", b"1")).status == 403
    with pytest.raises(InvalidStatus) as refused:
        await page.upgrade()
    assert refused.value.response.status_code == 403
    folder = tmp_path_factory.mktemp("proxied")
    async with guarded(folder, allowed_origins=("https://localhost",)) as behind:
        page = Page(behind, "https://localhost")
        page.host = "localhost"
        await page.login()
        assert (await page.request("PUT", "/v1/kv/a", b"1")).status == 200
