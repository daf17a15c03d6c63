"""Common mistakes are harmless, and their messages name the cause and the fix."""

import asyncio
import functools
import inspect
import pickle
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
import requests
import websockets
from fastapi import FastAPI
from fastapi.testclient import TestClient

from coordinator.cli import coordctl
from coordinator_sdk import Client, ConnectFailed, InvalidRequest, LockLost, NotHeld, sync, testing
from coordinator_sdk._connection.clock import now
from coordinator_sdk.config import Configuration
from coordinator_sdk.schedules import Schedules
from coordinator_sdk.services import Services
from coordinator_sdk.sessions import Session
from coordinator_sdk.testing import free_port
from coordinator_sdk.topics import Topics
from coordinator_sdk.web import _options, _own_ports, _served_port, coordinated
from tests.support.member import running
from tests.support.waiting import block_until


@pytest.fixture
def foreign_port() -> Iterator[int]:
    """A port on which only another process listens."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        command = [sys.executable, "-c", "import sys; sys.stdin.read()"]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[listener.fileno()])
    with process:
        yield port


@pytest.mark.medium
@pytest.mark.usefixtures("coordinator_server")
@pytest.mark.parametrize("runner", ["test client", "pytest", "production"])
async def test_a_foreign_port_is_registered_only_in_production(
    runner: str, foreign_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """There it belongs to a proxy; in a test it belongs to the development server."""
    checks: list[Any] = []

    def addresses() -> Any:
        checks.append(_own_ports.listening_addresses())
        return checks[-1]

    def wait() -> None:
        block_until("a decision", lambda: orders.registration or len(checks) > 2)
        assert (orders.registration is not None) == (runner == "production")

    monkeypatch.setattr(_served_port, "listening_addresses", addresses)
    if runner != "pytest":
        monkeypatch.delenv("PYTEST_CURRENT_TEST")
    orders = coordinated(service="orders", port=foreign_port, proxied=True)
    if runner == "test client":
        with TestClient(FastAPI(lifespan=orders)):
            wait()
    else:
        async with orders():
            await asyncio.to_thread(wait)


@pytest.mark.usefixtures("coordinator_server")
async def test_a_wrong_port_is_reported_with_the_real_one(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.delenv("PYTEST_CURRENT_TEST")
    monkeypatch.setattr(_served_port, "_LIFESPAN_SECONDS", 0)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        async with coordinated(service="orders", port=free_port())():
            await asyncio.to_thread(block_until, "a warning", lambda: "as port=" in caplog.text)
        assert f"127.0.0.1 port {listener.getsockname()[1]}" in caplog.text


@pytest.mark.medium
def test_a_plain_with_names_the_synchronous_client(coordinator_client: Any) -> None:
    for target in (coordinator_client, coordinator_client.locks.lock("a")):
        with pytest.raises(TypeError, match=r"async with.*coordinator_sdk\.sync"), target:
            pass


@pytest.mark.medium
async def test_a_guard_after_its_block_is_explained(coordinator_client: Client) -> None:
    async with coordinator_client.locks.lock("a") as lock:
        pass
    with pytest.raises(NotHeld, match="already released.*inside its `with` block"):
        await coordinator_client.kv.put("a", "1", guard=lock)


@pytest.mark.medium
async def test_a_blocked_event_loop_is_named(
    coordinator_client: Client, coordinator_sync_client: Any
) -> None:
    with pytest.raises(LockLost, match="event loop was blocked.*to_thread"):  # noqa: PT012
        async with coordinator_client.locks.lock("a", ttl=1):
            with coordinator_sync_client.locks.lock("a"):  # Blocks until the session expires.
                pass


@pytest.mark.medium
async def test_a_slow_cluster_is_not_called_a_blocked_event_loop(
    coordinator_client: Client,
) -> None:
    """The answer that opens the session arrives only after its TTL."""
    session = Session(coordinator_client._connection, 1, 600, now() - 1200, {})
    assert not session.alive
    assert not session._renewal.stall


@pytest.mark.parametrize(
    ("options", "method"),
    [
        (_options.ScheduleOptions, Schedules.every),
        (_options.HandlerOptions, Topics.handler),
        (_options.ConfigOptions, Configuration.follow),
        (_options.TransportOptions, Services.transport),
    ],
)
def test_typed_options_match_their_methods(options: Any, method: Any) -> None:
    assert {name: kind.__forward_arg__ for name, kind in options.__annotations__.items()} == {
        name: parameter.annotation
        for name, parameter in inspect.signature(method).parameters.items()
        if parameter.kind is parameter.KEYWORD_ONLY and name != "group"
    }


@pytest.mark.medium
async def test_a_transport_names_the_httpx_client_that_it_needs(
    coordinator_client: Any, coordinator_sync_client: Any
) -> None:
    declared: Any = coordinated(service="orders", port=8001).transport()
    for transport in (coordinator_client.services.transport(), declared):
        with pytest.raises(AttributeError, match=r"pass it to `httpx\.AsyncClient`"):
            httpx.Client(transport=transport).get("http://orders/")
        with pytest.raises(AttributeError, match="asynchronous"), httpx.Client(transport=transport):
            pass
    http = httpx.AsyncClient(transport=coordinator_sync_client.services.transport())
    with pytest.raises(AttributeError, match=r"pass it to `httpx\.Client`"):
        await http.get("http://orders/")


@pytest.mark.medium
def test_a_guessed_method_lists_the_real_ones(
    coordinator_client: Any, coordinator_sync_client: Any
) -> None:
    for client in (coordinator_client, coordinator_sync_client):
        with pytest.raises(AttributeError, match="'set': choose from .*put"):
            client.kv.set("a", "1")
        with pytest.raises(AttributeError, match="'put': choose from .*kv"):
            client.put("a", "1")


@pytest.mark.medium
def test_an_http_request_without_a_session_is_explained(coordinator_server: Any) -> None:
    url = f"{coordinator_server.url}/v1/locks/a/acquire"
    assert "POST /v1/sessions" in httpx.post(url, json={"owner": "a"}, trust_env=False).text
    assert "send a JSON object" in httpx.post(url, trust_env=False).text


@pytest.mark.medium
def test_a_guessed_route_lists_similar_ones(coordinator_server: Any) -> None:
    response = httpx.post(f"{coordinator_server.url}/v1/topics/a/publish", trust_env=False)
    assert response.status_code == 404
    assert "POST /v1/topics/{topic}/messages" in response.text
    assert "/v1/locks" not in response.text


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"leader_only": [print]}, "^leader_only: builtins.print is not asynchronous"),
        ({"once": [print]}, "^once: builtins.print is not asynchronous"),
        ({"port": "8001"}, "^port: must be an integer"),
        ({"check": "/health"}, r"^check: .* pass a function that requests it"),
    ],
)
def test_a_wrong_option_of_an_application_is_named(options: Any, message: str) -> None:
    with pytest.raises(InvalidRequest, match=message):
        coordinated(service="orders", **{"port": 8001} | options)


@pytest.mark.medium
async def test_a_guessed_attribute_of_a_lock_or_an_application_is_explained(
    coordinator_client: Any,
) -> None:
    async with coordinator_client.locks.lock("a") as lock:
        with pytest.raises(AttributeError, match="'unlock': choose from .*release"):
            lock.unlock()
    orders: Any = coordinated(service="orders", port=8001)
    with pytest.raises(AttributeError, match="use its client"):
        orders.kv.get("a")


@pytest.mark.parametrize("tls", [True, "ca.pem"])
async def test_tls_settings_of_another_type_are_rejected(tls: Any, foreign_port: int) -> None:
    with pytest.raises(InvalidRequest, match=r"tls: expected TLS\(ca="):
        async with Client(f"https://127.0.0.1:{foreign_port}", tls=tls):
            pass


@pytest.mark.medium
async def test_mistakes_with_a_plain_websocket_are_explained(
    coordinator_server: Any, caplog: pytest.LogCaptureFixture
) -> None:
    connect: Any = functools.partial(websockets.connect, proxy=None)
    url, request = coordinator_server.url.replace("http", "ws"), '{"id": 1, "op": "subscribe"}'
    async with connect(f"{url}/v1/ws") as connection:
        await connection.send(request)
        await connection.wait_closed()
        assert connection.close_reason.endswith("subprotocol coordinator.v2.json")
    async with connect(f"{url}/v1/ws", subprotocols=["coordinator.v2.json"]) as connection:
        await connection.send(request)
        assert "did you mean 'topics.subscribe'" in await connection.recv()
        await connection.send('{"id": 2, "op": "topics.unsubscribe"}')
        assert "stream.cancel" in await connection.recv()
    with pytest.raises(websockets.InvalidStatus):
        await connect(f"{url}/v1/topics/a/subscribe", origin=coordinator_server.url)
    assert "open the WebSocket at the path /v1/ws" in caplog.text


@pytest.mark.medium
@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("topic publish a hello world", "Quote an argument"),
        ("topic subscribe orders. earliest", "`>`"),
        ("lease grant 10s", "Example: coordctl lease grant"),
        ("put a b --lease 60", "coordctl lease grant SECONDS"),
        ("auth enable", "coordctl user add root"),
    ],
)
def test_coordctl_adds_hints_only_on_a_terminal(
    line: str, hint: str, coordinator_server: Any, capsys: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    for is_terminal in (False, True):
        monkeypatch.setattr(sys.stderr, "isatty", functools.partial(bool, is_terminal))
        assert coordctl.main(["--endpoints", coordinator_server.url, *line.split()]) != 0
        assert (hint in capsys.readouterr().err) == is_terminal


def test_importing_the_client_from_the_server_names_the_sdk() -> None:
    with pytest.raises(ImportError, match="from coordinator_sdk import Client"):
        from coordinator import Client  # type: ignore[attr-defined]  # noqa: F401


@pytest.mark.medium
async def test_async_with_on_the_synchronous_client_is_explained(
    coordinator_sync_client: Any,
) -> None:
    assert not hasattr(coordinator_sync_client, "__aenter__")
    assert not isinstance(coordinator_sync_client, AbstractAsyncContextManager)
    # From Python 3.14 on, the interpreter suggests `with` itself.
    with pytest.raises((AttributeError, TypeError), match="use .with."):
        async with coordinator_sync_client:
            pass


def test_an_uncalled_lifespan_shows_the_usage() -> None:
    lifespan: Any = coordinated
    with pytest.raises(TypeError, match=r"Usage: FastAPI\(lifespan=coordinated\(service="):
        lifespan(FastAPI())


@pytest.mark.medium
def test_a_port_after_the_name_of_a_service_is_explained(coordinator_sync_client: Any) -> None:
    def unresolved(request: httpx.Request) -> httpx.Response:
        raise httpx.ConnectError("Name or service not known")

    transport = coordinator_sync_client.services.transport(inner=httpx.MockTransport(unresolved))
    with httpx.Client(transport=transport) as http:
        with pytest.raises(httpx.ConnectError, match="'orders', omit the port"):
            http.get("http://orders:8000/")
        with pytest.raises(httpx.ConnectError, match="not known$"):
            http.get("http://orders.example:8000/")


@pytest.mark.parametrize("start", ["embedded", "embedded_cluster", "running", "running_cluster"])
def test_server_options_in_one_string_are_rejected(start: str) -> None:
    with pytest.raises(InvalidRequest, match=r"write \['--log-level', 'debug'\]"):
        with getattr(testing, start)(options="--log-level debug"):
            pass


def test_an_unknown_flag_lists_those_of_the_command(capsys: Any) -> None:
    assert coordctl.main(["topic", "subscribe", "orders", "--from-beginning"]) == 1
    message = capsys.readouterr().err
    assert "--start" in message
    assert "--endpoints" not in message
    assert "to run" not in message


@pytest.mark.medium
def test_a_call_in_another_librarys_style_shows_the_usage(coordinator_sync_client: Any) -> None:
    client = coordinator_sync_client
    for call, usage in (
        (lambda: type(client)(host="localhost"), 'Client("http://'),
        (lambda: client.topics.subscribe("orders", print), "iterate over"),
        (lambda: client.services.register("orders", host="localhost"), "address="),
    ):
        with pytest.raises(TypeError) as raised:
            call()
        assert usage in raised.value.__notes__[0]


@pytest.mark.medium
def test_a_fault_outside_a_with_block_warns(
    coordinator_server: Any, coordinator_sync_client: Any
) -> None:
    with pytest.warns(RuntimeWarning, match="had no effect"):
        coordinator_server.partition(coordinator_sync_client)
    with pytest.warns(RuntimeWarning, match="had no effect"):
        coordinator_server.full_disk()


@pytest.mark.medium
def test_a_quoted_command_is_explained(coordinator_server: Any, capsys: Any) -> None:
    assert coordctl.main(["--endpoints", coordinator_server.url, "lock", "a", "echo hi"]) == 127
    assert "remove the quotes" in capsys.readouterr().err


@pytest.mark.medium
async def test_a_peer_port_as_the_endpoint_is_explained(tmp_path: Path) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    async with running(tmp_path, listen_peer_urls=(url,), origins={"listen_peer_urls": "flag"}):
        with pytest.raises(ConnectFailed, match="not HTTP.*not the peer port"):
            async with Client(url, connect_timeout=1):
                pass


@pytest.mark.medium
def test_an_event_source_on_a_route_without_a_stream_is_explained(coordinator_server: Any) -> None:
    for target, accept, is_explained in (
        ("orders?start=earliest", "text/event-stream", True),
        ("orders?start=earliest", "*/*", False),
        ("orders/subscribe?strat=earliest", "text/event-stream", False),
    ):
        url = f"{coordinator_server.url}/v1/topics/{target}"
        response = httpx.get(url, headers={"accept": accept}, trust_env=False)
        assert response.status_code == 400
        assert ("does not stream" in response.text) == is_explained


@pytest.mark.medium
def test_a_websocket_request_without_an_upgrade_is_explained(coordinator_server: Any) -> None:
    response = httpx.get(f"{coordinator_server.url}/v1/ws", trust_env=False)
    assert response.status_code == 404
    assert "Upgrade" in response.text


@pytest.mark.medium
def test_a_permanent_instance_is_told_which_session_to_pass(coordinator_server: Any) -> None:
    url, zeros = f"{coordinator_server.url}/v1/services/db/instances", "0" * 16
    body = {"instance": "main", "permanent": True}
    for mistaken in (body, body | {"session": "1" * 16}):
        assert zeros in httpx.post(url, json=mistaken, trust_env=False).text
    assert httpx.post(url, json=body | {"session": zeros}, trust_env=False).is_success


@pytest.mark.process
@pytest.mark.medium
@pytest.mark.parametrize("ending", ["pass", "await client.close()", "await one.deregister()"])
def test_an_instance_that_outlives_its_event_loop_is_reported(
    ending: str, coordinator_server: Any
) -> None:
    program = f"""
