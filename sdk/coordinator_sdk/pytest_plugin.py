"""Fixtures that give each test its own coordinator; pytest discovers them automatically.

Neither the client nor the server is imported until a test uses one of them. The server runs in the
test process if it is importable; otherwise the fixtures start the ``coordinator`` program.
"""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

import pytest

from ._base import lineage

if TYPE_CHECKING:
    from collections.abc import Generator, Iterator, Mapping

    from . import sync
    from .client import Client
    from .sessions import Dependent
    from .testing._embedded import EmbeddedCluster, EmbeddedCoordinator
    from .testing._holdings import Holdings
    from .testing._teardowns import Teardowns

__all__ = [
    "MAY_HOLD",
    "coordinator_client",
    "coordinator_cluster",
    "coordinator_options",
    "coordinator_server",
    "coordinator_sync_client",
    "pytest_addoption",
    "pytest_configure",
    "pytest_fixture_setup",
    "pytest_load_initial_conftests",
    "pytest_runtest_call",
]

MAY_HOLD = "coordinator_may_hold"
_HOLDINGS: pytest.StashKey[Holdings] = pytest.StashKey()
_HAS_FAILED: pytest.StashKey[bool] = pytest.StashKey()
_FIXTURES: pytest.StashKey[set[pytest.FixtureDef[object]]] = pytest.StashKey()
_SHARED_OPTION = "coordinator_shared_server"
_NAMESPACE_OPTION = "coordinator_namespace"
_ROLE_OPTION = "coordinator_role"
_SHARED_SERVER: pytest.StashKey[EmbeddedCoordinator] = pytest.StashKey()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declare the settings."""
    parser.addini(_NAMESPACE_OPTION, "the namespace of all clients; sets COORDINATOR_NAMESPACE")
    parser.addini(_ROLE_OPTION, "enable authentication, and give all clients this role: shop-app")
    parser.addini(
        _SHARED_OPTION,
        "start one Coordinator server for all tests, before the application is imported",
        type="bool",
        default=False,
    )


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Set the environment before pytest-django or a conftest imports the application."""
    _set_namespace(early_config)
    _start_shared_server(early_config)


def _set_namespace(config: pytest.Config) -> None:
    """Select the project's namespace, if it has one, until pytest ends."""
    if namespace := config.getini(_NAMESPACE_OPTION):
        monkeypatch = pytest.MonkeyPatch()
        config.add_cleanup(monkeypatch.undo)
        monkeypatch.setenv("COORDINATOR_NAMESPACE", namespace)
        monkeypatch.delenv("COORDCTL_NAMESPACE", raising=False)  # coordctl prefers it.


def _start_shared_server(config: pytest.Config) -> None:
    """Point the environment at one server until pytest ends, if the project asks for that."""
    if _SHARED_SERVER in config.stash or not config.getini(_SHARED_OPTION):
        return
    from .testing._program import fixture_server

    stack = contextlib.ExitStack()
    config.add_cleanup(stack.close)
    server = stack.enter_context(fixture_server([], config.getini(_ROLE_OPTION)))
    config.stash[_SHARED_SERVER] = server
    monkeypatch = stack.enter_context(pytest.MonkeyPatch.context())
    _redirect_clients(config, monkeypatch, server.url)
    for kind in ("CACERT", "CERT", "KEY"):
        monkeypatch.delenv(f"COORDINATOR_{kind}", raising=False)
    config.pluginmanager.register(_SharedServerPlugin())


class _SharedServerPlugin:
    """Applies to every test, because a module-level client needs no fixture to use the server."""

    @pytest.fixture(autouse=True)
    def _coordinator_shared_server(self, request: pytest.FixtureRequest) -> Iterator[None]:
        """Detect the test's leaks, and leave the server running for the next test."""
        server = request.config.stash[_SHARED_SERVER]
        with _detecting_leaks(request):
            yield
            if server.is_running:
                server.resume()
            else:
                server.start()


def _redirect_clients(config: pytest.Config, monkeypatch: pytest.MonkeyPatch, url: str) -> None:
    """Point default clients at ``url``, with no credential other than that of the test's role."""
    from .testing._program import APPLICATION_USER

    monkeypatch.setenv("COORDINATOR_ENDPOINTS", url)
    if "COORDCTL_ENDPOINTS" in os.environ:  # coordctl prefers it.
        monkeypatch.setenv("COORDCTL_ENDPOINTS", url)
    for kind in ("API_KEY", "TOKEN", "USER", "PASSWORD"):
        monkeypatch.delenv(f"COORDINATOR_{kind}", raising=False)
        monkeypatch.delenv(f"COORDINATOR_{kind}_FILE", raising=False)
    if config.getini(_ROLE_OPTION):
        monkeypatch.setenv("COORDINATOR_USER", APPLICATION_USER)
        monkeypatch.setenv("COORDINATOR_PASSWORD", APPLICATION_USER)


