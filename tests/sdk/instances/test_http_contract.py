"""What a call by name promises, with httpx and with requests alike, over real connections."""

import contextlib
import io
import os
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import urllib3

from coordinator_sdk import InvalidRequest, NoInstance, sync
from coordinator_sdk._by_name import requests_adapter
from coordinator_sdk.testing import running
from tests.sdk.instances.http_instances import LIBRARIES, Requests, Server
from tests.sdk.instances.world import World, instance, lend
from tests.support.certificates import Authority
from tests.support.waiting import block_until


class Lab:
    """Starts servers and callers; a caller's services have seeded pickers instead of a cluster."""

    def __init__(self, library, stack):
        self.library, self._stack = library, stack
        self._client = stack.enter_context(sync.Client("http://127.0.0.1:1", connect_timeout=0))

    def server(self, name, *behavior, **options):
        server = Server(name, *behavior, **options)
        self._stack.callback(server.stop)
        return server

    def stopped(self, name):
        server = Server(name)
        server.stop()
        return server

    def caller(self, *servers, **options):
        caller = self.library(self._client, **options)
        self._stack.callback(caller.session.close)
        self.add(caller, "web", *servers)
        return caller

    def add(self, caller, service, *servers):
        instances = [instance(each.name, address="127.0.0.1") for each in servers]
        for registered, server in zip(instances, servers, strict=True):
            registered.port = server.port
        lend(caller.router, service, World(*instances).picker)