import asyncio, coordinator_sdk
async def main():
    client = await coordinator_sdk.Client({coordinator_server.url!r}).connect()
    one = await client.services.register("orders")
    {ending}
asyncio.run(main())
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert (b"sync.Client" in done.stderr) == (ending == "pass")


@pytest.mark.medium
async def test_a_nonblocking_acquire_names_try_acquire(
    coordinator_client: Any, coordinator_sync_client: Any
) -> None:
    lock = coordinator_client.locks.lock("a")
    assert inspect.iscoroutinefunction(lock.acquire)
    with pytest.raises(TypeError, match="try_acquire"):
        await lock.acquire(blocking=False)
    sync_lock = coordinator_sync_client.locks.lock("a")
    with pytest.raises(TypeError, match="try_acquire"):
        sync_lock.acquire(blocking=False)


@pytest.mark.medium
@pytest.mark.parametrize("argument", ["blocking", "blocking_timeout"])
def test_the_arguments_of_other_libraries_locks_name_the_timeout(
    coordinator_client: Any, coordinator_sync_client: Any, argument: str
) -> None:
    calls = [coordinator_sync_client.locks.lock("a").acquire]
    for locks in (coordinator_client.locks, coordinator_sync_client.locks):
        calls += [partial(each, "a") for each in (locks.lock, locks.all, locks.semaphore)]
    for call in calls:
        with pytest.raises(TypeError) as raised:
            call(**{argument: 1})
        assert "timeout=" in str(raised.value)


