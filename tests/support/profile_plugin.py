"""The pytest option ``--profile``; `tests.support.production` describes the production profile."""

from collections.abc import Iterator

import pytest

from tests.support import production


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option."""
    parser.addoption(
        "--profile",
        default="plain",
        choices=["plain", "production"],
        help="production: TLS, a login that is not root's, scraped metrics and syncs of 2 ms",
    )


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    """Choose the profile, after ``--forked`` has chosen how servers are launched."""
    if config.getoption("profile") == "production":
        production.use()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Decide whether the profile enables authentication, before any fixture starts a server."""
    if production.is_chosen:
        production.begin_test(with_login=not item.get_closest_marker("own_authentication"))


@pytest.fixture(scope="module", autouse=True)
def profile_is_used(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a file whose tests are marked ``production``, but start no server under the profile."""
    production.secured_ports.clear()
    yield
    if production.is_chosen and not production.secured_ports:
        tests = (item for item in request.session.items if item.path == request.path)
        marked = [item.name for item in tests if item.get_closest_marker("production")]
        assert not marked, "no server had the profile: start it through the shared helpers"
