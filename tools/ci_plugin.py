"""A pytest plugin for CI that records what a JUnit report leaves out.

A session can end early, after an interrupt or when too many workers have crashed, and its report
then lists only the tests that ran. The others are written beside it, for `tools.ci_report`.
So are the failures that no rerun can make up for.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from tools.ci_report import NOT_RUN_SUFFIX, UNSAFE_SUFFIX
from tools.ci_reruns import is_environment_failure, is_safety_test

if TYPE_CHECKING:
    from collections.abc import Generator, Sequence

LAST_FAILED: Final = "cache/lastfailed"
"""The key under which pytest keeps the tests that ``--last-failed`` selects."""
ABORTED: Final = "the rest of the session, which was aborted"
"""Listed like a test without a result: an aborted session may not have collected every test."""
ENVIRONMENT: Final = "is_environment_failure"
"""An attribute of a report; xdist sends it along, but not the exception itself."""


class Recorder:
    """Compares the tests that were collected with those that have a result."""

    def __init__(self) -> None:
        self._collected: set[str] = set()
        self._has_result: set[str] = set()
        self._ended: set[str] = set()
        self._failed: set[str] = set()
        self._safety_tests: set[str] = set()
        self._unsafe: set[str] = set()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Note the tests that this process has collected."""
        self._collected.update(item.nodeid for item in session.items)

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        """Note the tests that a worker has collected."""
        self._collected.update(ids)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Note a result, and the end of a test: its teardown, or the crash of its worker.

        A test needs both, because a subtest reports a result while its test is still running.
        """
        if report.when == "call" or not report.passed:
            self._has_result.add(report.nodeid)
        if report.when not in ("setup", "call"):
            self._ended.add(report.nodeid)
        # The report of a crash has no markers, so they are remembered from the test's setup.
        if is_safety_test(report.nodeid, report.keywords):
            self._safety_tests.add(report.nodeid)
        if report.failed:
            self._failed.add(report.nodeid)
            if report.nodeid in self._safety_tests and not getattr(report, ENVIRONMENT, False):
                self._unsafe.add(report.nodeid)

    def pytest_keyboard_interrupt(self) -> None:
        """Note an interrupt, or a call of `pytest.exit` with whatever status."""
        self._collected.add(ABORTED)

    def pytest_internalerror(self) -> None:
        """Note that pytest or a plugin has failed."""
        self._collected.add(ABORTED)

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Write the listings for the summary, and select every failed test for the rerun."""
        config = session.config
        not_run = "\n".join(sorted(self._collected - (self._has_result & self._ended)))
        Path(config.option.xmlpath).with_suffix(NOT_RUN_SUFFIX).write_text(not_run, "utf-8")
        unsafe = "\n".join(sorted(self._unsafe))
        Path(config.option.xmlpath).with_suffix(UNSAFE_SUFFIX).write_text(unsafe, "utf-8")
        # xdist may repeat a test that crashed its worker, and pytest then forgets the failure.
        failed = config.cache.get(LAST_FAILED, {}) | dict.fromkeys(self._failed, True)
        config.cache.set(LAST_FAILED, failed)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    call: pytest.CallInfo[None],
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Note in a report whether the environment caused its failure."""
    report = yield
    if call.excinfo is not None:
        setattr(report, ENVIRONMENT, is_environment_failure(call.excinfo.value))
    return report


def pytest_configure(config: pytest.Config) -> None:
    """Record in the process that writes the report, not in its workers."""
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder())
