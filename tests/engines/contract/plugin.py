"""The pytest option ``--engine``, which runs the tests that have a member on a shared log.

The modules that need the server are imported late, so that the tests of pure code start quickly.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final

import pytest

from tests.engines.contract import differences

RAFT: Final = "raft"
PORTABLE: Final = (
    "tests/api/",
    "tests/compat/bootstrap_tokens/",
    "tests/compat/etcd_v2/",
    "tests/compat/etcd_v3/",
    "tests/domains/",
    "tests/operations/",
    "tests/recipes/",
    "tests/sdk/grants/",
    "tests/sdk/instances/",
    "tests/sdk/topics/",
    "tests/server/",
)
"""The suites that are written for every engine. No test is deselected outside them."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option."""
    parser.addoption(
        "--engine",
        default=RAFT,
        choices=[RAFT, "postgres", "etcd", "memory"],
        help="what keeps the log of the members that tests start",
    )


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    """Choose the engine, after ``--forked`` has chosen how servers are launched."""
    if config.getoption("engine") != RAFT:
        from tests.engines.contract import shared

        shared.use(config.getoption("engine"))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the tests without a member, and skip those that do not apply to a shared log."""
    if config.getoption("engine") == RAFT:
        return
    deselected = set(filter(_lacks_member, items))
    config.hook.pytest_deselected(items=list(deselected))
    items[:] = [item for item in items if item not in deselected]
    for item in items:
        if why := differences.reason(item.nodeid):
            item.add_marker(pytest.mark.skip(reason=differences.SKIP_PREFIX + why))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Verify on Raft that a test which the other engines deselect really starts no member."""
    if not _lacks_member(item):
        return (yield)
    from tests.engines.contract import selection

    with selection.members_forbidden():
        return (yield)


def _lacks_member(item: pytest.Item) -> bool:
    if not isinstance(item, pytest.Function) or not item.nodeid.startswith(PORTABLE):
        return False
    from tests.engines.contract import selection

    return not selection.has_member(item)
