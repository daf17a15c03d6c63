"""The pytest option ``--profile``; `tests.support.production` describes the production profile."""

import pytest

from tests.support import production


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option."""
    parser.addoption(
        "--profile",
        default="plain",
        choices=["plain", "production"],
        help="production: TLS on both ports, a login that is not root's, and scraped metrics",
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
