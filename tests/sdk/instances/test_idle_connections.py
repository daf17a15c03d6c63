"""A call by name never reuses a connection that a server with a 5 s timeout is about to close."""

import contextlib
import time
from types import SimpleNamespace

import httpx
import pytest
import requests

from coordinator_sdk import Client, Picker, sync
from coordinator_sdk._by_name import pools, requests_adapter
from tests.sdk.instances.http_instances import LIBRARIES, Server
from tests.sdk.instances.world import lend
from tests.support.certificates import Authority

PAUSES_AND_CONNECTIONS = [(0, 1), (3, 1), (3, 1), (4.5, 2), (0, 2)]


@pytest.fixture
def clock(monkeypatch):
    """The clock of the connection pools, which stands still unless a test moves it."""
    clock = SimpleNamespace(seconds=time.monotonic(), monotonic=lambda: clock.seconds)
    for module in ("httpcore._sync.http11", "httpcore._async.http11"):
        monkeypatch.setattr(f"{module}.time", clock)
    for module in (pools, requests_adapter):
        monkeypatch.setattr(module, "now", clock.monotonic)
    return clock


@pytest.fixture(params=["http", "https"])
def site(request, tmp_path, monkeypatch):
    authority = Authority(tmp_path)
    for variable in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"):
        monkeypatch.setenv(variable, authority.file)
    server = Server("a", tls=authority.context("web") if request.param == "https" else None)
    picker = Picker.of_hosts([f"127.0.0.1:{server.port}"])
    yield SimpleNamespace(server=server, picker=picker, url=f"{request.param}://web/")
    server.stop()


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_synchronous_caller_replaces_an_idle_connection(library, site, clock):
    with sync.Client("http://127.0.0.1:1", connect_timeout=0) as client:
        caller = LIBRARIES[library](client)
        lend(caller.router, "web", site.picker)
        with contextlib.closing(caller.session):
            for pause, connections in PAUSES_AND_CONNECTIONS:
                clock.seconds += pause
                assert caller.request("POST", site.url).text == "a"
                assert len(site.server.connections) == connections


async def test_an_asynchronous_caller_replaces_an_idle_connection(site, clock):
    async with Client("http://127.0.0.1:1", connect_timeout=0) as client:
        transport = client.services.transport()
        lend(transport, "web", site.picker)
        async with httpx.AsyncClient(transport=transport) as http:
            for pause, connections in PAUSES_AND_CONNECTIONS:
                clock.seconds += pause
                assert (await http.post(site.url)).text == "a"
                assert len(site.server.connections) == connections


@pytest.mark.parametrize("site", ["http"], indirect=True)
def test_errors_name_the_pool_as_urllib3_does(site):
    site.server.behavior = "hang"
    with sync.Client("http://127.0.0.1:1", connect_timeout=0) as client:
        caller = LIBRARIES["requests"](client)
        lend(caller.router, "web", site.picker)
        with contextlib.closing(caller.session):
            with pytest.raises(requests.ReadTimeout, match=r"^HTTPConnectionPool\(host="):
                caller.request("POST", site.url, timeout=(20, 0.05))