@pytest.fixture(params=LIBRARIES)
def library(request, monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    return LIBRARIES[request.param]


@pytest.fixture
def lab(library):
    with contextlib.ExitStack() as stack:
        yield Lab(library, stack)


def chunks():
    yield from (b"te", b"a")


@pytest.mark.medium
def test_the_request_and_the_response_carry_the_name_of_the_service(lab):
    server = lab.server("a")
    caller = lab.caller(server)
    for url in ("http://web/x?y=1", "http://WEB:80/x?y=1"):
        response = caller.request("GET", url)
        assert response.text == "a"
        assert str(response.url).startswith("http://web")
        assert str(response.request.url).startswith("http://web")
    assert [(path, head["Host"]) for _, path, head, _ in server.requests] == [("/x?y=1", "web")] * 2
    assert len(server.connections) == 1


@pytest.mark.medium
@pytest.mark.parametrize("body", [lambda: b"tea", chunks, lambda: io.BytesIO(b"tea")])
def test_a_request_that_found_no_connection_reaches_another_instance_whole(lab, body):
    caller = lab.caller(lab.stopped("dead"), lab.server("a"))
    assert {caller.request("POST", "http://web/", body()).text for _ in range(8)} == {"atea"}
    assert caller.router._loans["web"].picker._loads["dead"].errors


@pytest.mark.medium
@pytest.mark.parametrize(
    ("method", "body", "is_repeated"),
    [("GET", None, True), ("POST", b"tea", False), ("GET", chunks, False)],
)
def test_only_a_safe_request_with_a_replayable_body_is_sent_twice(lab, method, body, is_repeated):
    servers = [lab.server(name, "drop") for name in "ab"]
    with pytest.raises(lab.library.broken):
        lab.caller(*servers).request(method, "http://web/", body() if callable(body) else body)
    assert sum(len(server.requests) for server in servers) == (4 if is_repeated else 1)


@pytest.mark.medium
def test_a_request_that_timed_out_is_not_repeated(lab):
    servers = [lab.server(name, "hang") for name in "ab"]
    with pytest.raises(lab.library.read_timeout):
        lab.caller(*servers).request("GET", "http://web/", timeout=0.2)
    assert block_until("the request", lambda: sum(len(each.requests) for each in servers)) == 1


@pytest.mark.medium
def test_when_all_refuse_the_error_belongs_to_the_library_and_names_each(lab):
    with pytest.raises(lab.library.refused, match="a at .* did not answer.*b at ") as caught:
        lab.caller(lab.stopped("a"), lab.stopped("b")).request("POST", "http://web/")
    assert str(caught.value.request.url) == "http://web/"
    assert isinstance(caught.value, NoInstance)
    caller = lab.caller(*map(lab.stopped, "abcdefgh"))
    with pytest.raises(lab.library.refused):
        caller.request("POST", "http://web/")
    assert sum(load.errors for load in caller.router._loans["web"].picker._loads.values()) == 5


@pytest.mark.medium
@pytest.mark.parametrize("fault", [{"status": 500}, {"behavior": "cut"}])
def test_server_errors_and_broken_bodies_eject_an_instance(lab, fault):
    failing, refusing = lab.server("a", **fault), lab.server("b", status=404)
    caller = lab.caller(failing, refusing)
    for _ in range(40):
        with contextlib.suppress(lab.library.broken):
            caller.request("GET", "http://web/")
    assert len(failing.requests) == 5


@pytest.mark.medium
def test_an_instance_is_busy_until_its_response_is_read_or_closed(lab):
    servers = {name: lab.server(name) for name in "ab"}
    caller = lab.caller(*servers.values())
    response = caller.open("http://web/")
    [idle] = [name for name, server in servers.items() if not server.requests]
    assert {caller.request("GET", "http://web/").text for _ in range(10)} == {idle}
    response.close()
    assert {load.calls for load in caller.router._loans["web"].picker._loads.values()} == {0}


def test_an_address_that_is_not_a_host_is_skipped(lab):
    caller = lab.caller()
    odd = [instance(address, address=address) for address in ("unix:/a", "[a]", "a:b:c")]
    lend(caller.router, "web", World(*odd).picker)
    with pytest.raises(lab.library.refused) as caught:
        caller.request("GET", "http://web/")
    assert str(caught.value).count("is not a host") == 3


@pytest.mark.medium
def test_an_instance_must_prove_that_it_is_the_service(lab, tmp_path):
    """A certificate for its address or for another service is not enough."""
    authority = Authority(tmp_path)
    genuine = lab.server("a", tls=authority.context("web"))
    impostor = lab.server("b", tls=authority.context("billing", "127.0.0.1"))
    caller = lab.caller(genuine, impostor, authority=authority.file)
    assert {caller.request("POST", "https://web/", b"!").text for _ in range(8)} == {"a!"}
    assert caller.router._loans["web"].picker._loads["b"].errors
    lab.add(caller, "web", impostor)
    with pytest.raises(lab.library.untrusted, match="(?i)hostname"):
        caller.request("POST", "https://web/")
    assert not impostor.requests


def test_a_connection_to_one_service_carries_no_request_for_another(lab, tmp_path):
    """Billing has taken the address of an instance of web, and the caller uses both services."""
    authority = Authority(tmp_path)
    billing = lab.server("b", tls=authority.context("billing"))
    caller = lab.caller(billing, authority=authority.file)
    lab.add(caller, "billing", billing)
    caller.request("GET", "https://billing/")
    with pytest.raises(lab.library.untrusted, match="(?i)hostname"):
        caller.request("POST", "https://web/")
    caller.request("GET", "https://billing/")
    assert [head["Host"] for _, _, head, _ in billing.requests] == ["billing"] * 2


@pytest.mark.medium
def test_services_that_share_an_address_each_reuse_their_connection(lab, tmp_path):
    authority = Authority(tmp_path)
    server = lab.server("a", tls=authority.context("web", "billing"))
    caller = lab.caller(server, authority=authority.file)
    lab.add(caller, "billing", server)
    for service in ("web", "billing") * 3:
        assert caller.request("GET", f"https://{service}/").text == "a"
    assert len(server.connections) == 2


@pytest.mark.medium
def test_a_handshake_that_times_out_is_a_failure_to_connect(lab):
    silent = lab.stopped("silent")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        silent.port = listener.getsockname()[1]
        with pytest.raises(lab.library.connect_timeout) as caught:
            lab.caller(silent).request("POST", "https://web/", timeout=0.05)
    assert isinstance(caught.value, NoInstance)


def test_the_adapter_keeps_no_connections_to_instances_of_earlier_deployments(monkeypatch):
    clock = [0.0]
    monkeypatch.setattr(requests_adapter, "now", lambda: clock[0])
    with contextlib.ExitStack() as stack:
        lab = Lab(Requests, stack)
        old, new, steady = (lab.server(name) for name in ("old", "new", "steady"))
        caller = lab.caller(old)
        lab.add(caller, "billing", steady)
        for service in ("web", "billing"):
            caller.request("GET", f"http://{service}/")
        while clock[0] <= requests_adapter.IDLE_SECONDS:
            clock[0] += 3
            caller.request("GET", "http://billing/")
        lab.add(caller, "web", new)
        for service in ("billing", "web", "billing"):
            caller.request("GET", f"http://{service}/")
        block_until("the old connection to end", lambda: old.connections[0].fileno() == -1)
        assert len(steady.connections) == 1


@pytest.mark.medium
def test_redirects_are_followed_by_name(lab):
    web, billing, outside = (lab.server(name) for name in ("web", "billing", "outside"))
    caller = lab.caller(web)
    lab.add(caller, "billing", billing)
    for target, server, host in (
        ("/relative", web, "web"),
        ("http://billing/", billing, "billing"),
        (f"http://127.0.0.1:{outside.port}/", outside, f"127.0.0.1:{outside.port}"),
    ):
        assert caller.request("POST", f"http://web/to/{target}", b"!").text == f"{server.name}!"
        assert server.requests[-1][2]["Host"] == host


def test_cookies_belong_to_the_service_and_not_to_an_address(lab):
    first, second = lab.server("a"), lab.server("b")
    caller = lab.caller(first)
    caller.request("GET", "http://web/login")
    lab.add(caller, "web", second)
    lab.add(caller, "billing", first)
    for url in ("http://web/", "http://billing/", f"http://127.0.0.1:{first.port}/"):
        caller.request("GET", url)
    assert second.requests[0][2]["Cookie"] == "user=ada"
    assert [headers["Cookie"] for _, _, headers, _ in first.requests] == [None] * 3


@pytest.mark.medium
def test_only_other_hosts_use_the_proxy_of_the_environment(lab, monkeypatch):
    web, proxy, outside = (lab.server(name) for name in ("web", "proxy", "outside"))
    monkeypatch.setenv("HTTP_PROXY", f"http://ada:secret@127.0.0.1:{proxy.port}")
    url, caller = f"http://127.0.0.1:{outside.port}/", lab.caller(web)
    assert caller.request("GET", url).text == "proxy"
    assert caller.request("GET", "http://web/to//again").text == "web"
    assert [headers["Proxy-Authorization"] for _, _, headers, _ in web.requests] == [None, None]
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    assert lab.caller(web).request("GET", url).text == "outside"


@pytest.mark.medium
def test_a_failed_lookup_is_an_error_of_the_library(lab, monkeypatch):
    monkeypatch.setattr("coordinator_sdk.cache.OPEN_SECONDS", 0.01)
    caller = lab.caller()
    with pytest.raises(lab.library.refused, match="'unknown' cannot be looked up"):
        caller.request("GET", "http://unknown/")


@pytest.mark.medium
def test_max_retries_applies_to_other_hosts_only():
    with contextlib.ExitStack() as stack:
        lab = Lab(Requests, stack)
        web, outside = (lab.server(name, status=503) for name in ("web", "outside"))
        caller = lab.caller(web)
        caller.router.max_retries = urllib3.Retry(2, status_forcelist=[503], raise_on_status=False)
        caller.request("GET", f"http://127.0.0.1:{outside.port}/")
        for _ in range(2):
            caller.request("GET", "http://web/")
        assert (len(outside.requests), len(web.requests)) == (3, 2)


def test_the_adapter_validates_its_pool_size():
    with sync.Client("http://127.0.0.1:1", connect_timeout=0) as client:
        with pytest.raises(InvalidRequest, match="pool_maxsize"):
            Requests(client, pool_maxsize=0)


@pytest.fixture(scope="module")
def member():
    with running() as process:
        yield process


@pytest.mark.medium
def test_a_rolling_deployment_loses_no_call_of_any_thread(lab, member):
    """Each instance drains, and stops once the calls that were on their way have ended."""
    done = threading.Event()
    with sync.Client(member.url) as client, ThreadPoolExecutor(8) as threads:

        def deploy(name):
            server = lab.server(name)
            return server, client.services.register("web", address="127.0.0.1", port=server.port)

        def call():
            names = set()
            while not done.is_set():
                names.add(caller.request("POST", "http://web/", b"").text)
            return names

        fleet, caller = [deploy("old-0"), deploy("old-1")], lab.library(client)
        calls = [threads.submit(call) for _ in range(8)]
        try:
            for number, (server, registration) in enumerate(fleet):
                new, _ = deploy(f"new-{number}")
                block_until("calls to both", lambda: new.requests and server.requests)  # noqa: B023
                registration.drain()
                picker, host = caller.router._loans["web"].picker, f"127.0.0.1:{server.port}"
                block_until("the drain", lambda: host not in picker.hosts())  # noqa: B023
                load = picker._loads[registration.instance]
                block_until("the last call", lambda: not load.calls)  # noqa: B023
                server.stop()
                registration.deregister()
        finally:
            done.set()
        answered = set().union(*(each.result() for each in calls))
        caller.session.close()
    assert answered == {"old-0", "old-1", "new-0", "new-1"}


GEVENT_PROGRAM = """
from gevent import monkey
monkey.patch_all()
import sys, gevent.pool
from coordinator_sdk.sync import Client
from tests.sdk.instances import http_instances

with Client(sys.argv[1]) as client:
    servers = [http_instances.Server(name) for name in "ab"]
    for server in servers:
        client.services.register("green", address="127.0.0.1", port=server.port)
    caller = getattr(http_instances, sys.argv[2])(client)
    # The servers are greenlets too, so a call that blocked the hub would never be answered.
    answers = gevent.pool.Pool(8).map(lambda _: caller.request("GET", "http://green/"), range(80))
    print(len(answers), *sorted({answer.text for answer in answers}))
    caller.session.close()
"""

FORKING_PROGRAM = """
import os, sys
from coordinator_sdk.sync import Client
from tests.sdk.instances import http_instances

with Client(sys.argv[1]) as client:
    server = http_instances.Server("a")
    client.services.register("forked", address="127.0.0.1", port=server.port)
    caller = getattr(http_instances, sys.argv[2])(client)
    caller.request("GET", "http://forked/")
    if not os.fork():
        os._exit(caller.request("GET", "http://forked/").text != "a")
    print(os.wait()[1], caller.request("GET", "http://forked/").text, len(server.connections))
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "output"),
    [(GEVENT_PROGRAM, "80 a b"), (FORKING_PROGRAM, "0 a 2")],
    ids=["gevent", "fork"],
)
def test_greenlets_and_forked_workers_share_a_session(library, member, program, output):
    command = [sys.executable, "-c", program, member.url, library.__name__]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)
    assert ran.stdout.strip() == output, ran.stderr