def pytest_configure(config: pytest.Config) -> None:
    """Declare the marker."""
    _set_namespace(config)  # A plugin that a conftest loads misses the earlier hook.
    _start_shared_server(config)
    config.addinivalue_line(
        "markers",
        f"{MAY_HOLD}(*names): the test may end while it holds locks, permits, leaderships or "
        "registrations with these names; without arguments, with any name",
    )


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Make a fixture the owner of the tasks that it starts, and of whatever they acquire."""
    request.config.stash.setdefault(_FIXTURES, set()).add(fixturedef)
    position: int | None = lineage.EARLIEST
    if "anyio_backend" in request.fixturenames:
        position = None  # Anyio runs tests in a task that a fixture has started.
    elif request.scope == "function":
        position = lineage.next_position()
    with lineage.beginning_at(position):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Fail a test that finishes without releasing its locks and other grants."""
    holdings = item.stash.get(_HOLDINGS, None)
    if holdings is None:
        return (yield)
    from .testing._acquirer import Boundary

    before, start = holdings.held(), Boundary()
    item.stash[_HAS_FAILED] = True  # unless the end is reached
    try:
        with lineage.beginning_at(start.position):
            result = yield
    except Exception as error:
        if "coroutine" in str(error) and "coordinator_client" in getattr(item, "fixturenames", ()):
            error.add_note(
                "`coordinator_client` is asynchronous: await its calls in an `async def` test, or "
                "use `coordinator_sync_client`."
            )
        raise
    held = holdings.held(since=start, teardowns=_teardowns(item))
    _fail_on_leaks(
        item, {dependent: held[dependent] for dependent in held if dependent not in before}
    )
    item.stash[_HAS_FAILED] = False
    return result


def _teardowns(item: pytest.Item) -> Teardowns:
    from .testing._teardowns import Teardowns

    fixtures = item.config.stash.get(_FIXTURES, None) or ()
    return Teardowns(fixtures, item)


def _fail_on_leaks(item: pytest.Item, held: Mapping[Dependent, str]) -> None:
    """Fail if anything is held that the test's markers do not allow."""
    allowed = [mark.args for mark in item.iter_markers(MAY_HOLD)]
    names = {name for args in allowed for name in args}
    leaks = [text for dependent, text in held.items() if names.isdisjoint(_names(dependent))]
    if leaks and () not in allowed:  # A marker without names allows everything.
        pytest.fail(
            f"the test has ended and still holds {'; '.join(leaks)}\n"
            f"Release these resources, or mark the test with @pytest.mark.{MAY_HOLD}.",
            pytrace=False,
        )


def _names(held: Dependent) -> set[str]:
    """Return the names under which a marker can allow a held object."""
    names = getattr(held, "_names", None) or [getattr(held, "name", getattr(held, "service", ""))]
    return set(names)


@pytest.fixture
def coordinator_options() -> list[str]:
    """Extra options for ``coordinator serve``; override this fixture to set some."""
    return []


@contextlib.contextmanager
def _tracking(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, url: str
) -> Iterator[None]:
    """Point default clients at ``url``, and track what they acquire."""
    # A module that this test imports first must not keep the address of a short-lived server.
    if _SHARED_SERVER not in request.config.stash:
        _redirect_clients(request.config, monkeypatch, url)
    with _detecting_leaks(request):
        yield


@contextlib.contextmanager
def _detecting_leaks(request: pytest.FixtureRequest) -> Iterator[None]:
    """Track what the test and its later fixtures acquire, and fail if they keep any of it."""
    from .testing._holdings import Holdings

    stash = request.node.stash
    if _HOLDINGS in stash:  # another fixture of this test is tracking already
        yield
        return
    with Holdings() as holdings:
        stash[_HOLDINGS] = holdings
        try:
            yield
            _check_fixtures(request)
        finally:
            del stash[_HOLDINGS]


def _check_fixtures(
    request: pytest.FixtureRequest, client: Client | sync.Client | None = None
) -> None:
    """Fail if finished fixtures still hold something, unless the test has failed already."""
    if not request.node.stash.get(_HAS_FAILED, True):
        item = request.node
        _fail_on_leaks(item, item.stash[_HOLDINGS].held(client, teardowns=_teardowns(item)))


@pytest.fixture
def coordinator_server(
    request: pytest.FixtureRequest,
    monkeypatch: pytest.MonkeyPatch,
    coordinator_options: list[str],
) -> Iterator[EmbeddedCoordinator]:
    """A server for this test alone, or the shared server; ``Client()`` connects to it."""
    from .testing._program import fixture_server

    with contextlib.ExitStack() as stack:
        server = request.config.stash.get(_SHARED_SERVER, None)
        if server is None or coordinator_options:
            role = request.config.getini(_ROLE_OPTION)
            server = stack.enter_context(fixture_server(coordinator_options, role))
        with _tracking(request, monkeypatch, server.url):
            yield server


@pytest.fixture
def coordinator_cluster(
    request: pytest.FixtureRequest,
    monkeypatch: pytest.MonkeyPatch,
    coordinator_options: list[str],
) -> Iterator[EmbeddedCluster]:
    """A three-member cluster for this test alone; ``Client()`` connects to it."""
    from .testing._program import fixture_server

    role = request.config.getini(_ROLE_OPTION)
    with fixture_server(coordinator_options, role, is_cluster=True) as cluster:
        with _tracking(request, monkeypatch, cluster.url):
            yield cluster


@pytest.fixture
def coordinator_client(request: pytest.FixtureRequest) -> Iterator[Client]:
    """An asyncio client of the test's coordinator or cluster; it connects on first use."""
    from .testing._loop_client import LoopClient

    client = LoopClient(_url(request))
    try:
        yield client
        _check_fixtures(request, client)
    finally:
        client.close_anywhere()


@pytest.fixture
def coordinator_sync_client(request: pytest.FixtureRequest) -> Iterator[sync.Client]:
    """A connected synchronous client of the test's coordinator or cluster."""
    from .sync import Client

    with Client(_url(request)) as client:
        yield client
        _check_fixtures(request, client)


def _url(request: pytest.FixtureRequest) -> str:
    """Return the cluster's endpoints if the test uses one, else the single coordinator's."""
    has_cluster = "coordinator_cluster" in request.fixturenames
    name = "coordinator_cluster" if has_cluster else "coordinator_server"
    url: str = request.getfixturevalue(name).url
    return url
