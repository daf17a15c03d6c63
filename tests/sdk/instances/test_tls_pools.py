"""A TLS connection of httpx serves one service, in the SDK's pools and in an application's own."""

import ssl
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from coordinator_sdk import Client, Picker, sync
from coordinator_sdk._by_name import guarded_pool, pools
from tests.sdk.instances.http_instances import Server
from tests.sdk.instances.world import lend
from tests.support.certificates import Authority
from tests.support.waiting import block_until

pytestmark = pytest.mark.medium

NAMES = ("web", "billing", "stock")


class Site:
    """One address of several services, which notes the name of each request's handshake."""

    def __init__(self, authority):
        self.authority = authority
        self.handshakes: dict[ssl.SSLSocket, str] = {}
        context = authority.context(*NAMES)
        context.sni_callback = lambda socket, name, _: self.handshakes.update({socket: name})
        self.server = Server("a", tls=context)

    def inner(self, kind=httpx.HTTPTransport):
        return kind(verify=ssl.create_default_context(cafile=self.authority.file))

    def transport(self, client, inner=None):
        transport = client.services.transport(inner=inner)
        for service in (*NAMES, "absent"):
            lend(transport, service, Picker.of_hosts([f"127.0.0.1:{self.server.port}"]))
        return transport

    def open_names(self):
        return sorted(name for socket, name in self.handshakes.items() if socket.fileno() != -1)


@pytest.fixture
def site(tmp_path, monkeypatch):
    site = Site(Authority(tmp_path))
    monkeypatch.setattr(pools, "IDLE_SECONDS", 3600)  # The machine may be overloaded.
    monkeypatch.setenv("SSL_CERT_FILE", site.authority.file)
    yield site
    site.server.stop()


@pytest.fixture
def client():
    with sync.Client("http://127.0.0.1:1", connect_timeout=0) as client:
        yield client


@pytest.fixture(params=["default", "inner", "inner-without-hint"])
def has_inner(request, monkeypatch):
    if request.param == "inner-without-hint":
        monkeypatch.setattr(guarded_pool, "add_pool_hint", lambda request: None)
    return request.param != "default"


def test_concurrent_requests_never_take_the_connection_of_another_name(site, client, has_inner):
    transport = site.transport(client, site.inner() if has_inner else None)

    def call(service):
        if service == "absent":
            with pytest.raises(httpx.ConnectError, match="(?i)hostname"):
                http.post("https://absent/")
        else:
            assert http.post(f"https://{service}/", content=iter([b"!"])).text == "a!"

    with httpx.Client(transport=transport, timeout=20) as http, ThreadPoolExecutor(4) as threads:
        list(threads.map(call, (*NAMES, "absent") * 5))


async def test_an_asynchronous_transport_keeps_names_apart(site, has_inner, request):
    client, events = Client("http://127.0.0.1:1"), []
    transport = site.transport(client, site.inner(httpx.AsyncHTTPTransport) if has_inner else None)

    async def trace(event, info):
        events.append(event)

    async with httpx.AsyncClient(transport=transport, timeout=20) as http:
        for service in ("web", "web", "billing", "billing"):
            await http.get(f"https://{service}/", extensions={"trace": trace})
        # Without the hint, names share a connection whose certificate has both of them.
        is_shared = request.node.callspec.id == "inner-without-hint"
        assert list(site.handshakes.values()) == (["web"] if is_shared else ["web", "billing"])
        assert events.count("http11.send_request_headers.complete") == 4
        with pytest.raises(httpx.ConnectError, match="(?i)hostname"):
            await http.get("https://absent/")


def test_transports_that_share_an_inner_one_keep_names_apart(site, client, monkeypatch):
    monkeypatch.setattr(guarded_pool, "add_pool_hint", lambda request: None)
    inner = site.inner()
    first, second = (httpx.Client(transport=site.transport(client, inner)) for _ in range(2))
    with first, second:
        first.get("https://web/", timeout=20)
        with pytest.raises(httpx.ConnectError, match="(?i)hostname"):
            second.get("https://absent/", timeout=20)


class Multiplexing(httpx.BaseTransport):
    """Offers its first connection to every request as HTTP/2, and never closes it."""

    def __init__(self, inner):
        self.inner, self.response = inner, None

    def handle_request(self, request):
        if self.response is not None:
            request.extensions["trace"]("http2.send_request_headers.started", {"request": request})
            return httpx.Response(200, text="reused")
        self.response = self.inner.handle_request(request)
        return self.response

    def close(self):
        self.inner.close()


def test_an_http2_connection_serves_only_the_names_in_its_certificate(site, client):
    transport = site.transport(client, Multiplexing(site.inner()))
    with httpx.Client(transport=transport, timeout=20) as http:
        assert http.get("https://web/").text == "a"
        assert http.get("https://billing/").text == "reused"
        with pytest.raises(httpx.ConnectError, match="verified for another service"):
            http.get("https://absent/")


def test_an_http2_connection_serves_any_name_if_the_application_checks_none(site, client):
    context = ssl.create_default_context(cafile=site.authority.file)
    context.check_hostname = False
    transport = site.transport(client, Multiplexing(httpx.HTTPTransport(verify=context)))
    with httpx.Client(transport=transport, timeout=20) as http:
        assert http.get("https://web/").text == "a"
        assert http.get("https://absent/").text == "reused"


def test_surplus_and_idle_pools_are_closed_unless_a_response_is_open(site, client, monkeypatch):
    clock = [0.0]
    monkeypatch.setattr(pools, "now", lambda: clock[0])
    monkeypatch.setattr(pools, "POOLS_MAX", 2)
    with httpx.Client(transport=site.transport(client), timeout=20) as http:
        with http.stream("GET", "https://web/") as response:
            for service in ("billing", "stock"):
                http.get(f"https://{service}/")
            block_until("the eviction", lambda: site.open_names() == ["stock", "web"])
            assert response.read() == b"a"
        clock[0] += pools.IDLE_SECONDS + 1
        http.get("https://stock/")
        block_until("the idle pool to close", lambda: site.open_names() == ["stock"])