@pytest.mark.medium
def test_a_call_on_the_wrong_object_names_the_right_one(
    coordinator_client: Any, coordinator_sync_client: Any
) -> None:
    with pytest.raises(AttributeError, match=r"sync\.Client"):
        coordinator_client.services.adapter()
    for client in (coordinator_client, coordinator_sync_client):
        with pytest.raises(AttributeError, match=r"client\.services"):
            client.discovery.discover("orders")
    with pytest.raises(TypeError, match=r"client\.services"):
        coordinator_sync_client.discovery.register("orders", port=8080)


@pytest.mark.medium
@pytest.mark.parametrize(("service", "hint"), [("Orders", "lowercase"), ("orders.v1", "orders-v1")])
async def test_a_service_that_no_url_can_name_is_explained(
    service: str,
    hint: str,
    coordinator_client: Any,
    coordinator_sync_client: Any,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def unresolved(*args: Any, **options: Any) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    await coordinator_client.connect()
    services, url = coordinator_sync_client.services, f"http://{service}/"
    with services.register(service), monkeypatch.context() as patch:
        patch.setattr(socket, "getaddrinfo", unresolved)
        patch.setattr(asyncio.get_running_loop(), "getaddrinfo", unresolved)
        with requests.Session() as session:
            session.trust_env = False
            session.mount("http://", services.adapter())
            with pytest.raises(requests.ConnectionError, match=hint):
                await asyncio.to_thread(session.get, url)
        with httpx.Client(transport=services.transport(trust_env=False)) as sync_http:
            with pytest.raises(httpx.ConnectError, match=hint):
                await asyncio.to_thread(sync_http.get, url)
        transport = coordinator_client.services.transport(trust_env=False)
        async with httpx.AsyncClient(transport=transport) as http:
            with pytest.raises(httpx.ConnectError, match=hint):
                await http.get(url)


def test_pickling_a_client_advises_one_for_each_process() -> None:
    for value in (Client(), sync.Client(), sync.Client().locks):
        with pytest.raises(TypeError, match="in each process"):
            pickle.dumps(value)


@pytest.mark.parametrize("argument", ["connect_timeout", "grace"])
@pytest.mark.parametrize("kind", [Client, sync.Client])
def test_a_client_refuses_none_for_a_duration_that_needs_a_limit(kind: Any, argument: str) -> None:
    with pytest.raises(InvalidRequest, match=f"^{argument}: expected seconds"):
        kind("http://127.0.0.1:1", **{argument: None})
